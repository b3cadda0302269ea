{{- $role := list . "node" -}}
{{- $name := printf "%s-node" (include "kring.name" .) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kring.metadata" $role | nindent 2 }}
spec:
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  replicas: {{ .Values.node.replicas }}
  selector:
    matchLabels:
      {{- include "kring.selector" $role | nindent 6 }}
  template:
    metadata:
      {{- include "kring.podMetadata" $role | nindent 6 }}
    spec:
      {{- if .Values.node.zones }}
      serviceAccountName: {{ $name }}
      {{- end }}
      automountServiceAccountToken: {{ .Values.node.zones }}
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 60 }}
      {{- include "kring.pod" . | nindent 6 }}
      {{- include "kring.spread" $role | nindent 6 }}
      containers:
        - name: kring
          {{- include "kring.container" . | nindent 10 }}
          args:
            - node
            - --data=/data
            - --listen=0.0.0.0:7200
            - --gossip=0.0.0.0:7202
            - --metrics=0.0.0.0:7203
            {{- include "kring.lines" (list (include "kring.lastArgs" $role) 12) }}
          env:
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: KRING_MACHINE, value: "$(MACHINE)"}
            {{- include "kring.memberEnv" $role | nindent 12 }}
            {{- if .Values.node.zones }}
            - {name: KRING_ZONE_FROM_SERVICE, value: {{ $name }}}
            {{- end }}
            {{- include "kring.lines" (list (include "kring.extraEnv" $role) 12) }}
          ports:
            - {name: grpc, containerPort: 7200}
            - {name: gossip, containerPort: 7202}
            - {name: metrics, containerPort: 7203}
          {{- include "kring.probes" (list . "metrics" 3600) | nindent 10 }}
          resources:
            {{- toYaml .Values.node.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
      {{- if .Values.security.enabled }}
            - {name: identity, mountPath: /identity, readOnly: true}
      volumes:
        {{- include "kring.identityVolume" $role | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    {{- include "kring.claim" $role | nindent 4 }}
---
{{ include "kring.budget" $role }}
{{- if .Values.node.zones }}
{{ include "kring.zoneReader" $role }}
{{- end }}
