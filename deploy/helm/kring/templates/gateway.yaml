{{- $role := list . "gateway" -}}
{{- $name := printf "%s-gateway" (include "kring.name" .) -}}
{{- $zones := and .Values.node.zones (dig "zones" true .Values.gateway) -}}
{{- $hosts := list -}}
{{- $own := list -}}
{{- range list "" ".$(NAMESPACE)" ".$(NAMESPACE).svc" (printf ".$(NAMESPACE).svc.%s" .Values.clusterDomain) -}}
  {{- $hosts = append $hosts (printf "$(SERVICE)%s" .) -}}
  {{- $own = append $own (printf "%s%s" $name .) -}}
{{- end -}}
{{- if not .Values.manifests }}{{ $hosts = concat $hosts $own }}{{ end -}}
{{- if .Values.ingress.enabled }}{{ $hosts = append $hosts .Values.ingress.host }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kring.metadata" $role | nindent 2 }}
spec:
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels:
      {{- include "kring.selector" $role | nindent 6 }}
  template:
    metadata:
      {{- include "kring.podMetadata" $role | nindent 6 }}
    spec:
      {{- if $zones }}
      serviceAccountName: {{ $name }}
      {{- end }}
      automountServiceAccountToken: {{ $zones }}
      terminationGracePeriodSeconds: 60
      {{- include "kring.pod" . | nindent 6 }}
      {{- include "kring.spread" $role | nindent 6 }}
      containers:
        - name: kring
          {{- include "kring.container" . | nindent 10 }}
          args:
            - gateway
            - --gossip=0.0.0.0:7302
            {{- if .Values.security.enabled }}
            - --http=
            - --https=0.0.0.0:8080
            {{- else }}
            - --http=0.0.0.0:8080
            {{- end }}
            - --shutdown-delay=5s # Kubernetes sends new connections for about a second
            {{- if .Values.redis.enabled }}
            - --redis{{ ternary "-tls" "" .Values.security.enabled }}=0.0.0.0:6379
            {{- end }}
            {{- if .Values.tls.secretName }}
            - --https-cert=/tls/tls.crt
            - --https-key=/tls/tls.key
            - --https-issue-for={{ join "," $own }}
            {{- end }}
            {{- include "kring.lines" (list (include "kring.lastArgs" $role) 12) }}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            {{- include "kring.memberEnv" $role | nindent 12 }}
            - {name: KRING_ALLOW_HOST, value: {{ concat $hosts .Values.gateway.allowHosts | join "," | quote }}}
            - {name: KRING_METRICS_LISTEN, value: "0.0.0.0:7303"}
            {{- if $zones }}
            - {name: KRING_MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: KRING_ZONE_FROM_SERVICE, value: {{ $name }}}
            {{- end }}
            {{- include "kring.lines" (list (include "kring.extraEnv" $role) 12) }}
          ports:
            - {name: web, containerPort: 8080}
            - {name: gossip, containerPort: 7302}
            - {name: metrics, containerPort: 7303}
            {{- if .Values.redis.enabled }}
            - {name: redis, containerPort: 6379}
            {{- end }}
          {{- include "kring.probes" (list . "web" 60) | nindent 10 }}
          resources:
            {{- toYaml .Values.gateway.resources | nindent 12 }}
      {{- if .Values.security.enabled }}
          volumeMounts:
            - {name: identity, mountPath: /identity, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        {{- include "kring.identityVolume" $role | nindent 8 }}
        {{- with .Values.tls.secretName }}
        - {name: tls, secret: {secretName: {{ . | quote }}, defaultMode: 0440}}
        {{- end }}
      {{- end }}
---
{{ include "kring.budget" $role }}
{{- if $zones }}
{{ include "kring.zoneReader" $role }}
{{- end }}
