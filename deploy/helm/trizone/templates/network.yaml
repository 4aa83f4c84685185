{{- range ternary (list "node" "dax") (list "node") .Values.dax.enabled }}
---
# Without TLS, the internal gRPC port is not authenticated, so only Trizone's own pods may connect to it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ . }}
spec:
  podSelector:
    matchLabels: { {{- include "trizone.labels" . -}} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: trizone}
      ports:
        - {port: 7101}
    - ports:
        - {port: 7201}
        {{- if eq . "dax" }}
        - {port: 8111}
        {{- end }}
{{- end }}
