apiVersion: apps/v1
kind: StatefulSet
metadata: {name: node}
spec:
  template:
    metadata:
      annotations: {prometheus.io/scheme: https}
    spec:
      initContainers:
        - name: settings
          env: [{name: INIT, value: python -m deploy.secure}]
      containers:
        - name: node
          startupProbe:
            exec: &health
              command:
                - bash
                - -c
                - >-
                  cd /var/lib/trizone-security/certificates/node &&
                  printf 'GET /metrics HTTP/1.0\r\n\r\n' |
                  openssl s_client -quiet -verify_quiet -verify_return_error -CAfile ca.crt -cert tls.crt -key tls.key
                  -connect 127.0.0.1:7201 | grep '^trizone_node_peers '
          readinessProbe:
            exec:
              command:
                - bash
                - -c
                - >-
                  cd /var/lib/trizone-security/certificates/node &&
                  printf 'GET /ready HTTP/1.0\r\n\r\n' |
                  openssl s_client -quiet -verify_quiet -verify_return_error -CAfile ca.crt -cert tls.crt -key tls.key
                  -connect 127.0.0.1:7201 | { line=$(tail -n 1); echo $line; [[ $line = ready ]]; }
          livenessProbe: {exec: *health}
          volumeMounts:
            - {name: tls, mountPath: /var/lib/trizone-security/certificates/node, readOnly: true}
      volumes:
        - {name: tls, secret: {secretName: trizone-node, defaultMode: 0440}}
        - {name: keys, secret: {optional: false}}
