# A node's preStop hook reads the replica count of its StatefulSet, to tell scaling down from a restart.
{{ include "trizone.account" (list "node" dict) }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [node-a, node-b, node-c], verbs: [get]}
