# Kring for a trusted network: connections are not encrypted, and everybody who reaches a pod may do everything.
# Applications use http://kring, or http://kring.NAMESPACE from other namespaces.
#   kubectl apply -k deploy/kubernetes/trusted
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../base]
patches:
  - target: {kind: StatefulSet|Deployment}
    patch: |
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: KRING_INSECURE, value: "true"}}
      - {op: add, path: /spec/template/spec/containers/0/env/-, value: {name: KRING_CLUSTER_NAME, value: $(SERVICE)}}
