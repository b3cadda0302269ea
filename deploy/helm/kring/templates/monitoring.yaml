{{- $name := include "kring.name" . }}
{{- if .Values.monitoring.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "kring.metadata" (list . "metrics") | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  jobLabel: app.kubernetes.io/name # all roles of a cluster have one job
  selector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
  endpoints:
    - port: metrics
      interval: {{ .Values.monitoring.serviceMonitor.interval }}
      {{- if .Values.security.enabled }}
      scheme: https
      tlsConfig:
        serverName: kring # the name in every identity
        ca: {secret: {name: {{ $name }}-identities, key: ca.pem}}
      {{- end }}
{{- end }}
{{- if .Values.monitoring.rules.enabled }}
{{- /* Each release watches only its own members. Otherwise two releases would raise every alert twice. */}}
{{- $own := printf "namespace=%q, job=%q" .Release.Namespace $name }}
{{- $file := .Files.Get "files/alerts.yaml" | fromYaml }}
{{- range $group := $file.groups }}
  {{- range $rule := $group.rules }}
    {{- $expr := regexReplaceAll `\b(kring_\w+|up)\b` $rule.expr (printf "${1}{%s}" $own) | replace (printf "%s}{" $own) (printf "%s, " $own) }}
    {{- if eq $rule.alert "KringClusterGone" }}{{ $expr = printf "absent(kring_log_dropped_lines_total{%s})" $own }}{{ end }}
    {{- $_ := set $rule "expr" $expr }}
  {{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "kring.metadata" (list . "alerts") | nindent 2 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- toYaml $file | nindent 2 }}
{{- end }}
