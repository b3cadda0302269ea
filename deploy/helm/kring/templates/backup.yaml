{{- if .Values.backup.enabled }}
{{- $job := list . "backup" }}
{{- $backup := .Values.backup }}
{{- if .Values.manifests }}
# An hourly backup to S3; see docs/backup.md. Every key of the first secret becomes a variable, such as AWS_ENDPOINT_URL.
# The image has no authorities, so the config map has those of the S3 server too.
#   kubectl create secret generic kring-backup --from-literal=KRING_BACKUP_TARGET=s3://BUCKET/PREFIX \
#     --from-literal=KRING_TOKEN="$(kring token create backup --read-all)" \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl create configmap kring-backup --from-file=ca.pem=prod/ca.pem --from-file=s3.pem=/etc/ssl/certs/ca-certificates.crt
#   kubectl apply -f deploy/kubernetes/backup.yaml
# To encrypt, add KRING_ENCRYPT_TO=age1... to the secret. With --admin instead of --read-all, backups also have the tokens.
# In a trusted network, write http://kring below, and leave out KRING_CA, ca.pem and the token.
{{- end }}
{{- if $backup.continuous }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kring.metadata" $job | nindent 2 }}
spec:
  replicas: 1 # a second continuous backup would stop the first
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
      {{- include "kring.targetPod" (list . $backup (list "backup" "--continuous")) | nindent 6 }}
{{- else }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "kring.metadata" $job | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3 # each attempt resumes the one before
      template:
        metadata:
          labels:
            {{- include "kring.labels" $job | nindent 12 }}
        spec:
          {{- include "kring.jobPod" . | nindent 10 }}
          {{- include "kring.targetPod" (list . $backup (list "backup")) | nindent 10 }}
{{- end }}
{{- end }}

{{- /* The pod of a command that uses a target. Its arguments are the root, the values of the job, and the command. */}}
{{- define "kring.targetPod" -}}
{{- $backup := index . 1 -}}
{{- $command := index . 2 -}}
{{- with index . 0 -}}
automountServiceAccountToken: false
containers:
  - name: kring
    {{- include "kring.container" . | nindent 4 }}
    args: {{ concat $command $backup.args | toJson }}
    {{- with $backup.secretName }}
    envFrom: [{secretRef: {name: {{ . | quote }}}}]
    {{- end }}
    env:
      {{- if .Values.manifests }}
      - {name: KRING_ADDR, value: "https://kring"}
      - {name: KRING_CA, value: /authorities/ca.pem}
      {{- else }}
      {{- include "kring.clientEnv" . | nindent 6 }}
      - {name: KRING_BACKUP_TARGET, value: {{ $backup.target | quote }}}
      {{- end }}
      {{- if $backup.authorities }}
      - {name: SSL_CERT_FILE, value: /authorities/s3.pem}
      {{- end }}
      {{- if $backup.keySecretName }}
      - {name: KRING_DECRYPT_WITH, value: /key/backup.key}
      {{- end }}
    resources:
      {{- toYaml $backup.resources | nindent 6 }}
{{- $applies := has "--follow" $command }}
{{- if or $applies $backup.authorities $backup.keySecretName .Values.security.enabled }}
    volumeMounts:
      {{- if $applies }}
      - {name: tmp, mountPath: /tmp} # for a load after a recovery
      {{- end }}
      {{- if $backup.authorities }}
      - {name: authorities, mountPath: /authorities, readOnly: true}
      {{- end }}
      {{- if $backup.keySecretName }}
      - {name: key, mountPath: /key, readOnly: true}
      {{- end }}
      {{- if .Values.security.enabled }}
      - {name: client, mountPath: /client, readOnly: true}
      {{- end }}
volumes:
  {{- if $applies }}
  - {name: tmp, emptyDir: {}}
  {{- end }}
  {{- with $backup.authorities }}
  - {name: authorities, configMap: {name: {{ . | quote }}}}
  {{- end }}
  {{- with $backup.keySecretName }}
  - {name: key, secret: {secretName: {{ . | quote }}, defaultMode: 288}}
  {{- end }}
  {{- if .Values.security.enabled }}
  {{- include "kring.clientVolume" . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
{{- end -}}
