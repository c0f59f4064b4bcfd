{{- define "spine.certificateHead" -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ index . 1 | quote }}
  labels: {{- include "spine.labels" (index . 0) | nindent 4 }}
spec:
  secretName: {{ index . 1 | quote }}
{{- end -}}

{{- if .Values.tls.certManager.enabled -}}
{{- $name := include "spine.name" . -}}
{{- $settings := .Values.tls.certManager -}}
{{- $domain := include "spine.peerDomain" . -}}
{{- $storage := include "spine.storageMembers" . | fromJson -}}
{{- $issuer := $settings.issuerRef | default (dict "name" (printf "%s-client-ca" $name)) -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels: {{- include "spine.labels" . | nindent 4 }}
spec:
  selfSigned: {}
{{- /* Peers always get a CA of their own: whoever has a certificate from it can reach the peer port. */}}
{{- range ternary (list "peer-ca" "client-ca") (list "peer-ca") (empty $settings.issuerRef) }}
---
{{ include "spine.certificateHead" (list $ (printf "%s-%s" $name .)) }}
  isCA: true
  commonName: {{ $name }}-{{ . }}
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-{{ . }}
  labels: {{- include "spine.labels" $ | nindent 4 }}
spec:
  ca: {secretName: {{ $name }}-{{ . }}}
{{- end }}
---
{{ include "spine.certificateHead" (list . (include "spine.serverSecret" .)) }}
  commonName: {{ $name }}
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - "*.{{ $domain }}"
    {{- if $storage.enabled }}
    - "*.{{ include "spine.storageDomain" . }}"
    {{- end }}
    {{- range $settings.extraDNSNames }}
    - {{ quote . }}
    {{- end }}
  usages: [digital signature, server auth]
  duration: {{ $settings.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ toJson $issuer }}
{{- if .Values.tls.requireClientCertificates }}
---
{{ include "spine.certificateHead" (list . (include "spine.adminSecret" .)) }}
  commonName: {{ $name }}-admin
  usages: [digital signature, client auth]
  duration: {{ $settings.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ toJson $issuer }}
{{- end }}
{{- $peers := dict }}
{{- range until (int .Values.replicas) }}{{ $_ := set $peers (toString .) $domain }}{{ end }}
{{- range until (ternary (int $storage.replicas) 0 $storage.enabled) }}
{{- $_ := set $peers (printf "storage-%d" .) (include "spine.storageDomain" $) }}
{{- end }}
{{- range $suffix, $domain := $peers }}
---
{{ include "spine.certificateHead" (list $ (printf "%s-%s" (include "spine.peerSecretPrefix" $) $suffix)) }}
  commonName: {{ $name }}-{{ $suffix }}
  dnsNames: [{{ $name }}-{{ $suffix }}.{{ $domain }}]
  uris: ["spine-peer://{{ $name }}-{{ $suffix }}.{{ $domain }}:2380"]
  usages: [digital signature, server auth, client auth]
  duration: {{ $settings.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: {{ $name }}-peer-ca}
{{- end }}
{{- end }}
