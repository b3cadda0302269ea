{{- /* A running cluster gets no new identities, even if its Secrets were deleted. */}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-coordinator" (include "kring.name" .)) }}
{{- if and .Values.security.enabled .Values.security.createSecrets (not $running) }}
{{- $step := list . "secrets" }}
{{- $name := printf "%s-secrets" (include "kring.name" .) }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kring.metadata" $step | nindent 2 }}
  annotations: {{ toJson $hook }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "kring.metadata" $step | nindent 2 }}
  annotations: {{ toJson $hook }}
rules: [{apiGroups: [""], resources: [secrets], verbs: [create]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "kring.metadata" $step | nindent 2 }}
  annotations: {{ toJson $hook }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}}]
---
# The Secrets belong to no release, as the volumes do. So upgrades, rollbacks and a second installation keep them.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kring.metadata" $step | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1" "helm.sh/hook-output-log-policy" "hook-failed") $hook | toJson }}
spec:
  backoffLimit: 3
  template:
    metadata:
      labels:
        {{- include "kring.labels" $step | nindent 8 }}
    spec:
      {{- include "kring.jobPod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      containers:
        - name: kring
          {{- include "kring.jobContainer" . | nindent 10 }}
          args: [kubernetes, create-secrets, {{ include "kring.name" . }}, {{ include "kring.clusterName" . | quote }}]
{{- end }}
