# An hourly backup to S3; see docs/backup.md. Every key of the first secret becomes a variable, such as AWS_ENDPOINT_URL.
# The image has no authorities, so the config map has those of the S3 server too.
#   kubectl create secret generic kring-backup --from-literal=KRING_BACKUP_TARGET=s3://BUCKET/PREFIX \
#     --from-literal=KRING_TOKEN="$(kring token create backup --read '')" \
#     --from-literal=AWS_ACCESS_KEY_ID=... --from-literal=AWS_SECRET_ACCESS_KEY=...
#   kubectl create configmap kring-backup --from-file=ca.pem=prod/ca.pem --from-file=s3.pem=/etc/ssl/certs/ca-certificates.crt
#   kubectl apply -f deploy/kubernetes/backup.yaml
# To encrypt, add KRING_ENCRYPT_TO=age1... to the secret. With --admin instead of --read '', backups also have the tokens.
# In a trusted network, write http://kring below, and leave out KRING_CA, ca.pem and the token.
apiVersion: batch/v1
kind: CronJob
metadata: {name: kring-backup, labels: {app.kubernetes.io/name: kring, app.kubernetes.io/component: backup}}
spec:
  schedule: "7 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3 # each attempt resumes the one before
      template:
        metadata: {labels: {app.kubernetes.io/name: kring-backup}} # no service may select this pod
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
          volumes: [{name: authorities, configMap: {name: kring-backup}}]
          containers:
            - name: kring
              image: localhost/kring:dev
              args: [backup, --keep=48]
              envFrom: [{secretRef: {name: kring-backup}}]
              env:
                - {name: KRING_ADDR, value: "https://kring"}
                - {name: KRING_CA, value: /authorities/ca.pem}
                - {name: SSL_CERT_FILE, value: /authorities/s3.pem}
              volumeMounts: [{name: authorities, mountPath: /authorities, readOnly: true}]
              resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
              securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
