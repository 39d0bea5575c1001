{{- $name := include "shanghai.name" . }}
{{- $domain := include "shanghai.domain" . }}
{{- $labels := printf "{ %s }" (include "shanghai.labels" .) }}
{{- $service := print $name "." .Release.Namespace }}
{{- $names := list $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) }}
{{- $encrypts := .Values.encryption }}
{{- if kindIs "map" $encrypts }}{{ $encrypts = $encrypts.enabled }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ $name }}, labels: {{ $labels }} }
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  selector: { matchLabels: {{ $labels }} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ quote .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ include "shanghai.text" . | quote }}
        {{- end }}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "shanghai.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # Draining takes at most 65 seconds, and then the node flushes.
      terminationGracePeriodSeconds: {{ add .Values.safeStopSeconds 120 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector: { matchLabels: {{ $labels }} }
      {{- if .Values.oneNodePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: {{ $labels }} }
      {{- end }}
      {{- if .Values.localityFromLabels }}
      initContainers:
        - {{ include "shanghai.script" (list . "locality") | indent 10 | trim }}
          env:
            - { name: MACHINE, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
      {{- end }}
      containers:
        - name: shanghai
          {{- include "shanghai.container" . | nindent 10 }}
          args:
            - shanghai
            - start
            {{- if .Values.localityFromLabels }}
            - --config=/tmp/locality.toml
            {{- end }}
            {{- with .Values.backup.destination }}
            - {{ print "--set=backup_destination=" . | quote }}
            {{- end }}
            {{- range $setting, $value := .Values.settings }}
            - {{ print "--set=" $setting "=" (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
            {{- end }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: SHANGHAI_RPC_ADDR, value: "0.0.0.0:5434" }
            - { name: SHANGHAI_ADVERTISE_ADDR, value: "$(POD).{{ $domain }}" }
            # Always the first three, so that scaling restarts no pod.
            - name: SHANGHAI_JOIN
              value: "{{ $name }}-0.{{ $domain }}:5434,{{ $name }}-1.{{ $domain }}:5434,{{ $name }}-2.{{ $domain }}:5434"
            - { name: SHANGHAI_TLS_NAMES, value: {{ concat $names .Values.service.tlsNames | join "," | quote }} }
            - { name: SHANGHAI_CLUSTER_SECRET_FILE, value: /etc/shanghai/cluster-secret }
            - { name: SHANGHAI_INITIAL_PASSWORD_FILE, value: /etc/shanghai/password }
            {{- if $encrypts }}
            {{- $_ := required "encryption needs existingSecret" .Values.existingSecret }}
            - { name: SHANGHAI_ENCRYPTION_KEY_FILE, value: /etc/shanghai/encryption-keys }
            {{- end }}
            - { name: SHANGHAI_SOCKET_DIR, value: /tmp }
            - { name: PGHOST, value: /tmp }
            - { name: PGUSER, value: shanghai }
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom: [secretRef: { name: {{ include "shanghai.text" . | quote }} }]
          {{- end }}
          ports:
            - { name: sql, containerPort: 5432 }
            - { name: rpc, containerPort: 5434 }
            - { name: http, containerPort: 5480 }
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/postgresql }
            - { name: secret, mountPath: /etc/shanghai, readOnly: true }
            - { name: scratch, mountPath: /tmp }
          startupProbe: { httpGet: { path: /health, port: http }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 900 }
          # Patient, because a restart makes an overload worse.
          livenessProbe: { httpGet: { path: /health, port: http }, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 12 }
          readinessProbe: { httpGet: { path: /ready, port: http }, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3 }
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    {{- .Files.Get "scripts/await-safe-stop.sh" | nindent 20 }}
                  - await-safe-stop
                  - {{ int .Values.safeStopSeconds | quote }}
                  - "5480"
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ $name }}, labels: {{ $labels }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ $labels }} }
