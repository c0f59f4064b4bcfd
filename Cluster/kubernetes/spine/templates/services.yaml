apiVersion: v1
kind: Service
metadata:
  name: {{ include "spine.name" . }}-peers
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "spine.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "spine.name" . }}
  labels: {{- include "spine.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "spine.memberLabels" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: fhir, port: 8080, targetPort: fhir}
{{- if (include "spine.storageMembers" . | fromJson).enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "spine.name" . }}-storage
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "spine.releaseLabels" . | nindent 4 }}
    app.kubernetes.io/component: storage
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
{{- end }}
