apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "spine.name" . }}-scripts
  labels: {{- include "spine.labels" . | nindent 4 }}
data: {{- include "spine.scripts" . | nindent 2 }}
---
# The pods record here which volumes founded the cluster (scripts/start.sh).
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "spine.name" . }}-bootstrap
  labels: {{- include "spine.labels" . | nindent 4 }}
---
# The number of storage members. It is not read from their StatefulSet, so that `kubectl scale` removes none.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "spine.name" . }}-storage
  labels: {{- include "spine.labels" . | nindent 4 }}
{{- $storage := include "spine.storageMembers" . | fromJson }}
data:
  members: {{ ternary (int $storage.replicas) "unmanaged" $storage.enabled | quote }}
