# See docs/operations/kubernetes.md. Never install this chart beside the production cluster: it holds the key that
# opens the backups.

image:
  # Required: an image built from the project's Dockerfile.
  repository: ""
  # Required: a tag, or a digest (sha256:...).
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

schedule: "0 3 * * *"
timeZone: Etc/UTC
suspend: false
# A drill that takes longer is ended and fails, without a report.
deadlineSeconds: 21600

# Set one: s3://BUCKET/PREFIX, or the PersistentVolumeClaim whose root is a directory repository.
repository: ""
repositoryClaim: ""
# Required: the cluster's signers (ed25519:...), from `spinectl backup status`.
signers: []
# Required: a Secret with identity.txt (age identities) and report-key.pem (the Ed25519 key that signs reports).
keysSecret: ""
# A Secret with AWS_* variables. Prefer a role, through serviceAccount.annotations or EKS Pod Identity.
credentialsSecret: ""

rto: 4h
rpo: 15m

# Reports are never deleted, not even by `helm uninstall`.
reports:
  size: 1Gi
  className: ""
# Holds the restored records, encrypted with a key that is never stored, and is deleted with the pod.
scratch:
  size: 200Gi
  className: ""
# When a finished Job, its pod and its scratch volume are deleted.
ttlSecondsAfterFinished: 3600

serviceAccount:
  annotations: {}

networkPolicy:
  # Denies all ingress.
  enabled: true
  # Egress rules besides DNS. Empty leaves egress unrestricted.
  egress: []

resources:
  requests: {cpu: "2", memory: 4Gi}
  limits: {memory: 4Gi}
extraEnv: []
nodeSelector: {}
tolerations: []
runAsUser: 10001
