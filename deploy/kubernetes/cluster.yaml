# Cluster settings for kustomization.yaml. ../../cluster.yaml explains the settings. The comments here cover only the
# differences.

cluster:
  name: trizone

# Each process is named after its pod and is reachable at POD.SERVICE. A pod's address changes on every start, so every
# process listens on all interfaces. Only the founding nodes are listed. To add a node or router, scale its
# AZ's StatefulSet.
nodes:
  - {id: node-a-0, az: az-a, host: node-a-0.node, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/node-a-0}
  - {id: node-b-0, az: az-b, host: node-b-0.node, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/node-b-0}
  - {id: node-c-0, az: az-c, host: node-c-0.node, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/node-c-0}

routers:
  - {id: router-a-0, az: az-a, http_host: router-a-0.router, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}
  - {id: router-b-0, az: az-b, http_host: router-b-0.router, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}
  - {id: router-c-0, az: az-c, http_host: router-c-0.router, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}

partitions:
  count: 6
  replicas: 3
  leaders: spread

durability: sync

logging:
  level: info
