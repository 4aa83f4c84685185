apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: objects
spec:
  # Add the storageClassName of a file system that is reachable from all zones. If its reclaimPolicy is Retain, backups
  # survive the deletion of the namespace.
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 100Gi}}
