{{- $name := include "shanghai.name" . }}
{{- $labels := include "shanghai.labels" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: { {{ $labels }} }
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: { {{ $labels }} }
  ports: [{ name: sql, port: 5432 }]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: { {{ $labels }}, app.kubernetes.io/component: nodes }
spec:
  clusterIP: None
  # Nodes must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector: { {{ $labels }} }
  ports: [{ name: sql, port: 5432 }, { name: rpc, port: 5434 }, { name: http, port: 5480 }]
{{- if .Values.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: {{ $name }}, labels: {{ toJson .Values.serviceMonitor.labels }} }
spec:
  selector: { matchLabels: { {{ $labels }}, app.kubernetes.io/component: nodes } }
  jobLabel: app.kubernetes.io/name
  endpoints: [{ port: http, path: /metrics }]
{{- end }}
