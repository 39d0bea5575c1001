{{- if not .Values.existingSecret }}
{{- $name := include "shanghai.name" . }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: { {{ include "shanghai.labels" . }} }
  # The volumes outlive the release, and need the same password.
  annotations: { helm.sh/resource-policy: keep }
data:
  cluster-secret: {{ get $stored "cluster-secret" | default (randAlphaNum 64 | b64enc) }}
  password: {{ get $stored "password" | default (randAlphaNum 32 | b64enc) }}
{{- end }}
