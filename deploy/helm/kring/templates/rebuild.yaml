{{- $job := list . "rebuild" }}
{{- $name := include "kring.name" . }}
{{- $identity := or .Values.security.enabled .Values.manifests }}
{{- $nodes := list }}
{{- range until (int .Values.node.replicas) }}{{ $nodes = append $nodes (printf "%s-node-%d.%s-node:7200" $name . $name) }}{{ end }}
# This CronJob never runs by schedule. It is the template of a job that restores lost coordinators from the records of the
# nodes; see docs/containers.md. The job refuses a volume that has a coordinator's data.
{{- if .Values.manifests }}
#   kubectl create secret generic kring-admin --from-file=prod/admin.pem
#   kubectl apply -f deploy/kubernetes/rebuild.yaml
# In a trusted network, leave out the secret and --identity.
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "kring.metadata" $job | nindent 2 }}
spec:
  suspend: true
  schedule: "0 0 31 2 *"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            {{- include "kring.labels" $job | nindent 12 }}
        spec:
          {{- include "kring.jobPod" . | nindent 10 }}
          automountServiceAccountToken: false
          containers:
            - name: kring
              {{- include "kring.jobContainer" . | nindent 14 }}
              args:
                - coordinator
                - rebuild
                - --yes
                - --id={{ $name }}-coordinator-0
                - --data=/data
                - --nodes={{ join "," $nodes }}
                {{- if $identity }}
                - --identity=/identity/admin.pem
                {{- end }}
              volumeMounts:
                - {name: data, mountPath: /data}
                {{- if $identity }}
                - {name: identity, mountPath: /identity, readOnly: true}
                {{- end }}
          volumes:
            - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-coordinator-0}}
            {{- if .Values.manifests }}
            - {name: identity, secret: {secretName: kring-admin, defaultMode: 0440, optional: true}}
            {{- else if $identity }}
            - {name: identity, secret: {secretName: {{ $name }}-identities, defaultMode: 0440, items: [{key: admin.pem, path: admin.pem}]}}
            {{- end }}
