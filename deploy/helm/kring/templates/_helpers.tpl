{{- /*
Names and labels. The label app.kubernetes.io/name holds the name of the installation, not of the chart: the selectors of
deploy/kubernetes have no other label for it and cannot change, so they would select the pods of every release.
*/ -}}

{{- define "kring.name" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-kring" .Release.Name) (contains "kring" .Release.Name)) -}}
{{- if gt (len $name) 40 -}}
{{- fail (printf "the name %s has more than 40 characters: choose a shorter release name, or set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "kring.clusterName" -}}
{{- .Values.cluster.name | default (printf "%s.%s" (include "kring.name" .) .Release.Namespace) -}}
{{- end -}}

{{- /* The following take (list ROOT COMPONENT). */ -}}

{{- define "kring.selector" -}}
app.kubernetes.io/name: {{ include "kring.name" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{- define "kring.labels" -}}
{{ include "kring.selector" . }}
{{- if not (first .).Values.manifests }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/part-of: kring
{{- end }}
{{- end -}}

{{- define "kring.metadata" -}}
name: {{ include "kring.name" (first .) }}-{{ last . }}
{{- include "kring.place" . }}
{{- end -}}

{{- define "kring.place" -}}
{{- if not (first .).Values.manifests }}
namespace: {{ (first .).Release.Namespace | quote }}
{{- end }}
labels:
  {{- include "kring.labels" . | nindent 2 }}
{{- end -}}

{{- /* What all pods and containers have. */ -}}

{{- define "kring.pod" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end -}}

{{- define "kring.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- if not .Values.manifests }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end -}}

{{- define "kring.machines" -}}
{{- with .nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /* The pod of a job, which runs on the machines of the coordinators. */ -}}

{{- define "kring.jobPod" -}}
restartPolicy: Never
{{ include "kring.pod" . }}
{{- include "kring.machines" .Values.coordinator }}
{{- end -}}

{{- define "kring.jobContainer" -}}
{{ include "kring.container" . }}
resources: {requests: {cpu: 10m, memory: 64Mi}, limits: {memory: 256Mi}}
{{- end -}}

{{- /* Settings with which kring commands reach the gateways as an administrator. */ -}}

{{- define "kring.clientEnv" -}}
- {name: KRING_ADDR, value: "{{ ternary "https" "http" .Values.security.enabled }}://{{ include "kring.name" . }}-gateway:8080"}
{{- if .Values.security.enabled }}
- {name: KRING_CA, value: /client/ca.pem}
- {name: KRING_TOKEN_FILE, value: /client/token}
{{- end }}
{{- end -}}

{{- define "kring.clientVolume" -}}
- name: client
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ include "kring.name" . }}-identities, items: [{key: ca.pem, path: ca.pem}]}
      - secret: {name: {{ include "kring.name" . }}-token}
{{- end -}}

{{- define "kring.clientContainer" -}}
{{ include "kring.jobContainer" . }}
env:
  {{- include "kring.clientEnv" . | nindent 2 }}
{{- if .Values.security.enabled }}
volumeMounts: [{name: client, mountPath: /client, readOnly: true}]
{{- end }}
{{- end -}}

{{- define "kring.clientPod" -}}
{{ include "kring.jobPod" . }}
automountServiceAccountToken: false
{{- if .Values.security.enabled }}
volumes:
  {{- include "kring.clientVolume" . | nindent 2 }}
{{- end }}
{{- end -}}
