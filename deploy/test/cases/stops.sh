# shellcheck shell=bash
# Routine actions that would stop a second copy, and the loss of the only coordinator's volume.

evict() {
	echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}" |
		kubectl create --raw "/api/v1/namespaces/$(kubectl config view --minify -o 'jsonpath={..namespace}')/pods/$1/eviction" -f -
}
replaced() { [[ $(uid "$1") != "$2" ]] && kubectl wait --for=condition=ready "$1" --timeout=1s; }

settled() { kring members -o json | jq -e '[.nodes[].copies] | min > 30 and add == 192'; }

lose_volume_and_evict() {
	local evicted
	evicted=$(uid pod/prod-kring-node-1)
	quiet kubectl delete pvc data-prod-kring-node-2 --wait=false
	quiet kubectl delete pod prod-kring-node-2
	within 240 evict prod-kring-node-1
	says 'prod-kring-node-2 node [^ ]+ up [^ ]+ 64 ' kring members
	within 120 replaced pod/prod-kring-node-1 "$evicted"
}

roll_while_one_is_down() {
	quiet kubectl set image pod/prod-kring-node-0 kring=localhost/kring:missing
	within 60 says '1 of 3 nodes down' kring status
	quiet kubectl rollout restart statefulset/prod-kring-node
	within 60 says 'node prod-kring-node-2 delays its stop' kring status
	says '1 of 3 nodes down' kring status
	quiet kubectl delete pod prod-kring-node-0
	rolled statefulset/prod-kring-node
}

scale_down_unsafely() {
	quiet kubectl scale statefulset/prod-kring-node --replicas=5
	within 120 says 'nodes 5 of 5 up' kring status
	within 240 settled
	quiet kubectl scale statefulset/prod-kring-node --replicas=3
	within 60 says '1 of 5 nodes down.*node-4 delays its stop' kring status
	quiet kring remove prod-kring-node-3 --yes --wait --timeout 240s
	quiet kubectl wait --for=delete pod/prod-kring-node-4 --timeout=60s
	quiet kring remove prod-kring-node-4 --yes --wait --timeout 240s
}

step "install"
small prod --set security.enabled=false
trusted prod-kring
healthy
fill
head -c 500000 /dev/urandom >value
for n in {1..40}; do quiet curl -sSf -T value "$KRING_ADDR/v1/kv/large/$n"; done

under_load "evict a node after another has lost its volume" lose_volume_and_evict
under_load "a rollout while another pod is down" roll_while_one_is_down
under_load "scale from five nodes to three without removing them" scale_down_unsafely
same

step "the only coordinator loses its volume"
quiet kubectl delete pvc data-prod-kring-coordinator-0 --wait=false
quiet kubectl delete pod prod-kring-coordinator-0
within 180 says 'nodes of an existing cluster are there' kubectl logs prod-kring-coordinator-0
fails kubectl wait --for=condition=ready pod/prod-kring-coordinator-0 --timeout=10s
same
