apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../zone]
nameSuffix: -b
labels:
  - pairs: {trizone.org/az: az-b}
    # The label is not added to the topology spread selectors, which must match the pods of all AZs.
    fields:
      - {kind: StatefulSet, path: spec/selector/matchLabels, create: true}
      - {kind: StatefulSet, path: spec/template/metadata/labels, create: true}
patches:
  - target: {kind: StatefulSet}
    patch: |
      - op: replace
        path: /spec/template/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms/0/matchExpressions/0/values/0
        # Set this to the zone label of this AZ's machines. To list the labels, run:
        # kubectl get nodes --label-columns topology.kubernetes.io/zone
        value: zone-b
