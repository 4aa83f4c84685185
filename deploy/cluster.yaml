# Cluster settings for compose.yaml: one node in each of three AZs, and a router in two of them. ../cluster.yaml
# explains the settings. The comments here cover only the differences.

cluster:
  name: trizone

# The hosts are network aliases from compose.yaml. From other AZs, `n2.az-b` resolves only on the network `into-b`, so a
# container that is disconnected from it cannot reach n2. A container's address changes when it is reconnected to a
# network, so every process listens on all interfaces.
nodes:
  - {id: n1, az: az-a, host: n1.az-a, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n1}
  - {id: n2, az: az-b, host: n2.az-b, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n2}
  - {id: n3, az: az-c, host: n3.az-c, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n3}

routers:
  - {id: r1, az: az-a, http_host: r1.az-a, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}
  - {id: r2, az: az-b, http_host: r2.az-b, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}

partitions:
  count: 6
  replicas: 3

durability: sync

logging:
  level: info
