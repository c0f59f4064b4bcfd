{{- $name := include "spine.name" . -}}
{{- $pods := list -}}
{{- $claims := list -}}
{{- $sets := dict $name 9 -}}
{{- $storage := include "spine.storageMembers" . | fromJson -}}
{{- if $storage.enabled }}{{ $_ := set $sets (printf "%s-storage" $name) 55 }}{{ end -}}
{{- range $set, $count := $sets }}{{ range until $count -}}
{{- $pods = append $pods (printf "%s-%d" $set .) -}}
{{- $claims = append $claims (printf "data-%s-%d" $set .) -}}
{{- end }}{{ end -}}
# Its own account: a member must not be able to delete the others.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-controller
  labels: {{- include "spine.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-controller
  labels: {{- include "spine.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: {{ keys $sets | sortAlpha | toJson }}, verbs: [get]}
  - {apiGroups: [apps], resources: [controllerrevisions], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: {{ toJson $pods }}, verbs: [get, delete]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: {{ toJson $pods }}, verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: {{ toJson $claims }}, verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-controller
  labels: {{- include "spine.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-controller}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-controller
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  # The pod is ready only once every member is up to date, which can take any time. This value means no deadline.
  progressDeadlineSeconds: 2147483647
  selector:
    matchLabels:
      {{- include "spine.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: controller
  template:
    metadata:
      labels:
        {{- include "spine.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: controller
    spec:
      {{- include "spine.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-controller
      containers:
        - name: controller
          {{- include "spine.container" . | nindent 10 }}
            - {name: RELEASE_CHECKSUM, value: {{ include "spine.releaseChecksum" . | quote }}}
            - {name: MIN_READY_SECONDS, value: {{ int .Values.minReadySeconds | quote }}}
          command: [bash, /etc/spine/scripts/control.sh]
          args:
            {{- if $storage.enabled }}
            - {{ $name }}-storage={{ $storage.storage.size }}
            {{- end }}
            - {{ $name }}={{ .Values.storage.size }}
          readinessProbe:
            exec: {command: [test, -e, /tmp/done]}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1
          resources: {{- include "spine.scriptResources" . | nindent 12 }}
          volumeMounts:
            - {name: scripts, mountPath: /etc/spine/scripts, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: scripts
          configMap: {name: {{ $name }}-scripts}
        - name: tmp
          emptyDir: {}
