{{- /* What coordinators, nodes and gateways have in common. Each template takes (list ROOT ROLE). */ -}}

{{- define "kring.podMetadata" -}}
labels:
  {{- include "kring.labels" . | nindent 2 }}
{{- with (get (first .).Values (last .)).podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- /*
The scheduler ignores all topologySpreadConstraints on a machine that lacks the label of one. So zones, whose label may be
missing, have an anti-affinity instead.
*/ -}}
{{- define "kring.spread" -}}
{{- $values := get (first .).Values (last .) -}}
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels:
        {{- include "kring.selector" . | nindent 8 }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector:
            matchLabels:
              {{- include "kring.selector" . | nindent 14 }}
    {{- if eq $values.spread "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "kring.selector" . | nindent 12 }}
    {{- end }}
{{- include "kring.machines" $values }}
{{- end -}}

{{- /* Variables hold the names of services alone, so that kustomize can rename them. */ -}}
{{- define "kring.memberEnv" -}}
{{- $root := first . -}}
- {name: SERVICE, value: {{ include "kring.name" $root }}}
- {name: JOIN_SERVICE, value: {{ include "kring.name" $root }}-join}
- {name: KRING_JOIN, value: "$(JOIN_SERVICE):7102"}
{{- if not (or $root.Values.manifests $root.Values.security.enabled) }}
- {name: KRING_CLUSTER_NAME, value: {{ include "kring.clusterName" $root | quote }}}
- {name: KRING_INSECURE, value: "true"}
{{- end }}
{{- if ne (last .) "gateway" }}
- {name: KRING_STOP_WAIT, value: {{ int $root.Values.stopWaitSeconds }}s}
{{- end }}
{{- end -}}

{{- define "kring.extraEnv" -}}
{{- with (get (first .).Values (last .)).extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "kring.lastArgs" -}}
{{- if (first .).Values.security.enabled }}
- --identity=/identity/identity.pem
{{- end }}
{{- with (get (first .).Values (last .)).extraArgs }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "kring.identityVolume" -}}
- name: identity
  secret: {secretName: {{ include "kring.name" (first .) }}-identities, defaultMode: 0440, items: [{key: {{ last . }}.pem, path: identity.pem}]}
{{- end -}}

{{- define "kring.claim" -}}
{{- $storage := (get (first .).Values (last .)).storage -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    resources: {requests: {storage: {{ $storage.size }}}}
    {{- with $storage.className }}
    storageClassName: {{ . | quote }}
    {{- end }}
{{- end -}}

{{- define "kring.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kring.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kring.selector" . | nindent 6 }}
{{- end -}}

{{- /* Takes (list ROOT PORT SECONDS_TO_START). A member that hangs does not get the long grace period of its pod. */ -}}
{{- define "kring.probes" -}}
{{- $at := printf "port: %s%s" (index . 1) (ternary ", scheme: HTTPS" "" (first .).Values.security.enabled) -}}
startupProbe: {httpGet: {path: /livez, {{ $at }}}, periodSeconds: 1, failureThreshold: {{ last . }}, terminationGracePeriodSeconds: 30}
{{- /* A restore and a standby's applier reach the gateways through their service, so closed keys must not empty it. */}}
readinessProbe: {httpGet: {path: {{ ternary "\"/readyz?exclude=restore\"" "/readyz" (eq (index . 1) "web") }}, {{ $at }}}, periodSeconds: 1, timeoutSeconds: 3, failureThreshold: 2}
livenessProbe: {httpGet: {path: /livez, {{ $at }}}, periodSeconds: 10, timeoutSeconds: 3, failureThreshold: 6, terminationGracePeriodSeconds: 30}
{{- end -}}

{{- /* Writes lines that may be empty. Takes (list TEXT INDENT). */ -}}
{{- define "kring.lines" -}}
{{- with trim (first .) }}{{ nindent (last $) . }}{{ end }}
{{- end -}}

{{/* The account with which the members of a role find their zone. */}}
{{- define "kring.zoneReader" -}}
{{- $name := printf "%s-%s" (include "kring.name" (index . 0)) (index . 1) -}}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kring.metadata" . | nindent 2 }}
---
# A {{ index . 1 }} reads the zone of its machine from the EndpointSlices of its service.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "kring.metadata" . | nindent 2 }}
rules: [{apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "kring.metadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}}]
{{- end }}
