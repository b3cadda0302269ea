{{- /* Refuses values that contradict each other or the running cluster. */ -}}
{{- $name := include "kring.name" . -}}
{{- if lt (int .Values.node.replicas) (int .Values.cluster.copies) -}}
  {{- fail "node.replicas is below cluster.copies: each copy needs a node" -}}
{{- end -}}
{{- if gt (int .Values.cluster.minInSync) (int .Values.cluster.copies) -}}
  {{- fail "cluster.minInSync is above cluster.copies: lower it" -}}
{{- end -}}
{{- if and .Values.tls.secretName (not .Values.security.enabled) -}}
  {{- fail "tls.secretName needs security.enabled: for HTTPS at the ingress only, set ingress.tlsSecretName" -}}
{{- end -}}

{{- $surplus := list -}}
{{- range $role := list "coordinator" "node" -}}
  {{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $name $role) -}}
    {{- range untilStep (int (get $.Values $role).replicas) (int .spec.replicas) 1 -}}
      {{- $surplus = append $surplus (printf "%s-%s-%d" $name $role .) -}}
    {{- end -}}
    {{- $container := first .spec.template.spec.containers -}}
    {{- if ne (has "--identity=/identity/identity.pem" $container.args) $.Values.security.enabled -}}
      {{- fail "an upgrade cannot change security.enabled: install another release, and restore a backup there" -}}
    {{- end -}}
    {{- range $container.env -}}
      {{- if and (eq .name "KRING_CLUSTER_NAME") (ne (toString .value) (include "kring.clusterName" $)) -}}
        {{- fail (printf "an upgrade cannot rename the cluster: set cluster.name to %s" .value) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if $surplus }}
# The upgrade would delete pods. If one of them is still a member, this job fails, and Helm changes nothing.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kring.metadata" (list . "scale-down") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "kring.labels" (list . "scale-down") | nindent 8 }}
    spec:
      {{- include "kring.clientPod" . | nindent 6 }}
      containers:
        - name: kring
          {{- include "kring.clientContainer" . | nindent 10 }}
          args: {{ concat (list "kubernetes" "check-removed") $surplus | toJson }}
{{- end }}
