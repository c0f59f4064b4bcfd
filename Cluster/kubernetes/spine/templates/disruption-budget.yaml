apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "spine.name" . }}
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "spine.memberLabels" . | nindent 6 }}
