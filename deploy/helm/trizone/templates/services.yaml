# Clients connect to port 8000, and the SDK connects to port 8100.
apiVersion: v1
kind: Service
metadata:
  name: trizone
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: router}
  # Prefer the router in the client's zone while it is available.
  trafficDistribution: PreferClose
  ports:
    - {name: http, port: 8000, targetPort: http}
    - {name: grpc, port: 8100, targetPort: grpc}
---
# Stable DNS names for the nodes, which must reach each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: node}
  ports:
    - {name: grpc, port: 7101, targetPort: grpc}
    - {name: metrics, port: 7201, targetPort: metrics}
---
# Stable DNS names for the routers, used by `trizone status` and Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: router
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trizone, app.kubernetes.io/component: router}
  ports:
    - {name: http, port: 8000, targetPort: http}
    - {name: grpc, port: 8100, targetPort: grpc}
    - {name: metrics, port: 7201, targetPort: metrics}
