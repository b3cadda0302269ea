# shellcheck shell=bash
# The commands of docs/containers.md for a running release.

step "install"
quiet helm install prod deploy/helm/kring --wait --set gateway.replicas=1,cluster.partitions=64
secure prod-kring
healthy
fill

under_load "add a node" documented 'Add nodes'
step "an upgrade refuses to delete a member"
says 'kring remove prod-kring-node-3' helm upgrade prod deploy/helm/kring --reset-then-reuse-values --set node.replicas=3
says '4 of 4 up' kring status
under_load "scale down" documented 'Scale down'

step "an upgrade after kubectl scale refuses too"
quiet kubectl scale statefulset/prod-kring-node --replicas=4
within 120 says '4 of 4 up' kring status
says 'kring remove prod-kring-node-3' helm upgrade prod deploy/helm/kring --reset-then-reuse-values
quiet kring remove prod-kring-node-3 --yes --wait --timeout 240s
quiet helm upgrade prod deploy/helm/kring --reset-then-reuse-values --force-conflicts --wait

pod=$(uid pod/prod-kring-node-0)
under_load "grow the volumes" documented 'Grow the volumes'
[[ $(uid pod/prod-kring-node-0) == "$pod" ]]

step "rotate the identities"
documented 'Rotate identities'
for _ in 1 2 3; do documented 'Rotate identities' 2; done
within 120 fails kring status
secure prod-kring
healthy

step "all coordinators lose their volumes"
coordinators=app.kubernetes.io/name=prod-kring,app.kubernetes.io/component=coordinator
quiet kubectl delete pvc -l "$coordinators" --wait=false
quiet kubectl delete pod -l "$coordinators" --timeout=60s
within 180 says 'nodes of an existing cluster are there' kubectl logs prod-kring-coordinator-0
under_load "restore the coordinators" documented 'Restore coordinators'
says 'coordinators 3 of 3 up' kring status
same
