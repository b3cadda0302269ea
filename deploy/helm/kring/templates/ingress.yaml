{{- if .Values.ingress.enabled }}
{{- $ingress := .Values.ingress }}
{{- /* The defaults of ingress-nginx allow bodies of 1 MiB, response headers of 4 KiB, and pauses of a minute. */}}
{{- $annotations := merge (deepCopy $ingress.annotations) (dict
  "nginx.ingress.kubernetes.io/proxy-body-size" "100m"
  "nginx.ingress.kubernetes.io/proxy-buffer-size" "128k"
  "nginx.ingress.kubernetes.io/proxy-busy-buffers-size" "256k"
  "nginx.ingress.kubernetes.io/proxy-read-timeout" "600"
  "nginx.ingress.kubernetes.io/proxy-send-timeout" "600") }}
{{- if .Values.security.enabled }}
{{- $annotations = merge $annotations (dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS") }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "kring.name" . }}
  {{- include "kring.place" (list . "gateway") | trim | nindent 2 }}
  annotations:
    {{- toYaml $annotations | nindent 4 }}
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
