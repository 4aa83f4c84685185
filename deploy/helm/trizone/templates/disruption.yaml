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
  # Partitions lose their majority when two nodes are down.
  maxUnavailable: 1
  {{- else }}
  # These pods are interchangeable, so an additional one that cannot start must not block a drain.
  minAvailable: 2
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
{{- end }}
