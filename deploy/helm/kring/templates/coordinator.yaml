{{- $role := list . "coordinator" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kring.metadata" $role | nindent 2 }}
spec:
  serviceName: {{ include "kring.name" . }}-coordinator
  podManagementPolicy: Parallel # they need each other to become ready
  replicas: {{ .Values.coordinator.replicas }}
  selector:
    matchLabels:
      {{- include "kring.selector" $role | nindent 6 }}
  template:
    metadata:
      {{- include "kring.podMetadata" $role | nindent 6 }}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 60 }}
      {{- include "kring.pod" . | nindent 6 }}
      {{- include "kring.spread" $role | nindent 6 }}
      containers:
        - name: kring
          {{- include "kring.container" . | nindent 10 }}
          args:
            - coordinator
            - --data=/data
            - --listen=0.0.0.0:7100
            - --raft=0.0.0.0:7101
            - --gossip=0.0.0.0:7102
            - --metrics=0.0.0.0:7103
            {{- if not .Values.manifests }}
            - --bootstrap-coordinators={{ .Values.coordinator.replicas }}
            - --bootstrap-nodes={{ .Values.cluster.copies }}
            {{- if .Values.standby.enabled }}
            - --bootstrap-read-only
            {{- end }}
            - --partitions={{ .Values.cluster.partitions }}
            - --replicas={{ .Values.cluster.copies }}
            - --min-insync={{ .Values.cluster.minInSync }}
            {{- with .Values.cluster.groupSize }}
            - --group-size={{ . }}
            {{- end }}
            {{- end }}
            {{- if .Values.security.enabled }}
            - --bootstrap-token-file=/client/token
            {{- end }}
            {{- include "kring.lines" (list (include "kring.lastArgs" $role) 12) }}
          env:
            {{- include "kring.memberEnv" $role | nindent 12 }}
            - {name: KRING_BOOTSTRAP_WAIT, value: 24h} # nodes with data may start much later
            {{- if not .Values.manifests }}
            # for kubectl exec
            {{- include "kring.clientEnv" . | nindent 12 }}
            {{- end }}
            {{- include "kring.lines" (list (include "kring.extraEnv" $role) 12) }}
          ports:
            - {name: grpc, containerPort: 7100}
            - {name: raft, containerPort: 7101}
            - {name: gossip, containerPort: 7102}
            - {name: metrics, containerPort: 7103}
          {{- include "kring.probes" (list . "metrics" 600) | nindent 10 }}
          resources:
            {{- toYaml .Values.coordinator.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
      {{- if .Values.security.enabled }}
            - {name: identity, mountPath: /identity, readOnly: true}
            - {name: client, mountPath: /client, readOnly: true}
      volumes:
        {{- include "kring.identityVolume" $role | nindent 8 }}
        {{- include "kring.clientVolume" . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    {{- include "kring.claim" $role | nindent 4 }}
---
{{ include "kring.budget" $role }}
