{{- if .Values.ingress.enabled }}
{{- $ingress := .Values.ingress }}
{{- $annotations := deepCopy $ingress.annotations }}
{{- if .Values.security.enabled }}
{{- $annotations = merge $annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "kring.name" . }}
  {{- include "kring.place" (list . "gateway") | trim | nindent 2 }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with $ingress.tlsSecretName | default .Values.tls.secretName }}
  tls: [{hosts: [{{ $ingress.host | quote }}], secretName: {{ . | quote }}}]
  {{- end }}
  rules:
    - host: {{ $ingress.host | quote }}
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: {{ include "kring.name" . }}, port: {name: web}}}}]
{{- end }}
