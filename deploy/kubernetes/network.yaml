# The nodes' gRPC port is neither encrypted nor authenticated, so only nodes and routers may connect to it. The metrics
# port is open to all.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: node
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: trizone}
      ports:
        - {port: 7101}
    - ports:
        - {port: 7201}
