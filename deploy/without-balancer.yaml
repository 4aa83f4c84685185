# Override for compose.yaml that `make up-compose` adds if the load balancer's image is unavailable. The first router
# publishes the load balancer's ports, so clients can use the usual address.
services:
  r1:
    ports:
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_BALANCER_PORT:-8000}:8000
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_GRPC_PORT:-8100}:8100
