# docs/containers.md describes the installation, and what operators do later.

# Start of the name of every resource, at most 40 characters. Empty: RELEASE-kring, or RELEASE if that contains "kring".
fullnameOverride: ""
clusterDomain: cluster.local

image:
  repository: localhost/kring
  tag: "" # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

# These values apply only when the cluster forms.
cluster:
  name: "" # empty: FULLNAME.NAMESPACE
  partitions: 1024 # permanent; plan for at least ten a node
  copies: 3 # later: kring replicas
  minInSync: 2
  groupSize: 0 # such as 3, from about nine nodes; 0: no groups; later: kring groups

security:
  # Members encrypt their connections, and applications need tokens. With false, everybody who reaches a pod may do everything.
  # An upgrade cannot change this value.
  enabled: true
  # A job creates the Secrets FULLNAME-identities and FULLNAME-token, unless they exist. With false, you create them.
  createSecrets: true

tls:
  # Secret with tls.crt and tls.key for HTTPS, as cert-manager writes it. Gateways use a renewed certificate without a restart.
  # Empty: gateways issue their own certificates.
  secretName: ""

# After SIGTERM, a node or coordinator continues for at most this time, until the cluster can spare it.
stopWaitSeconds: 3600

coordinator:
  replicas: 3
  storage: {size: 1Gi, className: ""} # an empty className selects the default class
  resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 256Mi}}
  # "preferred" spreads the pods over machines as far as possible. With "required", a pod waits for a machine of its own.
  spread: preferred
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  extraArgs: [] # such as [--out-after=30m]
  extraEnv: []

node:
  replicas: 3
  storage: {size: 10Gi, className: ""}
  resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 1Gi}}
  # Copies are spread over the values of the machines' label topology.kubernetes.io/zone. For that, nodes may list the
  # EndpointSlices of the namespace. With false, copies are spread over machines only.
  zones: true
  spread: preferred
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  extraArgs: []
  extraEnv: []

gateway:
  replicas: 3 # at least one in each zone
  resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 512Mi}}
  allowHosts: [] # host names that clients use, besides those of the services and the ingress
  # A gateway reads from copies in the zone of its machine. For that, gateways may list the EndpointSlices of the namespace.
  # It needs node.zones. With false, all reads go to the primaries.
  zones: true
  spread: preferred
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}
  extraArgs: []
  extraEnv: []

service:
  type: ClusterIP
  # Sends an application to the gateways in its zone, if one is ready there. It needs gateway.zones and Kubernetes 1.31.
  # With "", any gateway gets the connection.
  trafficDistribution: PreferClose
  annotations: {}

# Gateways also serve Redis's protocol, at port 6379 of the service. With security.enabled, clients need TLS and a token.
redis:
  enabled: false

ingress:
  enabled: false
  host: ""
  className: ""
  tlsSecretName: "" # empty: tls.secretName
  annotations: {}

backup:
  enabled: false
  schedule: "7 * * * *"
  continuous: false # save the changes of every second: a Deployment replaces the CronJob, and takes a backup every hour
  target: "" # s3://BUCKET/PREFIX
  args: [--keep=48] # see kring backup --help
  # Every key of this Secret becomes a variable: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL, KRING_ENCRYPT_TO.
  secretName: ""
  # ConfigMap whose key s3.pem has the authorities of the S3 server. The image has none, so HTTPS needs it.
  authorities: ""
  resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}

# Makes a new, empty cluster follow the continuous backup of another one; see docs/standby.md. Switch it off after the promotion.
standby:
  enabled: false
  target: "" # s3://BUCKET/PREFIX of the source
  args: [] # see kring restore --help
  secretName: "" # as for backup
  authorities: "" # likewise
  keySecretName: "" # Secret whose key backup.key decrypts the backup
  resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}

# Both resources need the Prometheus Operator.
monitoring:
  serviceMonitor: {enabled: false, interval: 15s}
  rules: {enabled: false}
  labels: {} # by which your Prometheus selects them

priorityClassName: ""

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Only for `make manifests`: render the files of deploy/kubernetes, whose kustomizations add the security settings.
manifests: false
