# shellcheck shell=bash
# Restarts, scaling and backups with the secure manifests.

force() { quiet kubectl delete pod "$1" --grace-period=0 --force --timeout=60s && rolled statefulset/kring-node; }
apply_after_scale() {
	quiet kubectl scale statefulset/kring-node --replicas=4
	within 120 says 'kring-node-3 node [^ ]+ up [^ ]+ [1-9]' kring members
	quiet kubectl apply -k deploy/kubernetes
	within 120 says '1 of 4 nodes down' kring status
	quiet kring remove kring-node-3 --yes --wait --timeout 240s
}

step "apply"
documented 'Without Helm' 2
KRING_ADDR=https://$(host kring) KRING_TOKEN=$(<root.token)
export KRING_ADDR KRING_TOKEN KRING_CA=$PWD/prod/ca.pem
started kring
healthy
fill
KRING_TOKEN='' fails kring get kept/1
says '<title>' curl -sSf --cacert "$KRING_CA" -H 'Accept: text/html' "$KRING_ADDR"

under_load "restart the gateways" restart deployment/kring-gateway
under_load "restart the nodes" restart statefulset/kring-node
under_load "restart the coordinators" restart statefulset/kring-coordinator
under_load "delete a node's pod by force" force kring-node-1
under_load "apply after scaling to four nodes" apply_after_scale

step "delete all pods"
quiet kubectl delete pod --all --timeout=120s
within 60 same
healthy

step "back up to S3 with the CronJob, and undo a delete"
serve_s3 kring-backup --from-literal=KRING_BACKUP_TARGET=s3://backups/kring --from-literal=KRING_TOKEN="$(kring token create backup --read-all)"
quiet kubectl create configmap kring-backup --from-file=ca.pem="$KRING_CA" --from-file=s3.pem=/etc/ssl/certs/ca-certificates.crt
quiet kubectl apply -f deploy/kubernetes/backup.yaml -f deploy/kubernetes/rebuild.yaml
undo_delete kring-backup
