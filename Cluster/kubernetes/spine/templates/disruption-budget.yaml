apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "spine.name" . }}
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {{- include "spine.allMembers" . | nindent 4 }}
