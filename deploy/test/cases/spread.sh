# shellcheck shell=bash
# Where the scheduler puts pods. The machines are objects without a kubelet: pods are bound to them, and never start.

# machine NAME CORES [ZONE]
machine() {
	quiet kubectl create -f - <<-END
		{apiVersion: v1, kind: Node, metadata: {name: $1, labels: {kubernetes.io/hostname: $1, fake: "yes" ${3:+, topology.kubernetes.io/zone: $3}}},
		 status: {allocatable: {cpu: $2, memory: $(($2 * 4))Gi, pods: 100}, capacity: {cpu: $2, memory: $(($2 * 4))Gi, pods: 100}}}
	END
}
placed() { kubectl get pods -l "app.kubernetes.io/component=$1" -o json | jq -r '.items[].spec.nodeName // empty'; }
all_placed() { (($(placed coordinator | wc -l) == 3 && $(placed node | wc -l) == 3 && $(placed gateway | wc -l) == 2)); }
# apart LETTERS: the machines of the pods of each role differ in their first letters.
apart() {
	local role
	quiet kubectl apply -k fake
	within 60 all_placed
	for role in coordinator node gateway; do
		[[ -z $(placed "$role" | cut -c "1-$1" | sort | uniq -d) ]]
	done
	quiet kubectl delete -k fake
	quiet kubectl delete pods --all --force --grace-period=0
	quiet kubectl delete nodes -l fake
}

mkdir fake
cat >fake/kustomization.yaml <<-'END'
	resources: [../deploy/kubernetes/trusted]
	patches:
	  - target: {kind: StatefulSet|Deployment}
	    patch: |
	      - {op: add, path: /spec/template/spec/nodeSelector, value: {fake: "yes"}}
	      - {op: add, path: /spec/template/spec/tolerations, value: [{operator: Exists}]}
	  - target: {kind: StatefulSet}
	    patch: |
	      - {op: remove, path: /spec/volumeClaimTemplates}
	      - {op: add, path: /spec/template/spec/volumes, value: [{name: data, emptyDir: {}}]}
END

step "three machines without zones, one of them large"
machine m1 16
machine m2 4
machine m3 4
apart 2

step "three zones, one of them with large machines"
machine a1 16 a
machine a2 16 a
machine a3 16 a
machine b1 4 b
machine c1 4 c
apart 1
