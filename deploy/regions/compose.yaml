# Two regions for global tables, each with three nodes and a router (docs/operations/regions.md):
#   docker compose -f deploy/regions/compose.yaml up
#   aws dynamodb list-tables --region us-east-1 --endpoint-url http://127.0.0.1:8000
#   aws dynamodb list-tables --region us-west-1 --endpoint-url http://127.0.0.1:8001
# The security options and health checks are the same as in ../compose.yaml, which explains them.

x-confined: &confined
  image: ${TRIZONE_IMAGE:-trizone:dev}
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-init: &init
  <<: *confined
  command: [trizone, init, --config, /etc/trizone/cluster.yaml]
  network_mode: none

x-process: &process
  <<: *confined
  tmpfs: ["/tmp:size=16m,mode=1777"]
  restart: "no"
  pids_limit: 512
  depends_on:
    east-init: {condition: service_completed_successfully}
    west-init: {condition: service_completed_successfully}
  ulimits:
    nofile: ${TRIZONE_OPEN_FILES:-16384}
  logging:
    driver: json-file
    options: {max-size: 64m, max-file: "2"}

x-health: &health {interval: 10s, timeout: 15s, retries: 3, start_period: 30s}

# Both regions use the same root key. A router creates it on first use.
x-keys: &keys keys:/var/lib/trizone-keys:ro
# Its second copy. Either one is enough, and a router restores the other when it starts.
x-keys-copy: &keys-copy keys-copy:/var/lib/trizone-keys-copy:ro

x-node: &node
  <<: *process
  stop_grace_period: 15s
  mem_limit: ${TRIZONE_NODE_MEMORY:-2g}
  cpus: ${TRIZONE_NODE_CPUS:-0}
  healthcheck:
    <<: *health
    test:
      - CMD
      - bash
      - -c
      - "exec 3<>/dev/tcp/127.0.0.1/7201 && printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3 && grep '^trizone_node_peers ' <&3"

# Nodes that join a region when their service is scaled up, and leave it when they stop.
x-extra: &extra
  <<: *node
  command:
    - sh
    - -c
    - >-
      exec python -m deploy.extra nodes --config data/cluster.yaml --az "$$AZ"
      --join "$$SIDE-n1:7101" --join "$$SIDE-n2:7101" --join "$$SIDE-n3:7101"
  scale: 0
  stop_grace_period: 1h

x-east-extra: &east-extra
  <<: *extra
  depends_on: [east-n1, east-n2, east-n3]
  networks: [east]

x-west-extra: &west-extra
  <<: *extra
  depends_on: [west-n1, west-n2, west-n3]
  networks: [west]

x-router: &router
  <<: *process
  stop_grace_period: 10s
  mem_limit: ${TRIZONE_ROUTER_MEMORY:-1g}
  cpus: ${TRIZONE_ROUTER_CPUS:-0}
  healthcheck:
    <<: *health
    test:
      - CMD
      - bash
      - -c
      - "exec 3<>/dev/tcp/127.0.0.1/8000 && printf 'GET /writes HTTP/1.0\r\n\r\n' >&3 && grep '^HTTP.* 200 ' <&3"

services:
  east-init:
    <<: *init
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
      args:
        BASE: ${TRIZONE_BASE:-python:3.14-slim-trixie}
    volumes:
      - ./east.yaml:/etc/trizone/cluster.yaml:ro
      - east:/var/lib/trizone/data
      - &east-archive east-archive:/var/lib/trizone/data/archive
      - &buckets buckets:/var/lib/trizone/data/buckets

  east-n1:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n1]
    networks: [east]
    volumes: ["east:/var/lib/trizone/data:ro", "east-n1:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-n2:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n2]
    networks: [east]
    volumes: ["east:/var/lib/trizone/data:ro", "east-n2:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-n3:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n3]
    networks: [east]
    volumes: ["east:/var/lib/trizone/data:ro", "east-n3:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-extra-a:
    <<: *east-extra
    environment: {SIDE: east, AZ: az-a}
    volumes: ["east:/var/lib/trizone/data:ro", "east-extra-a:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-extra-b:
    <<: *east-extra
    environment: {SIDE: east, AZ: az-b}
    volumes: ["east:/var/lib/trizone/data:ro", "east-extra-b:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-extra-c:
    <<: *east-extra
    environment: {SIDE: east, AZ: az-c}
    volumes: ["east:/var/lib/trizone/data:ro", "east-extra-c:/var/lib/trizone/nodes", *keys, *keys-copy]

  east-r1:
    <<: *router
    command: [python, -m, router, --config, data/cluster.yaml, --id, r1, --state, nodes]
    ports: ["127.0.0.1:8000:8000", "127.0.0.1:8100:8100", "127.0.0.1:7211:7201"]
    networks: [east, between]
    volumes:
      - east:/var/lib/trizone/data:ro
      - east-routers:/var/lib/trizone/nodes
      - *east-archive
      - *buckets
      - keys:/var/lib/trizone-keys
      - keys-copy:/var/lib/trizone-keys-copy

  west-init:
    <<: *init
    volumes:
      - ./west.yaml:/etc/trizone/cluster.yaml:ro
      - west:/var/lib/trizone/data
      - &west-archive west-archive:/var/lib/trizone/data/archive
      - *buckets

  west-n1:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n1]
    networks: [west]
    volumes: ["west:/var/lib/trizone/data:ro", "west-n1:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-n2:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n2]
    networks: [west]
    volumes: ["west:/var/lib/trizone/data:ro", "west-n2:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-n3:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n3]
    networks: [west]
    volumes: ["west:/var/lib/trizone/data:ro", "west-n3:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-extra-a:
    <<: *west-extra
    environment: {SIDE: west, AZ: az-a}
    volumes: ["west:/var/lib/trizone/data:ro", "west-extra-a:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-extra-b:
    <<: *west-extra
    environment: {SIDE: west, AZ: az-b}
    volumes: ["west:/var/lib/trizone/data:ro", "west-extra-b:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-extra-c:
    <<: *west-extra
    environment: {SIDE: west, AZ: az-c}
    volumes: ["west:/var/lib/trizone/data:ro", "west-extra-c:/var/lib/trizone/nodes", *keys, *keys-copy]

  west-r1:
    <<: *router
    command: [python, -m, router, --config, data/cluster.yaml, --id, r1, --state, nodes]
    ports: ["127.0.0.1:8001:8000", "127.0.0.1:8101:8100", "127.0.0.1:7212:7201"]
    networks: [west, between]
    volumes:
      - west:/var/lib/trizone/data:ro
      - west-routers:/var/lib/trizone/nodes
      - *west-archive
      - *buckets
      - keys:/var/lib/trizone-keys
      - keys-copy:/var/lib/trizone-keys-copy

# Only the routers are on the network `between`. If you disconnect one, both regions continue independently.
networks:
  east: {}
  west: {}
  between: {internal: true}

volumes:
  buckets: {}
  keys: {}
  keys-copy: {}
  east: {}
  east-archive: {}
  east-n1: {}
  east-n2: {}
  east-n3: {}
  east-extra-a: {}
  east-extra-b: {}
  east-extra-c: {}
  east-routers: {}
  west: {}
  west-archive: {}
  west-n1: {}
  west-n2: {}
  west-n3: {}
  west-extra-a: {}
  west-extra-b: {}
  west-extra-c: {}
  west-routers: {}
