# shellcheck shell=bash
# A second installation of the manifests, with a name prefix, in the namespace of the first.

step "apply both"
documented 'Without Helm'
mkdir staging
cat >staging/kustomization.yaml <<-'END'
	resources: [../deploy/kubernetes/trusted]
	namePrefix: staging-
	labels: [{pairs: {app.kubernetes.io/instance: staging}, includeSelectors: true}]
END
started kring
quiet kubectl apply -k staging
started staging-kring
for name in kring staging-kring; do
	trusted "$name"
	healthy
	quiet kring put who "$name"
	says 'coordinators 3 of 3 up nodes 3 of 3 up' kring status
	(($(kubectl get endpointslices -l "kubernetes.io/service-name=$name" -o json | jq '[.items[].endpoints[]] | length') == 2))
done

step "delete the second"
quiet kubectl delete -k staging --cascade=foreground --timeout=120s
trusted kring
healthy
[[ $(kring get who) == kring && $(kring members) != *staging* ]]
