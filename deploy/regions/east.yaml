# Settings of the region us-east-1 in compose.yaml. ../../cluster.yaml explains the settings.

nodes:
  - {id: n1, az: az-a, host: east-n1, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n1}
  - {id: n2, az: az-b, host: east-n2, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n2}
  - {id: n3, az: az-c, host: east-n3, listen_host: 0.0.0.0, port: 7101, metrics_port: 7201, data: /var/lib/trizone/nodes/n3}

routers:
  - {id: r1, az: az-a, http_host: east-r1, listen_host: 0.0.0.0, http_port: 8000, grpc_port: 8100, metrics_port: 7201}

regions:
  own: us-east-1
  # This token is public. Replace it in both east.yaml and west.yaml before exposing the ports to other machines.
  token: for-trying-on-one-machine-only
  others:
    - {name: us-west-1, routers: ["west-r1:8100"], endpoint: "http://127.0.0.1:8001", console: "http://127.0.0.1:7212/"}
