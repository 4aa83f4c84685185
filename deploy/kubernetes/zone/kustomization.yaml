# The resources of one AZ. The overlays az-a, az-b and az-c add a name suffix and a zone.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - node.yaml
  - router.yaml
