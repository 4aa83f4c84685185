# Three nodes in three availability zones (AZs), two routers behind one port, Prometheus and Grafana.
# Start them with `docker compose -f deploy/compose.yaml up`, or with `make up-compose` if no image registry is
# reachable. Then try:
#   aws dynamodb list-tables --region us-east-1 --endpoint-url http://127.0.0.1:8000
#   docker compose -f deploy/compose.yaml exec r1 trizone status
#   docker compose -f deploy/compose.yaml up --detach --scale extra-a=1
# The console is at http://127.0.0.1:7211 and the dashboards are at http://127.0.0.1:3000.
# For a DAX cache at dax://127.0.0.1:8111, set COMPOSE_PROFILES=dax in your shell or in deploy/.env.
# This file works with Compose v2 and docker-compose 1.29. Configure it with the ${...} variables, which are described
# in docs/operations/container_reference.md.

x-process: &process
  image: ${TRIZONE_IMAGE:-trizone:dev}
  # An init process reaps children and forwards signals. As PID 1, Python ignores SIGTERM until it installs handlers.
  init: true
  read_only: true
  tmpfs: ["/tmp:size=16m,mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Processes are not restarted automatically: a node exits only for a reason, and users kill nodes here on purpose.
  restart: "no"
  depends_on:
    init: {condition: service_completed_successfully}
  # Covers connections (limits.connections_max per router) and RocksDB's files. Docker's default can be as low as 1024.
  ulimits:
    nofile: ${TRIZONE_OPEN_FILES:-16384}
  logging:
    driver: json-file
    options: {max-size: 64m, max-file: "2"}
  environment: &environment
    # Secret for fault injection, if the settings enable it. If empty, the file created by `trizone init` is used.
    TRIZONE_FAULT_TOKEN: ${TRIZONE_FAULT_TOKEN:-}

# A router is healthy when it can write to every partition. A node is healthy when it responds, regardless of the other
# nodes. Otherwise, an engine that replaces unhealthy containers would stop the nodes that are needed to regain a
# majority.
x-health: &health
  interval: 10s
  timeout: 15s
  retries: 3
  start_period: 30s

# The checks use bash because `trizone health` starts Python, which can take half a minute on busy cores and adds to the
# load. A node's gauges are read on its event loop, so they are missing if the loop hangs.
x-node-health: &node-health
  <<: *health
  test:
    - CMD
    - bash
    - -c
    - "exec 3<>/dev/tcp/127.0.0.1/7201 && printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3 && grep '^trizone_node_peers ' <&3"

x-router-health: &router-health
  <<: *health
  test:
    - CMD
    - bash
    - -c
    - "exec 3<>/dev/tcp/127.0.0.1/8000 && printf 'GET /writes HTTP/1.0\r\n\r\n' >&3 && grep '^HTTP.* 200 ' <&3"

# A cache node is healthy when it is caching.
x-dax-health: &dax-health
  <<: *health
  test:
    - CMD
    - bash
    - -c
    - "exec 3<>/dev/tcp/127.0.0.1/7201 && printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3 && grep '^trizone_dax_is_caching 1' <&3"

# deploy/dax.py turns these into settings. DAX clients connect to the IP address and ports that the cluster reports.
x-dax-environment: &dax-environment
  COMPOSE_PROFILES: ${COMPOSE_PROFILES:-}
  TRIZONE_DAX_ADDRESS: ${TRIZONE_DAX_ADDRESS:-127.0.0.1}
  TRIZONE_D1_PORT: ${TRIZONE_D1_PORT:-8111}
  TRIZONE_D2_PORT: ${TRIZONE_D2_PORT:-8112}
  TRIZONE_D3_PORT: ${TRIZONE_D3_PORT:-8113}

# The root key, without which encrypted tables and their backups cannot be read. A router creates it on first use.
x-keys: &keys ${TRIZONE_KEYS:-keys}:/var/lib/trizone-keys:ro
# Its second copy. Either one is enough, and a router restores the other when it starts. A key in a place that the user
# chose must not end up beside the data, so TRIZONE_KEYS replaces both volumes.
x-keys-copy: &keys-copy ${TRIZONE_KEYS:-keys-copy}:/var/lib/trizone-keys-copy:ro

x-node: &node
  <<: *process
  # Longer than timeouts.drain_ms, because a stopping node first transfers leadership.
  stop_grace_period: 15s
  mem_limit: ${TRIZONE_NODE_MEMORY:-2g}
  # 0 means all cores. Docker refuses to start a container whose limit exceeds the machine's core count.
  cpus: ${TRIZONE_NODE_CPUS:-0}
  pids_limit: 512

# A node that joins the cluster when its container starts, and leaves it when the container stops. The containers of a
# service share a volume, in which deploy/extra.py gives each one a directory.
x-extra: &extra
  <<: *node
  command:
    - sh
    - -c
    - >-
      exec python -m deploy.extra nodes --config data/cluster.yaml --az "$$AZ"
      --join n1.az-a:7101 --join n2.az-b:7101 --join n3.az-c:7101
      --join extra-a:7101 --join extra-b:7101 --join extra-c:7101
  healthcheck: *node-health
  # Time to move all replicas to other nodes. The container stops as soon as that is done.
  stop_grace_period: 1h
  # `stop` and `down` keep these nodes running until the extra nodes have left.
  depends_on:
    init: {condition: service_completed_successfully}
    n1: {condition: service_started}
    n2: {condition: service_started}
    n3: {condition: service_started}
  # Docker chooses a free port.
  ports: ["127.0.0.1::7101"]

x-router: &router
  <<: *process
  # Routers read the list of cache nodes when they start, so Compose must recreate them when it changes.
  environment:
    <<: [*environment, *dax-environment]
  stop_grace_period: 10s
  mem_limit: ${TRIZONE_ROUTER_MEMORY:-1g}
  cpus: ${TRIZONE_ROUTER_CPUS:-0}
  pids_limit: 512
  volumes:
    - cluster:/var/lib/trizone/data:ro
    # The routers remember the cluster's nodes here, so that they can start without the founding nodes.
    - routers:/var/lib/trizone/nodes
    # All routers share these volumes for backups, exports and imports. A host directory survives `down --volumes`.
    - &archive ${TRIZONE_ARCHIVE:-archive}:/var/lib/trizone/data/archive
    - &buckets ${TRIZONE_BUCKETS:-buckets}:/var/lib/trizone/data/buckets
    - ${TRIZONE_KEYS:-keys}:/var/lib/trizone-keys
    - ${TRIZONE_KEYS:-keys-copy}:/var/lib/trizone-keys-copy

# A cache node. Compose does not tell `init` about --profile, so the profile must be enabled with COMPOSE_PROFILES.
x-dax: &dax
  <<: *process
  profiles: [dax]
  entrypoint:
    - sh
    - -c
    - >-
      case ",$$COMPOSE_PROFILES," in *,dax,*) exec "$$@";; esac;
      echo "To start the cache nodes, set COMPOSE_PROFILES=dax instead of using --profile." >&2; exit 2
    - sh
  environment: *dax-environment
  healthcheck: *dax-health
  stop_grace_period: 10s
  mem_limit: ${TRIZONE_DAX_MEMORY:-1g}
  cpus: ${TRIZONE_DAX_CPUS:-0}
  pids_limit: 512
  # `stop` and `down` keep the nodes running until the cache nodes have stopped.
  depends_on:
    init: {condition: service_completed_successfully}
    n1: {condition: service_started}
    n2: {condition: service_started}
    n3: {condition: service_started}
  volumes:
    - cluster:/var/lib/trizone/data:ro
    - routers:/var/lib/trizone/nodes
    # A cache node contains a router, and may be the first process that needs the root key.
    - ${TRIZONE_KEYS:-keys}:/var/lib/trizone-keys
    - ${TRIZONE_KEYS:-keys-copy}:/var/lib/trizone-keys-copy

