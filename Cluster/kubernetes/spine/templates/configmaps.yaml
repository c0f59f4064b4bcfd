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
