# See docs/operations/kubernetes.md.

image:
  # Required: an image built from the project's Dockerfile.
  repository: ""
  # Required: a tag, or a digest (sha256:...).
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 3, 5, 7 or 9. Changing it adds or removes members and restarts no pod.
replicas: 3
# Part of the peer URLs: it cannot change after the first start.
clusterDomain: cluster.local
# Listen on IPv6 addresses, for clusters whose pods have them.
ipv6: false

zones:
  # podLabel: Kubernetes copies the node's zone to the pod (1.35 and later).
  # node: the pod reads its Node object, which needs a ClusterRole.
  # auto: chosen by the Kubernetes version.
  source: auto
  # Voters stay pending, or do not join, rather than share fewer zones than this.
  minimum: 3

storage:
  # Raising it grows the volumes, if their class has allowVolumeExpansion.
  size: 100Gi
  # The size at the first install. Needed only to change `size` when rendering with `helm template`, as Argo CD does.
  initialSize: ""
  # Use a class with volumeBindingMode: WaitForFirstConsumer. Empty selects the default class.
  className: ""

# Members that hold created keyspaces and do not vote in the built-in ones.
storageMembers:
  # To turn it off again, first set replicas to 0 and wait until the pods have gone.
  enabled: false
  # 0 to 55. A multiple of the number of zones fills them equally.
  replicas: 3
  # Keys of `storage` that differ from the voters'. initialSize is not inherited.
  storage: {}
  # Empty takes the voters'.
  resources: {}
  # How long a surplus pod may keep running while its replicas move away.
  terminationGracePeriodSeconds: 86400

tls:
  # Part of the peer URLs: it cannot change after the first start.
  enabled: true
  # Secrets with tls.crt, tls.key and ca.crt. NAME is the StatefulSet's name.
  serverSecret: ""      # default: NAME-server
  peerSecretPrefix: ""  # default: NAME-peer, which gives NAME-peer-0, NAME-peer-1, ...
  # Refuse clients without a certificate from the server Secret's ca.crt.
  requireClientCertificates: false
  adminSecret: ""       # the chart's own client certificate in that case; default: NAME-admin
  certManager:
    # Let cert-manager create those Secrets.
    enabled: false
    # Signs the server and admin certificates, and must fill in ca.crt. Empty creates a CA.
    issuerRef: {}
    extraDNSNames: []
    duration: 2160h

auth:
  enabled: true
  # A Secret with root-password and operator-password. Default: NAME-auth.
  secret: ""

# Serve clients and peers without authenticating them (spined --insecure). tls.enabled=false needs it, and so does
# auth.enabled=false without client certificates.
insecure: false

encryption:
  # A Secret with key and, during a rotation, previous-key. Empty disables encryption at rest.
  secret: ""

backup:
  # s3://BUCKET/PREFIX. Empty leaves the cluster's backup settings alone.
  repository: ""
  recipients: []
  keep: 35d
  fullEvery: 24h
  archiveInterval: 5s
  objectLock: compliance
  # A Secret with AWS_* variables, also for the document bucket. Prefer a role, through serviceAccount.annotations or EKS Pod Identity.
  credentialsSecret: ""

# s3://BUCKET/PREFIX for the content of large documents. Empty leaves the cluster's setting alone.
documentBucket: ""

serviceAccount:
  annotations: {}

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may use the client and FHIR ports. Empty admits none.
  clients: []
  # The same for the metrics port.
  monitoring: []
  # Egress rules besides DNS and the other members. They must cover the Kubernetes API and both buckets.
  # Empty leaves egress unrestricted.
  egress: []

resources:
  requests: {cpu: "2", memory: 8Gi}
  limits: {memory: 8Gi}

# How long a member may take to found or join the cluster and open its data, before it is restarted.
startupSeconds: 1800
# Also bounds how long a pod waits for its removal when scaling down.
terminationGracePeriodSeconds: 180
# How long a stopping member keeps serving while load balancers move its clients.
shutdownDelaySeconds: 15
# How long a replaced pod must be ready before the next one is replaced.
minReadySeconds: 10

# text or json.
logFormat: text
# More spined flags, such as --auto-compaction-retention=72h.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# The user, group and volume group of all containers.
runAsUser: 10001
