{{ include "trizone.account" (list "rollout" dict) }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], resourceNames: [node], verbs: [get, update]}
---
# Replaces outdated pods one at a time across all zones (deploy/kube/rollout.py).
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rollout
spec:
  # If the new image cannot run the controller, the previous pod stays.
  minReadySeconds: 10
  selector:
    matchLabels: { {{- include "trizone.labels" "rollout" -}} }
  template:
    metadata:
      labels: { {{- include "trizone.labels" "rollout" -}} }
    spec:
      {{- include "trizone.pod" . | nindent 6 }}
      serviceAccountName: rollout
      containers:
        - name: rollout
          {{- include "trizone.smallContainer" . | nindent 10 }}
          command: [python, -m, deploy.kube.rollout, run]
