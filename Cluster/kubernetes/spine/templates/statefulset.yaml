{{/* Takes the root context, the component (member or storage), and that component's values. */}}
{{- define "spine.statefulSet" -}}
{{- $component := index . 1 -}}
{{- $own := index . 2 -}}
{{- $root := index . 0 -}}
{{- with $root -}}
{{- $isVoter := eq $component "member" -}}
{{- $suffix := ternary "" "-storage" $isVoter -}}
{{- $name := printf "%s%s" (include "spine.name" .) $suffix -}}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "spine.releaseLabels" .) $component -}}
{{- $secretPrefix := printf "%s%s" (include "spine.peerSecretPrefix" .) $suffix -}}
{{- $scheme := include "spine.scheme" . -}}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 -}}
{{- $delay := int .Values.shutdownDelaySeconds -}}
{{- if lt (int $own.terminationGracePeriodSeconds) (add $delay 15) -}}
{{- fail (printf "%s: terminationGracePeriodSeconds must be at least shutdownDelaySeconds plus 15" $name) -}}
{{- end -}}
{{- /* A claim template is immutable, so it keeps its first size, and the controller grows the claims. */ -}}
{{- $initialSize := $own.storage.initialSize | default $own.storage.size -}}
{{- range dig "spec" "volumeClaimTemplates" list (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- $initialSize = .spec.resources.requests.storage -}}
{{- end -}}
{{- if lt (include "spine.gibibytes" $own.storage.size | int) (include "spine.gibibytes" $initialSize | int) -}}
{{- fail (printf "%s: storage.size %s is below the initial size %s, and volumes cannot shrink" $name $own.storage.size $initialSize) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "spine.labels" . | nindent 4 }}
  annotations:
    checksum/release: {{ include "spine.releaseChecksum" . | quote }}
spec:
  replicas: {{ int $own.replicas }}
  serviceName: {{ $name }}{{ if $isVoter }}-peers{{ end }}
  # No pod is ready without a quorum, so they must start together.
  podManagementPolicy: Parallel
  # The controller replaces outdated pods (scripts/control.sh).
  updateStrategy: {type: OnDelete}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: spined
        checksum/scripts: {{ include "spine.scripts" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "spine.pod" . | nindent 6 }}
      serviceAccountName: {{ include "spine.name" . }}
      terminationGracePeriodSeconds: {{ int $own.terminationGracePeriodSeconds }}
      {{- if $isVoter }}
      # The skew is the most voters that a zone may have (zone_has_space in scripts/start.sh). A pod can therefore
      # return to its volume even while another zone has no pod at all.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: {{ max (div (add $own.replicas .Values.zones.minimum -1) .Values.zones.minimum) (div $own.replicas 2) }}
          minDomains: {{ int .Values.zones.minimum }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{- include "spine.allMembers" . | nindent 16 }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{- $labels | nindent 20 }}
      containers:
        - name: spined
          {{- include "spine.container" . | nindent 10 }}
            - {name: SHUTDOWN_DELAY, value: {{ $delay }}s}
            - {name: ZONES_MINIMUM, value: {{ int .Values.zones.minimum | quote }}}
            - {name: ZONE_SOURCE, value: {{ include "spine.zoneSource" . }}}
            {{- if eq (include "spine.zoneSource" .) "podLabel" }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- else }}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- end }}
            {{- /* Without a limit, the member would size itself for the whole node. */}}
            {{- range $resource, $variable := dict "cpu" "SPINED_CORES" "memory" "SPINED_MEMORY_BYTES" }}
            {{- if not (get (($own.resources).limits | default dict) $resource) }}
            - name: {{ $variable }}
              valueFrom: {resourceFieldRef: {resource: requests.{{ $resource }}}}
            {{- end }}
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
            {{- if not .Values.auth.enabled }}
            {{- /* Without authentication, a member serves HTTP only under names that it knows. */}}
            {{- $short := include "spine.name" . }}
            {{- $service := printf "%s.%s" $short .Release.Namespace }}
            - --host-whitelist={{ $short }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}
            {{- end }}
            {{- if .Values.insecure }}
            - --insecure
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
          resources: {{ toJson $own.resources }}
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
            - {name: PEER_SECRET_PREFIX, value: {{ quote $secretPrefix }}}
          command: [bash, /etc/spine/scripts/manage.sh]
          resources: {{- include "spine.scriptResources" . | nindent 12 }}
          volumeMounts:
            {{- include "spine.scriptMounts" . | nindent 12 }}
            - {name: run, mountPath: /run/spine}
            {{- if .Values.tls.enabled }}
            - {name: peers, mountPath: /etc/spine/peers, readOnly: true}
            {{- end }}
            {{- if and $isVoter .Values.auth.enabled }}
            - {name: founding, mountPath: /etc/spine/founding, readOnly: true}
            {{- end }}
      volumes:
        {{- include "spine.scriptVolumes" (list . (list "operator")) | nindent 8 }}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 4Mi}
        {{- if and $isVoter .Values.auth.enabled }}
        - name: founding
          secret:
            secretName: {{ include "spine.authSecret" . | quote }}
            defaultMode: 288
            # Only founding needs it.
            optional: true
            items: [{key: root-password, path: root-password}]
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: server
          secret: {secretName: {{ include "spine.serverSecret" . | quote }}, defaultMode: 288}
        - name: peers
          projected:
            defaultMode: 288
            sources:
              {{- range $ordinal := until (ternary 9 55 $isVoter) }}
              - secret:
                  name: {{ $secretPrefix }}-{{ $ordinal }}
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
        {{- with $own.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $initialSize }}}
{{- end -}}
{{- end -}}

{{- if not .Values.insecure }}
{{- if not .Values.tls.enabled }}
{{- fail "with tls.enabled=false, whoever reaches a peer port can act as a member: to accept that, set insecure=true" }}
{{- else if not (or .Values.auth.enabled .Values.tls.requireClientCertificates) }}
{{- fail "with auth.enabled=false, any client may read and change every record: set auth.enabled=true and create its Secret, or set insecure=true" }}
{{- end }}
{{- end }}
{{- include "spine.statefulSet" (list . "member" .Values) }}
{{- $name := printf "%s-storage" (include "spine.name" .) }}
{{- $storage := include "spine.storageMembers" . | fromJson }}
{{- if $storage.enabled }}
{{- if gt (len $name) 52 }}
{{- fail (printf "storageMembers needs a shorter release name: %q has more than 52 characters" $name) }}
{{- end }}
---
{{ include "spine.statefulSet" (list . "storage" $storage) }}
{{- else if dig "status" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- fail (printf "%s still has pods: set storageMembers.replicas to 0, and wait until they have gone" $name) }}
{{- end }}
