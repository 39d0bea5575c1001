{{/* Short enough for the suffixes that Kubernetes adds. */}}
{{- define "shanghai.name" -}}
{{ ternary .Release.Name (print .Release.Name "-shanghai") (contains "shanghai" .Release.Name) | trunc 50 | trimSuffix "-" }}
{{- end }}

{{- define "shanghai.domain" -}}
{{ include "shanghai.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* A value as it was written. Helm reads a file's numbers as floats, and would print large ones with an exponent. */}}
{{- define "shanghai.text" -}}
{{- if kindIs "float64" . }}
{{- if ge . 9007199254740992.0 }}{{ fail (printf "the number %.0f has too many digits: put it in quotes" .) }}{{ end }}
{{- end }}
{{- if not (kindIs "invalid" .) }}
{{- ternary . (toJson .) (kindIs "string" .) }}
{{- end }}
{{- end }}

{{- define "shanghai.secret" -}}
{{ .Values.existingSecret | default (include "shanghai.name" .) | include "shanghai.text" }}
{{- end }}

{{/* The entries of a flow mapping. */}}
{{- define "shanghai.labels" -}}
app.kubernetes.io/name: shanghai, app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "shanghai.container" -}}
image: {{ print (required "set image.repository" .Values.image.repository) ":" (include "shanghai.text" .Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A container that runs a script with access to the Kubernetes API. Takes the context and the script's name. */}}
{{- define "shanghai.script" -}}
{{- $files := (first .).Files -}}
name: {{ last . }}
{{ include "shanghai.container" (first .) }}
command:
  - bash
  - -c
  - |
    {{- print ($files.Get "scripts/api.sh") ($files.Get (printf "scripts/%s.sh" (last .))) | nindent 4 }}
resources:
  requests: { cpu: 50m, memory: 128Mi }
  limits: { cpu: 500m, memory: 128Mi }
volumeMounts:
  - { name: api, mountPath: /etc/api, readOnly: true }
  - { name: secret, mountPath: /etc/shanghai, readOnly: true }
  - { name: scratch, mountPath: /tmp }
{{- end }}

{{- define "shanghai.pod" -}}
automountServiceAccountToken: false
# A service's variables could pass for SHANGHAI_* options.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
volumes:
  - { name: scratch, emptyDir: {} }
  - name: secret
    secret: { secretName: {{ include "shanghai.secret" . | quote }}, defaultMode: 0440{{ if .isSecretOptional }}, optional: true{{ end }}
      {{- if .hasOnlyClusterSecret }}, items: [{ key: cluster-secret, path: cluster-secret }]{{ end }} }
  - name: api
    projected:
      sources:
        - serviceAccountToken: { path: token }
        - configMap: { name: kube-root-ca.crt }
{{- end }}
