{{- $name := include "kring.name" . -}}
# For applications.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "kring.place" (list . "gateway") | trim | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if not .Values.manifests }}
  type: {{ .Values.service.type }}
  {{- $distribution := dig "trafficDistribution" "PreferClose" .Values.service }}
  {{- if and $distribution .Values.node.zones (dig "zones" true .Values.gateway) (semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version) }}
  trafficDistribution: {{ $distribution }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "kring.selector" (list . "gateway") | nindent 4 }}
  ports:
    {{- if .Values.security.enabled }}
    - {name: web, port: 443, targetPort: web, appProtocol: https}
    {{- else }}
    - {name: web, port: 80, targetPort: web}
    {{- end }}
    {{- if .Values.redis.enabled }}
    - {name: redis, port: 6379, targetPort: redis}
    {{- end }}
---
# --join. This service has an address of its own, because name servers cache the addresses of pods that are gone.
apiVersion: v1
kind: Service
metadata:
  {{- include "kring.metadata" (list . "join") | nindent 2 }}
spec:
  publishNotReadyAddresses: true # coordinators find each other before they are ready
  selector:
    {{- include "kring.selector" (list . "coordinator") | nindent 4 }}
  ports: [{name: gossip, port: 7102}]
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kring.metadata" (list . "coordinator") | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "kring.selector" (list . "coordinator") | nindent 4 }}
  ports: [{name: grpc, port: 7100}, {name: metrics, port: 7103}]
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kring.metadata" (list . "node") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a rebuild of the coordinators asks nodes that wait for them
  selector:
    {{- include "kring.selector" (list . "node") | nindent 4 }}
  ports: [{name: metrics, port: 7203}]
---
# For Prometheus and the chart's jobs. It stays inside Kubernetes, whatever type the service for applications has.
apiVersion: v1
kind: Service
metadata:
  {{- include "kring.metadata" (list . "gateway") | nindent 2 }}
spec:
  selector:
    {{- include "kring.selector" (list . "gateway") | nindent 4 }}
  ports: [{{ if not .Values.manifests }}{name: web, port: 8080}, {{ end }}{name: metrics, port: 7303}]