# Supporting services. They stay connected when an AZ is isolated, and the cluster works without them.
x-beside: &beside
  read_only: true
  tmpfs: ["/tmp:size=16m,mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: "no"
  pids_limit: 256
  logging:
    driver: json-file
    options: {max-size: 16m, max-file: "2"}

services:
  # Writes the settings and the cluster id to the shared volume, then exits. It runs on every `up` and keeps the id.
  init:
    image: ${TRIZONE_IMAGE:-trizone:dev}
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        BASE: ${TRIZONE_BASE:-python:3.14-slim-trixie}
    command:
      - sh
      - -c
      - >-
        case ",$$COMPOSE_PROFILES," in *,dax,*) init="python -m deploy.dax";; *) init="trizone init";; esac;
        exec $$init --config /etc/trizone/cluster.yaml
    environment: *dax-environment
    init: true
    read_only: true
    tmpfs: ["/tmp:size=16m,mode=1777"]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    network_mode: none
    volumes:
      - ${TRIZONE_SETTINGS:-./cluster.yaml}:/etc/trizone/cluster.yaml:ro
      - cluster:/var/lib/trizone/data
      # Mounted here to create the mount points, because routers cannot write to the enclosing volume.
      - *archive
      - *buckets

  n1:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n1]
    healthcheck: *node-health
    ports: ["127.0.0.1:${TRIZONE_N1_PORT:-7101}:7101"]
    networks:
      az-a: {aliases: [n1.az-a]}
      into-a: {aliases: [n1.az-a]}
      into-b: {}
      into-c: {}
    volumes: ["cluster:/var/lib/trizone/data:ro", "n1:/var/lib/trizone/nodes", *keys, *keys-copy]

  n2:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n2]
    healthcheck: *node-health
    ports: ["127.0.0.1:${TRIZONE_N2_PORT:-7102}:7101"]
    networks:
      az-b: {aliases: [n2.az-b]}
      into-b: {aliases: [n2.az-b]}
      into-a: {}
      into-c: {}
    volumes: ["cluster:/var/lib/trizone/data:ro", "n2:/var/lib/trizone/nodes", *keys, *keys-copy]

  n3:
    <<: *node
    command: [python, -m, node, --config, data/cluster.yaml, --id, n3]
    healthcheck: *node-health
    ports: ["127.0.0.1:${TRIZONE_N3_PORT:-7103}:7101"]
    networks:
      az-c: {aliases: [n3.az-c]}
      into-c: {aliases: [n3.az-c]}
      into-a: {}
      into-b: {}
    volumes: ["cluster:/var/lib/trizone/data:ro", "n3:/var/lib/trizone/nodes", *keys, *keys-copy]

  extra-a:
    <<: *extra
    scale: ${TRIZONE_EXTRA_A:-0}
    environment: {<<: *environment, AZ: az-a}
    networks: {az-a: {}, into-b: {}, into-c: {}}
    volumes: ["cluster:/var/lib/trizone/data:ro", "extra-a:/var/lib/trizone/nodes", *keys, *keys-copy]

  extra-b:
    <<: *extra
    scale: ${TRIZONE_EXTRA_B:-0}
    environment: {<<: *environment, AZ: az-b}
    networks: {az-b: {}, into-a: {}, into-c: {}}
    volumes: ["cluster:/var/lib/trizone/data:ro", "extra-b:/var/lib/trizone/nodes", *keys, *keys-copy]

  extra-c:
    <<: *extra
    scale: ${TRIZONE_EXTRA_C:-0}
    environment: {<<: *environment, AZ: az-c}
    networks: {az-c: {}, into-a: {}, into-b: {}}
    volumes: ["cluster:/var/lib/trizone/data:ro", "extra-c:/var/lib/trizone/nodes", *keys, *keys-copy]

  r1:
    <<: *router
    command: [python, -m, router, --config, data/cluster.yaml, --id, r1, --state, nodes]
    healthcheck: *router-health
    # The second port serves the console.
    ports:
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_R1_PORT:-8001}:8000
      - 127.0.0.1:${TRIZONE_R1_CONSOLE_PORT:-7211}:7201
    networks:
      az-a: {aliases: [r1.az-a]}
      into-b: {}
      # `trizone status` in one router also uses this network to reach the other router.
      into-c: {aliases: [r1.az-a]}

  r2:
    <<: *router
    command: [python, -m, router, --config, data/cluster.yaml, --id, r2, --state, nodes]
    healthcheck: *router-health
    ports:
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_R2_PORT:-8002}:8000
      - 127.0.0.1:${TRIZONE_R2_CONSOLE_PORT:-7212}:7201
    networks:
      az-b: {aliases: [r2.az-b]}
      into-a: {}
      into-c: {aliases: [r2.az-b]}

  d1:
    <<: *dax
    command: [python, -m, dax, --config, data/cluster.yaml, --id, d1, --state, nodes]
    ports: ["${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_D1_PORT:-8111}:8111"]
    networks:
      az-a: {aliases: [d1.az-a]}
      into-a: {aliases: [d1.az-a]}
      into-b: {}
      into-c: {}

  d2:
    <<: *dax
    command: [python, -m, dax, --config, data/cluster.yaml, --id, d2, --state, nodes]
    ports: ["${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_D2_PORT:-8112}:8111"]
    networks:
      az-b: {aliases: [d2.az-b]}
      into-b: {aliases: [d2.az-b]}
      into-a: {}
      into-c: {}

  d3:
    <<: *dax
    command: [python, -m, dax, --config, data/cluster.yaml, --id, d3, --state, nodes]
    ports: ["${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_D3_PORT:-8113}:8111"]
    networks:
      az-c: {aliases: [d3.az-c]}
      into-c: {aliases: [d3.az-c]}
      into-a: {}
      into-b: {}

  # The single address for clients. It forwards connections to any router that responds.
  balancer:
    <<: *beside
    image: ${TRIZONE_BALANCER_IMAGE:-haproxy:3.0-bookworm}
    entrypoint: [haproxy]
    command: ["-db", "-f", /etc/trizone/haproxy.cfg]
    user: "10001:10001"
    # With the image's default stop signal, HAProxy would wait for every client to disconnect.
    stop_signal: SIGTERM
    mem_limit: ${TRIZONE_BALANCER_MEMORY:-256m}
    cpus: ${TRIZONE_BALANCER_CPUS:-1.0}
    ulimits:
      nofile: ${TRIZONE_OPEN_FILES:-16384}
    # The image has no HTTP client.
    healthcheck:
      <<: *health
      interval: 5s
      test:
        - CMD
        - bash
        - -c
        - "exec 3<>/dev/tcp/127.0.0.1/8404 && printf 'GET /health HTTP/1.0\r\n\r\n' >&3 && grep -q ' 200 ' <&3"
    # The DynamoDB HTTP API, and gRPC for the SDK.
    ports:
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_BALANCER_PORT:-8000}:8000
      - ${TRIZONE_BIND:-127.0.0.1}:${TRIZONE_GRPC_PORT:-8100}:8100
    networks: {az-a: {}, az-b: {}}
    volumes: ["./haproxy.cfg:/etc/trizone/haproxy.cfg:ro"]

  prometheus:
    <<: *beside
    image: ${TRIZONE_PROMETHEUS_IMAGE:-prom/prometheus:v2.55.1}
    entrypoint: [prometheus]
    command:
      - --config.file=/etc/trizone/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=7d
      - --storage.tsdb.retention.size=2GB
    user: "65534:65534"
    mem_limit: ${TRIZONE_PROMETHEUS_MEMORY:-512m}
    cpus: ${TRIZONE_PROMETHEUS_CPUS:-1.0}
    healthcheck: {<<: *health, test: [CMD, promtool, query, instant, "http://127.0.0.1:9090", "1"]}
    ports: ["127.0.0.1:${TRIZONE_PROMETHEUS_PORT:-9090}:9090"]
    networks: {az-a: {}, az-b: {}, az-c: {}}
    volumes: ["./monitoring/prometheus.yml:/etc/trizone/prometheus.yml:ro", "prometheus:/prometheus"]

  # Anyone who can reach the port can view the dashboards. Log in as admin to make changes.
  grafana:
    <<: *beside
    image: ${TRIZONE_GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    user: "472:0"
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${TRIZONE_GRAFANA_PASSWORD:-admin}
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/trizone/dashboards/cluster.json
      # Disable usage reports, update checks and downloads, so that Grafana works offline.
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_NEWS_NEWS_FEED_ENABLED: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    mem_limit: ${TRIZONE_GRAFANA_MEMORY:-512m}
    cpus: ${TRIZONE_GRAFANA_CPUS:-1.0}
    healthcheck: {<<: *health, test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:3000/api/health"]}
    ports: ["127.0.0.1:${TRIZONE_GRAFANA_PORT:-3000}:3000"]
    # Grafana reaches Prometheus on this network.
    networks: {az-a: {}}
    volumes:
      - ./monitoring/grafana:/etc/grafana/provisioning:ro
      - ./monitoring/dashboards:/etc/trizone/dashboards:ro
      - grafana:/var/lib/grafana

# `az-x` carries the traffic within an AZ and its published ports. `into-x` carries traffic from other AZs into AZ x:
# the AZ's node has its alias there, and every process in another AZ is connected to it. To isolate an AZ, disconnect
# its members from all `into-*` networks. To cut one direction, disconnect one node from one of these networks.
# An extra node has the same name on all its networks, so other AZs reach it through any `into-*` network they share.
networks:
  az-a: {}
  az-b: {}
  az-c: {}
  into-a: {internal: true}
  into-b: {internal: true}
  into-c: {internal: true}

volumes:
  cluster: {}
  archive: {}
  buckets: {}
  keys: {}
  keys-copy: {}
  n1: {}
  n2: {}
  n3: {}
  extra-a: {}
  extra-b: {}
  extra-c: {}
  routers: {}
  prometheus: {}
  grafana: {}
