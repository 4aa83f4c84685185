{{- if include "trizone.usesCertManager" . }}
# The hook `prepare` creates the authority, and uses the same one without cert-manager. The authority therefore stays
# the same if cert-manager is installed or removed later.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: trizone
spec:
  ca: {secretName: trizone-authority}
{{- $hosts := dict "node" (list "any-host.trizone.invalid") "router" (include "trizone.routerHosts" . | fromJsonArray) }}
{{- range $role := list "node" "router" "operator" "monitor" }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: trizone-{{ $role }}
spec:
  secretName: trizone-{{ $role }}
  issuerRef: {name: trizone}
  commonName: trizone-{{ $role }}
  uris: ["trizone://trizone/{{ $role }}"]
  privateKey: {algorithm: ECDSA, size: 256}
  {{- with get $hosts $role }}
  {{- $names := list "localhost" }}{{ $addresses := list "127.0.0.1" "::1" }}
  {{- range . }}
    {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $names = append $names . }}{{ end }}
  {{- end }}
  dnsNames: {{ toJson $names }}
  ipAddresses: {{ toJson $addresses }}
  usages: [digital signature, server auth, client auth]
  {{- else }}
  usages: [digital signature, client auth]
  {{- end }}
{{- end }}
{{- end }}
