image:
  # Required: where you have pushed the image of `make image`.
  repository: ""
  # Default: the chart's appVersion. Put it in quotes: YAML reads 1.10 as 1.1, and 010 as 8.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# At least 3. Lower it only with `helm upgrade`, which decommissions the nodes first.
replicas: 3

# A Secret with the keys cluster-secret and password. Without one, the chart generates them once.
# Tools that only render the chart, such as Argo CD, need one: each rendering would generate other values.
existingSecret: ""
# Encrypts the volumes and backups with the key encryption-keys of existingSecret. See docs/guides/encryption.md.
encryption: false

# Fixed at installation.
storage:
  size: 100Gi
  className: ""

# A node sizes its caches and its query memory by the memory limit.
resources:
  requests: { cpu: "2", memory: 8Gi }
  limits: { memory: 8Gi }

# Any of docs/reference/settings.md. They win over ALTER SYSTEM, and a change restarts the nodes.
settings: {}
# More environment variables, as in a pod's specification.
env: []

backup:
  # An s3:// URL turns continuous backups on.
  destination: ""
  # A Secret whose keys are the AWS_* variables.
  credentialsSecret: ""

service:
  type: ClusterIP
  annotations: {}
  # More names for the nodes' certificates, such as a load balancer's.
  tlsNames: []

# A second service, NAME-proxy, whose sessions survive the loss of a node. See docs/guides/proxy.md.
proxy:
  enabled: false
  replicas: 2
  resources:
    requests: { cpu: 500m, memory: 256Mi }
  # More environment variables, such as SHANGHAI_PROXY_THREADS.
  env: []
  # As above, but for the proxies.
  service:
    type: ClusterIP
    annotations: {}
    tlsNames: []

serviceMonitor:
  enabled: false
  labels: {}

# Takes each node's locality from the region and the zone of its machine. It needs a ClusterRole that may get nodes.
localityFromLabels: true
# DoNotSchedule refuses an uneven spread over zones, and machines without a zone.
zoneSpread: ScheduleAnyway
# Turn it off only for trials: two nodes on one machine fail together.
oneNodePerMachine: true
# How long a pod that is told to stop waits until the other nodes can do without it.
safeStopSeconds: 300

nodeSelector: {}
tolerations: []
podAnnotations: {}
serviceAccountAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
clusterDomain: cluster.local
