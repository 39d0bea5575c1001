{{- $name := include "shanghai.name" . }}
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ $name }}, annotations: {{ toJson .Values.serviceAccountAnnotations }} }
{{- if .Values.localityFromLabels }}
{{- $role := print .Release.Namespace ":" $name | quote }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: { name: {{ $role }} }
rules: [{ apiGroups: [""], resources: [nodes], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: {{ $role }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
{{- end }}
