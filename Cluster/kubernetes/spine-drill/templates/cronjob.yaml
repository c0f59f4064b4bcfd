{{- if eq (empty .Values.repository) (empty .Values.repositoryClaim) -}}
{{- fail "set either repository or repositoryClaim" -}}
{{- end -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "drill.name" . }}
  labels: {{- include "drill.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.schedule }}
  timeZone: {{ quote .Values.timeZone }}
  suspend: {{ .Values.suspend }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- include "drill.labels" . | nindent 8 }}
    spec:
      # A failed drill is a finding, which a retry must not hide.
      backoffLimit: 0
      activeDeadlineSeconds: {{ int .Values.deadlineSeconds }}
      ttlSecondsAfterFinished: {{ int .Values.ttlSecondsAfterFinished }}
      template:
        metadata:
          labels: {{- include "drill.labels" . | nindent 12 }}
        spec:
          restartPolicy: Never
          serviceAccountName: {{ include "drill.name" . }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: {{ int .Values.runAsUser }}
            runAsGroup: {{ int .Values.runAsUser }}
            fsGroup: {{ int .Values.runAsUser }}
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets:
            {{- range . }}
            - name: {{ quote . }}
            {{- end }}
          {{- end }}
          {{- with .Values.nodeSelector }}
          nodeSelector: {{ toJson . }}
          {{- end }}
          {{- with .Values.tolerations }}
          tolerations: {{ toJson . }}
          {{- end }}
          containers:
            - name: drill
              image: {{ printf "%s%s%s" .Values.image.repository (ternary "@" ":" (hasPrefix "sha256:" .Values.image.tag)) .Values.image.tag | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              # Each report goes to drill-TIME in the working directory.
              workingDir: /reports
              command: [spinectl, backup, drill, run]
              args:
                - {{ printf "--repository=%s" (.Values.repository | default "/repository") | quote }}
                - --identity=/etc/spine/keys/identity.txt
                - --signing-key=/etc/spine/keys/report-key.pem
                - --scratch-dir=/scratch
                - --rto={{ .Values.rto }}
                - --rpo={{ .Values.rpo }}
                {{- range .Values.signers }}
                - {{ printf "--signer=%s" . | quote }}
                {{- end }}
              env:
                - {name: TMPDIR, value: /scratch}
                {{- range .Values.extraEnv }}
                - {{ toJson . }}
                {{- end }}
              {{- with .Values.credentialsSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              resources: {{ toJson .Values.resources }}
              volumeMounts:
                - {name: keys, mountPath: /etc/spine/keys, readOnly: true}
                - {name: reports, mountPath: /reports}
                - {name: scratch, mountPath: /scratch}
                {{- if .Values.repositoryClaim }}
                - {name: repository, mountPath: /repository, readOnly: true}
                {{- end }}
          volumes:
            - name: keys
              secret: {secretName: {{ quote .Values.keysSecret }}, defaultMode: 288}
            - name: reports
              persistentVolumeClaim: {claimName: {{ include "drill.name" . }}-reports}
            - name: scratch
              ephemeral:
                volumeClaimTemplate:
                  spec: {{- include "drill.claim" .Values.scratch | nindent 20 }}
            {{- with .Values.repositoryClaim }}
            - name: repository
              persistentVolumeClaim: {claimName: {{ quote . }}, readOnly: true}
            {{- end }}
