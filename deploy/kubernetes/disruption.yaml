# Machines must be drained one AZ at a time, because partitions lose their majority when two nodes are down.
# The budget covers the pods of all AZs, however many there are. It does not apply to scaling down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: node
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: router
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: router}
