# Fields that hold the name of a resource. With namePrefix or nameSuffix, kustomize renames them too. So such an
# installation has its own selectors, join address, cluster name and Secrets. Without these options, nothing changes.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - path: metadata/labels/app.kubernetes.io\/name
      - {kind: Service, path: spec/selector/app.kubernetes.io\/name}
      - path: spec/selector/matchLabels/app.kubernetes.io\/name
      - path: spec/template/metadata/labels/app.kubernetes.io\/name
      - path: spec/template/spec/topologySpreadConstraints/labelSelector/matchLabels/app.kubernetes.io\/name
      - path: spec/template/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/podAffinityTerm/labelSelector/matchLabels/app.kubernetes.io\/name
      - path: spec/template/spec/containers/env/value
  - kind: StatefulSet
    fieldSpecs: [{kind: StatefulSet, path: spec/template/spec/volumes/secret/secretName}]
  - kind: Deployment
    fieldSpecs: [{kind: Deployment, path: spec/template/spec/volumes/secret/secretName}]
