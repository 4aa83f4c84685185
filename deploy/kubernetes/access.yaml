# A node's preStop hook reads the replica count of its StatefulSet, to tell scaling down from a restart.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: node
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: node
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [node-a, node-b, node-c]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: node
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: node}
subjects:
  - {kind: ServiceAccount, name: node}
