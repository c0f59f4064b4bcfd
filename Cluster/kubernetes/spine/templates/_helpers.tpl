{{/* Leaves room for suffixes: a StatefulSet's revision label and a Job's name have at most 63 characters. */}}
{{- define "spine.name" -}}
{{- $name := ternary .Release.Name (printf "%s-spine" .Release.Name) (contains "spine" .Release.Name) -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name) -}}
{{- fail (printf "the release name gives %q, which must start with a letter and have at most 45 letters, digits and hyphens" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "spine.releaseLabels" -}}
app.kubernetes.io/name: spine
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "spine.memberLabels" -}}
{{ include "spine.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end -}}

{{/* A label selector for the voters and the storage members. */}}
{{- define "spine.allMembers" -}}
matchLabels: {{- include "spine.releaseLabels" . | nindent 2 }}
matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [member, storage]}]
{{- end -}}

{{/* The value storageMembers as JSON, with what it takes from the voters. */}}
{{- define "spine.storageMembers" -}}
{{- $given := .Values.storageMembers -}}
{{- dict "enabled" $given.enabled "replicas" $given.replicas
  "storage" (merge (deepCopy $given.storage) (omit .Values.storage "initialSize"))
  "resources" ($given.resources | default .Values.resources)
  "terminationGracePeriodSeconds" $given.terminationGracePeriodSeconds | toJson -}}
{{- end -}}

{{/* Tells the controller that Helm has applied this release's StatefulSets. */}}
{{- define "spine.releaseChecksum" -}}
{{ list .Chart.Version .Values (include "spine.scripts" .) | toJson | sha256sum }}
{{- end -}}

{{- define "spine.gibibytes" -}}{{ mul (regexFind "^[0-9]+" . | int) (ternary 1024 1 (hasSuffix "Ti" .)) }}{{- end -}}

{{- define "spine.labels" -}}
{{ include "spine.releaseLabels" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- define "spine.scheme" -}}{{ ternary "https" "http" .Values.tls.enabled }}{{- end -}}
{{- define "spine.peerDomain" -}}
{{ include "spine.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}
{{- define "spine.storageDomain" -}}
{{ include "spine.name" . }}-storage.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}
{{- define "spine.serverSecret" -}}{{ .Values.tls.serverSecret | default (printf "%s-server" (include "spine.name" .)) }}{{- end -}}
{{- define "spine.adminSecret" -}}{{ .Values.tls.adminSecret | default (printf "%s-admin" (include "spine.name" .)) }}{{- end -}}
{{- define "spine.peerSecretPrefix" -}}{{ .Values.tls.peerSecretPrefix | default (printf "%s-peer" (include "spine.name" .)) }}{{- end -}}
{{- define "spine.authSecret" -}}{{ .Values.auth.secret | default (printf "%s-auth" (include "spine.name" .)) }}{{- end -}}

{{- define "spine.zoneSource" -}}
{{- if ne .Values.zones.source "auto" -}}{{ .Values.zones.source }}
{{- else if semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version -}}podLabel
{{- else -}}node
{{- end -}}
{{- end -}}

{{- define "spine.scripts" -}}{{ (.Files.Glob "scripts/*.sh").AsConfig }}{{- end -}}

{{/* The fields that every pod has. */}}
{{- define "spine.pod" -}}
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
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{/* The fields that every container has. Ends inside the list `env`. */}}
{{- define "spine.container" -}}
image: {{ printf "%s%s%s" .Values.image.repository (ternary "@" ":" (hasPrefix "sha256:" .Values.image.tag)) .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: CLUSTER, value: {{ include "spine.name" . | quote }}}
  - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
  - {name: PEER_DOMAIN, value: {{ include "spine.peerDomain" . | quote }}}
  - {name: SCHEME, value: {{ include "spine.scheme" . }}}
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- end -}}

{{- define "spine.scriptResources" -}}
requests: {cpu: 20m, memory: 64Mi}
limits: {memory: 256Mi}
{{- end -}}

{{/* What the scripts need in order to run spinectl. */}}
{{- define "spine.scriptMounts" -}}
- {name: scripts, mountPath: /etc/spine/scripts, readOnly: true}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tls.enabled }}
- {name: ca, mountPath: /etc/spine/ca, readOnly: true}
{{- end }}
{{- if .Values.tls.requireClientCertificates }}
- {name: admin, mountPath: /etc/spine/admin, readOnly: true}
{{- end }}
{{- if .Values.auth.enabled }}
- {name: auth, mountPath: /etc/spine/auth, readOnly: true}
{{- end }}
{{- end -}}

{{/* Takes the root context and the list of the roles whose passwords the pod gets. */}}
{{- define "spine.scriptVolumes" -}}
{{- $roles := index . 1 -}}
{{- with index . 0 -}}
- name: scripts
  configMap: {name: {{ include "spine.name" . }}-scripts}
- name: tmp
  emptyDir: {}
{{- if .Values.tls.enabled }}
- name: ca
  secret:
    secretName: {{ include "spine.serverSecret" . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- if .Values.tls.requireClientCertificates }}
- name: admin
  secret: {secretName: {{ include "spine.adminSecret" . | quote }}, defaultMode: 288}
{{- end }}
{{- if .Values.auth.enabled }}
- name: auth
  secret:
    secretName: {{ include "spine.authSecret" . | quote }}
    defaultMode: 288
    items:
      {{- range $roles }}
      - {key: {{ . }}-password, path: {{ . }}-password}
      {{- end }}
{{- end }}
{{- end -}}
{{- end -}}
