{{- $name := include "shanghai.name" . }}
{{- $beforeJob := toJson (dict "argocd.argoproj.io/sync-wave" "-2") }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Argo CD would run a pre-upgrade hook before its first sync has created the job's account. So it gets three waves:
    # the account and the right to read the scale, this job, and everything else.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
    argocd.argoproj.io/sync-wave: "-1"
spec:
  backoffLimit: 0
  template:
    spec:
      {{- /* Only a decommission needs the secret, which may not exist before the first sync. */}}
      {{- include "shanghai.pod" (dict "Values" .Values "Release" .Release "isSecretOptional" true) | nindent 6 }}
      serviceAccountName: {{ $name }}-scale-down
      restartPolicy: Never
      containers:
        - {{ include "shanghai.script" (list . "scale-down") | indent 10 | trim }}
          env:
            - { name: NAME, value: {{ $name }} }
            - { name: NAMESPACE, value: {{ quote .Release.Namespace }} }
            - { name: DOMAIN, value: {{ include "shanghai.domain" . }} }
            - { name: REPLICAS, value: {{ quote .Values.replicas }} }
            - { name: SHANGHAI_CLUSTER_SECRET_FILE, value: /etc/shanghai/cluster-secret }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ $name }}-scale-down, annotations: {{ $beforeJob }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: {{ $name }}-read-scale, annotations: {{ $beforeJob }} }
rules: [{ apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [get] }]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: {{ $name }}-read-scale, annotations: {{ $beforeJob }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-read-scale }
subjects: [{ kind: ServiceAccount, name: {{ $name }}-scale-down, namespace: {{ quote .Release.Namespace }} }]
---
# The job of the next revision runs with this role, so it must change after the job.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: {{ $name }}-scale-down }
rules:
  - { apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ $name }}], verbs: [get] }
  {{- range untilStep 3 (int .Values.replicas) 1 }}
  - { apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [data-{{ $name }}-{{ . }}], verbs: [delete] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: {{ $name }}-scale-down }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-scale-down }
subjects: [{ kind: ServiceAccount, name: {{ $name }}-scale-down, namespace: {{ quote .Release.Namespace }} }]
