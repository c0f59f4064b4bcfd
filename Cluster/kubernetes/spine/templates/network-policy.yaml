{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "spine.name" . }}
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "spine.releaseLabels" . | nindent 6 }}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector: {{- include "spine.allMembers" . | nindent 12 }}
    - ports: [{port: 2379}, {port: 2381}]
      from:
        - podSelector:
            matchLabels: {{- include "spine.releaseLabels" . | nindent 14 }}
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.clients }}
    - ports: [{port: 2379}, {port: 8080}]
      from: {{ toJson . }}
    {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 2381}]
      from: {{ toJson . }}
    {{- end }}
  {{- with .Values.networkPolicy.egress }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports: [{port: 2379}, {port: 2380}, {port: 2381}]
      to:
        - podSelector: {{- include "spine.allMembers" $ | nindent 12 }}
    {{- range . }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}
