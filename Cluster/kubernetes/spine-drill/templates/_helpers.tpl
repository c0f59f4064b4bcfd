{{/* A CronJob's name has at most 52 characters. */}}
{{- define "drill.name" -}}
{{- $name := ternary .Release.Name (printf "%s-drill" .Release.Name) (contains "drill" .Release.Name) -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the release name gives %q, which is longer than 52 characters" $name) }}{{ end -}}
{{- $name -}}
{{- end -}}

{{- define "drill.labels" -}}
app.kubernetes.io/name: spine-drill
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "drill.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end -}}
