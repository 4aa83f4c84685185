{{- range ternary (list "node" "router" "dax") (list "node" "router") .Values.dax.enabled }}
---
# Each budget covers the pods of all AZs. It does not apply to scaling down.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ . }}
spec:
  selector:
    matchLabels: { {{- include "trizone.labels" . -}} }
  {{- if eq . "node" }}
  # The rollout controller sets minAvailable to all nodes but one. Until then, no node can be evicted. maxUnavailable
  # would not be safe: Kubernetes leaves a StatefulSet out of the count while its only pod is being recreated.
  {{- else }}
  # These pods are interchangeable, so an additional one that cannot start must not block a drain.
  minAvailable: 2
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
{{- end }}
