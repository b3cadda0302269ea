# shellcheck shell=bash
# An installation of the released manifests and binary continues with the new ones.

# released FOLDER applies a folder of the released repository with the released image.
released() {
	mkdir -p old
	ln -sfn "$RELEASED/deploy" released
	echo "{resources: [../released/$1], images: [{name: localhost/kring, newTag: released}]}" >old/kustomization.yaml
	quiet kubectl apply -k old
	started kring
}
apply() { quiet kubectl apply -k "deploy/$1" && started kring; }
cluster_id() { kring status -o json | jq -er .cluster_id; }
upgrade() {
	local before
	healthy
	fill
	before=$(cluster_id)
	under_load "apply the new ones" apply "$1"
	[[ $(kubectl get pods -o 'jsonpath={..spec.containers[*].image}') != *released* && $(cluster_id) == "$before" ]]
	same
	quiet kring level raise
	quiet kubectl delete -k "deploy/$1" --cascade=foreground --timeout=120s
	quiet kubectl delete pvc --all --timeout=60s
}

step "the released manifests for a trusted network"
released kubernetes/trusted
trusted kring
upgrade kubernetes/trusted

step "the released manifests with identities"
quiet kring certs new prod
for role in coordinator node gateway; do
	quiet kubectl create secret generic "kring-$role" --from-file="identity.pem=prod/$role.pem"
done
released kubernetes
KRING_TOKEN=$(kring token create root --admin --identity prod/admin.pem --coordinator "$(host kring-coordinator-0.kring-coordinator):7100")
KRING_ADDR=https://$(host kring)
export KRING_ADDR KRING_TOKEN KRING_CA=$PWD/prod/ca.pem
upgrade kubernetes
