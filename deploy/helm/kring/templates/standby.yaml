{{- if .Values.standby.enabled }}
{{- $job := list . "standby" }}
{{- $standby := .Values.standby }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kring.metadata" $job | nindent 2 }}
spec:
  replicas: 1 # a second applier would stop the first
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "kring.selector" $job | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kring.labels" $job | nindent 8 }}
    spec:
      {{- include "kring.pod" . | nindent 6 }}
      {{- with include "kring.machines" .Values.coordinator | trim }}{{ . | nindent 6 }}{{ end }}
      {{- include "kring.targetPod" (list . $standby (list "restore" "--follow")) | nindent 6 }}
{{- end }}
