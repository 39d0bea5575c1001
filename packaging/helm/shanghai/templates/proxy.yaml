{{- /* `helm upgrade --reuse-values` from an earlier chart brings no defaults for these values. */}}
{{- $proxy := .Values.proxy | default dict }}
{{- if $proxy.enabled }}
{{- $nodes := include "shanghai.name" . }}
{{- $domain := include "shanghai.domain" . }}
{{- $name := print $nodes "-proxy" }}
{{- /* With the nodes' labels, their services and their disruption budget would select these pods too. */}}
{{- $labels := printf "app.kubernetes.io/name: shanghai-proxy, app.kubernetes.io/instance: %q" .Release.Name }}
{{- $service := $proxy.service | default dict }}
{{- $host := print $name "." .Release.Namespace }}
{{- $names := list $name $host (print $host ".svc") (print $host ".svc." .Values.clusterDomain) }}
apiVersion: apps/v1
kind: Deployment
metadata: { name: {{ $name }}, labels: { {{ $labels }} } }
spec:
  replicas: {{ $proxy.replicas | default 2 }}
  selector: { matchLabels: { {{ $labels }} } }
  template:
    metadata:
      labels: { {{ $labels }} }
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "shanghai.pod" (dict "Values" .Values "Release" .Release "hasOnlyClusterSecret" true) | nindent 6 }}
      # Open transactions get 20 seconds after the hook.
      terminationGracePeriodSeconds: 40
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - { topologyKey: {{ . }}, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway, labelSelector: { matchLabels: { {{ $labels }} } } }
        {{- end }}
      # A proxy that fails together with a node cannot save that node's sessions.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { {{ include "shanghai.labels" . }} } }
      containers:
        - name: proxy
          {{- include "shanghai.container" . | nindent 10 }}
          args: [shanghai, proxy]
          env:
            # Always the first three, so that scaling the nodes restarts no proxy.
            - name: SHANGHAI_PROXY_NODES
              value: "{{ $nodes }}-0.{{ $domain }}:5432,{{ $nodes }}-1.{{ $domain }}:5432,{{ $nodes }}-2.{{ $domain }}:5432"
            - { name: SHANGHAI_PROXY_SQL_ADDR, value: "0.0.0.0:5432" }
            - { name: SHANGHAI_PROXY_HTTP_ADDR, value: "0.0.0.0:5480" }
            - { name: SHANGHAI_PROXY_TLS_NAMES, value: {{ concat $names ($service.tlsNames | default list) | join "," | quote }} }
            - { name: SHANGHAI_CLUSTER_SECRET_FILE, value: /etc/shanghai/cluster-secret }
            {{- range $proxy.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: sql, containerPort: 5432 }
            - { name: http, containerPort: 5480 }
          resources: {{ toJson ($proxy.resources | default dict) }}
          volumeMounts:
            - { name: secret, mountPath: /etc/shanghai, readOnly: true }
            - { name: scratch, mountPath: /tmp }
          # Patient, because a restart closes its sessions.
          livenessProbe: { httpGet: { path: /live, port: http }, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /ready, port: http }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3 }
          # SIGTERM closes the port at once, so the service must have dropped this pod by then.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: { {{ $labels }} }
  annotations: {{ toJson ($service.annotations | default dict) }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  selector: { {{ $labels }} }
  ports: [{ name: sql, port: 5432 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }}, labels: { {{ $labels }} } }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { {{ $labels }} } }
{{- if .Values.serviceMonitor.enabled }}
---
# Apart from the clients' service, which a load balancer may expose.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  labels: { {{ $labels }}, app.kubernetes.io/component: http }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { {{ $labels }} }
  ports: [{ name: http, port: 5480 }]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: {{ $name }}, labels: {{ toJson .Values.serviceMonitor.labels }} }
spec:
  selector: { matchLabels: { {{ $labels }}, app.kubernetes.io/component: http } }
  jobLabel: app.kubernetes.io/name
  endpoints: [{ port: http, path: /metrics }]
{{- end }}
{{- end }}
