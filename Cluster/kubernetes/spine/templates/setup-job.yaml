{{- define "spine.setupPod" -}}
metadata:
  labels:
    {{- include "spine.releaseLabels" . | nindent 4 }}
    app.kubernetes.io/component: setup
spec:
  {{- include "spine.pod" . | nindent 2 }}
  restartPolicy: Never
  automountServiceAccountToken: false
  containers:
    - name: setup
      {{- include "spine.container" . | nindent 6 }}
      {{- with .Values.documentBucket }}
        - {name: DOCUMENT_BUCKET, value: {{ quote . }}}
      {{- end }}
      command: [bash, /etc/spine/scripts/setup.sh]
      {{- with .Values.backup }}
      {{- if .repository }}
      args:
        - {{ printf "--repository=%s" .repository | quote }}
        - --keep={{ .keep }}
        - --full-every={{ .fullEvery }}
        - --archive-interval={{ .archiveInterval }}
        - --object-lock={{ .objectLock }}
        {{- range .recipients }}
        - --recipient={{ . }}
        {{- end }}
      {{- end }}
      {{- end }}
      resources: {{- include "spine.scriptResources" . | nindent 8 }}
      volumeMounts: {{- include "spine.scriptMounts" . | nindent 8 }}
  volumes: {{- include "spine.scriptVolumes" (list . (list "root" "operator")) | nindent 4 }}
{{- end -}}

{{- if or .Values.auth.enabled .Values.backup.repository .Values.documentBucket -}}
# Not a hook: `helm install --wait` runs those after the pods are ready, and a pod that joins needs this Job's user.
apiVersion: batch/v1
kind: Job
metadata:
  # A Job's template is immutable, so new settings get a new Job.
  name: {{ include "spine.name" . }}-setup-{{ include "spine.setupPod" . | sha256sum | trunc 8 }}
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  activeDeadlineSeconds: 3600
  backoffLimit: 3
  template: {{- include "spine.setupPod" . | nindent 4 }}
{{- end }}
