{{- $key := printf "helm-test/%s" (include "kring.name" .) }}
apiVersion: v1
kind: Pod
metadata:
  {{- include "kring.metadata" (list . "test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "kring.clientPod" . | nindent 2 }}
  initContainers:
    - name: wait
      {{- include "kring.clientContainer" . | nindent 6 }}
      args: [wait, --healthy, --timeout=4m]
    - name: put
      {{- include "kring.clientContainer" . | nindent 6 }}
      args: [put, {{ $key }}, hello, --ttl=1m]
  containers:
    - name: get
      {{- include "kring.clientContainer" . | nindent 6 }}
      args: [get, {{ $key }}]
