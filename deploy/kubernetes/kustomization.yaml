# Trizone in Kubernetes: a storage node and a router in each of three availability zones (AZs).
#   kubectl apply --kustomize deploy/kubernetes
# First put in your image (below) and the names of your zones (az-*/kustomization.yaml). docs/guides/containers.md has the rest.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: trizone
resources:
  - namespace.yaml
  - services.yaml
  - disruption.yaml
  - network.yaml
  - az-a
  - az-b
  - az-c
# Backups, exports and imports need this volume (ReadWriteMany), or an S3 store in cluster.yaml.
# components: [objects]
configMapGenerator:
  - name: trizone
    files: [cluster.yaml]
images:
  - name: trizone
    newName: trizone
    newTag: dev
