# What the secure and the trusted cluster have in common. Apply one of those instead: ../ or ../trusted.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [services.yaml, coordinator.yaml, node.yaml, gateway.yaml]
configurations: [names.yaml]
