# shellcheck shell=bash
# Copies spread over the zones of the machines. There is one machine, so its label changes before further nodes start.

# grow ZONE NODES
grow() {
	quiet kubectl label node node --overwrite "topology.kubernetes.io/zone=$1"
	quiet kubectl scale statefulset/prod-kring-node --replicas="$2"
	rolled statefulset/prod-kring-node
}
three_zones() {
	jq -en --argjson members "$(kring members -o json)" --argjson ring "$(curl -sSf "$KRING_ADDR/v1/cluster/ring")" '
		($members.nodes | map({(.node): .zone}) | add) as $zone | $ring.partitions | length == 64 and
		all([.in_sync[] | $zone[.node]] | sort == ["a/machine=node", "b/machine=node", "c/machine=node"])'
}

step "three nodes in one zone"
quiet kubectl label node node --overwrite topology.kubernetes.io/zone=a
small prod --set security.enabled=false,node.resources.requests.cpu=10m
trusted prod-kring
healthy
fill
says 'zone a holds too many copies' kring status

step "two nodes in each of two further zones"
grow b 5
grow c 7
quiet kubectl label node node topology.kubernetes.io/zone-
within 240 three_zones
healthy
[[ $(kring status) != *'zone a holds'* ]]

step "the first zone fails"
for n in 0 1 2; do
	container=$(kubectl get pod "prod-kring-node-$n" -o 'jsonpath={.status.containerStatuses[0].containerID}')
	quiet ctr -n k8s.io tasks pause "${container#*//}"
	paused+=("${container#*//}")
done
within 30 says '3 of 7 nodes down' kring status
within 30 same
quiet kring put still writable
for container in "${paused[@]}"; do quiet ctr -n k8s.io tasks resume "$container"; done
