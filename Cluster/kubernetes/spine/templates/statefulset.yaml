{{- $name := include "spine.name" . -}}
{{- $scheme := include "spine.scheme" . -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  # Nothing in the template depends on this number, so scaling restarts no pod.
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready without a quorum, so they must start together. Updates still go one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "spine.memberLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "spine.memberLabels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: spined
        checksum/scripts: {{ include "spine.scripts" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "spine.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: {{ int .Values.zones.minimum }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "spine.memberLabels" . | nindent 14 }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "spine.memberLabels" . | nindent 18 }}
      containers:
        - name: spined
          {{- include "spine.container" . | nindent 10 }}
            - {name: ZONE_SOURCE, value: {{ include "spine.zoneSource" . }}}
            {{- if eq (include "spine.zoneSource" .) "podLabel" }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- else }}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          command: [bash, /etc/spine/scripts/start.sh]
          args:
            - --listen-client-urls={{ $scheme }}://{{ $any }}:2379
            - --listen-peer-urls={{ $scheme }}://{{ $any }}:2380
            - --listen-metrics-urls=http://{{ $any }}:2381
            - --listen-fhir-urls={{ $scheme }}://{{ $any }}:8080
            {{- if .Values.tls.enabled }}
            - --cert-file=/etc/spine/server/tls.crt
            - --key-file=/etc/spine/server/tls.key
            - --peer-cert-file=/run/spine/peer/tls.crt
            - --peer-key-file=/run/spine/peer/tls.key
            - --peer-trusted-ca-file=/run/spine/peer/ca.crt
            - --peer-client-cert-auth
            {{- end }}
            {{- if .Values.tls.requireClientCertificates }}
            - --trusted-ca-file=/etc/spine/ca/ca.crt
            - --client-cert-auth
            {{- end }}
            {{- if .Values.encryption.secret }}
            - --encryption-key-file=/etc/spine/encryption/key
            - --encryption-previous-key-file=/etc/spine/encryption/previous-key
            {{- end }}
            {{- if eq .Values.logFormat "json" }}
            - --log-format=json
            {{- end }}
            {{- if include "spine.addsStrictHandling" . }}
            - --fhir-handling=strict
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
            - {name: fhir, containerPort: 8080}
          # /livez needs no quorum, so an outage of the others never restarts this member.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div (int .Values.startupSeconds) 2 }}
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{- if .Values.auth.enabled }}
            exec: {command: [bash, /etc/spine/scripts/ready.sh]}
            {{- else }}
            httpGet: {path: /readyz, port: metrics}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 9
            failureThreshold: 2
          lifecycle:
            preStop:
              exec: {command: [bash, /etc/spine/scripts/stop.sh]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            {{- include "spine.scriptMounts" . | nindent 12 }}
            - {name: data, mountPath: /var/lib/spine}
            - {name: run, mountPath: /run/spine}
            {{- if .Values.tls.enabled }}
            - {name: server, mountPath: /etc/spine/server, readOnly: true}
            {{- end }}
            {{- if .Values.encryption.secret }}
            - {name: encryption, mountPath: /etc/spine/encryption, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        - name: manager
          {{- include "spine.container" . | nindent 10 }}
            - {name: PEER_SECRET_PREFIX, value: {{ include "spine.peerSecretPrefix" . | quote }}}
          command: [bash, /etc/spine/scripts/manage.sh]
          resources: {{- include "spine.scriptResources" . | nindent 12 }}
          volumeMounts:
            {{- include "spine.scriptMounts" . | nindent 12 }}
            - {name: run, mountPath: /run/spine}
            {{- if .Values.tls.enabled }}
            - {name: peers, mountPath: /etc/spine/peers, readOnly: true}
            {{- end }}
      volumes:
        {{- include "spine.scriptVolumes" (list . (list "operator")) | nindent 8 }}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        {{- if .Values.tls.enabled }}
        - name: server
          secret: {secretName: {{ include "spine.serverSecret" . | quote }}, defaultMode: 288}
        - name: peers
          projected:
            defaultMode: 288
            sources:
              {{- range $ordinal := until 9 }}
              - secret:
                  name: {{ include "spine.peerSecretPrefix" $ }}-{{ $ordinal }}
                  optional: true
                  items:
                    {{- range list "tls.crt" "tls.key" "ca.crt" }}
                    - {key: {{ . }}, path: {{ $ordinal }}/{{ . }}}
                    {{- end }}
              {{- end }}
        {{- end }}
        {{- with .Values.encryption.secret }}
        - name: encryption
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.storage.size }}}
