# A Trizone cluster: three storage nodes in three availability zones (AZs) and one router.
# `trizone up` reads this file; what is left out has the default shown in the comments.

cluster:
  name: trizone

# Every partition has three replicas, one in each AZ: at least three AZs are needed. `port` is the node's gRPC endpoint, for
# routers and other nodes; `metrics_port` serves Prometheus. `data` is relative to the --data folder (default nodes/<id>).
nodes:
  - {id: n1, az: az-a, host: 127.0.0.1, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, host: 127.0.0.1, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, host: 127.0.0.1, port: 7103, metrics_port: 7203}

# Routers answer DynamoDB clients: over HTTP, and over gRPC for the SDK (client/). A router reads from replicas in its own AZ
# first. `metrics_port` serves Prometheus (/metrics) and the console, a web page at /.
routers:
  - {id: r1, az: az-a, http_host: 127.0.0.1, http_port: 8000, grpc_port: 8100, metrics_port: 7211}

# How many Raft groups share the data. Fewer, fuller groups are faster on few cores. Fixed when the data folder is made.
partitions:
  count: 6
  replicas: 3
  # Which nodes lead partitions when all are well. Fixed, too. spread: each its part. one_az: those in the first router's AZ,
  # faster where nodes share cores. auto: one_az when all nodes are on a machine with fewer cores than nodes, else spread.
  leaders: auto

# sync: a write is acknowledged once it is on the disks of a majority.
# os:   once the operating systems have it (faster; a power cut in two AZs may lose acknowledged writes).
durability: sync

replication:
  heartbeat_ms: 100
  election_timeout_min_ms: 500 # more than three heartbeats
  election_timeout_max_ms: 1000 # a random time between the two starts an election
  # append_bytes_max: 262144        # bytes of log entries in one message
  # append_window_entries: 4096     # entries under way to one follower
  # log_entries_kept: 20000         # a follower further behind is sent a snapshot
  # log_bytes_kept: 16777216
  # snapshot_chunk_bytes: 262144
  # read_lease: auto                # strong reads by lease instead of a quorum round: where all nodes read one clock
  # pacing_us: 0                    # pause between frames of a busy node's streams, to bundle more; 0: none
  # replica_delay_ms: 0             # plain reads see a write only when it is so old, to test against stale replicas;
                                    # `trizone replica delay` changes it while the cluster runs

storage:
  # memtable_bytes: 67108864
  # block_cache_bytes: 134217728
  # wal_recycle_files: 1
  # on_damage: rebuild              # a damaged store is set aside and rebuilt from its peers; stop: the node ends instead

timeouts:
  operation_ms: 3000 # longer than an election, so that clients wait for the new leader instead of failing
  # connect_ms: 1000
  # drain_ms: 5000                  # a stopping process transfers leaderships and ends within this time
  # table_activation_ms: 2000       # how long CreateTable waits for every router and node before it goes ACTIVE
  # index_wait_ms: 0                # how long the answer to a write waits for its entries in global indexes; then it comes
                                    # all the same. 0: not at all. `trizone index wait` changes it while the cluster runs

limits:
  # request_body_bytes_max: 16777216
  # operations_in_flight_max: 8192  # for each router-node stream
  # proposals_in_flight_max: 4096   # for each partition
  # connections_max: 4096           # for each router
  # tables_max: 2500                # for each region
  # node_memory_bytes: 0            # what one node may use; 0: what the machine, its control group or ulimit allow
  # router_memory_bytes: 0          # the same for a router

background:
  # ttl_sweep_interval_ms: 60000    # how often expired items are looked for (at least 100); until then they are visible

streams:
  # retention_ms: 86400000          # how long records can be read; `trizone stream retention` changes it while the cluster runs
  # delay_ms: 0                     # readers see a record only when it is so old; `trizone stream delay`
  # shard_ms: 14400000              # a shard is closed after so long, and a child goes on
  # node_bytes_max: 8589934592      # records on one node, before compression
  # when_full: throttle             # writes to tables with a stream are refused; trim: the oldest records go instead

# What the names in event source mappings mean (docs/guides/functions.md). `trizone trigger add` needs no entry here.
functions:
  # - {name: totals, target: "totals.py:handler", timeout_ms: 30000}
  # - {name: orders, target: app.orders.handler, python: .venv/bin/python, env: {STAGE: dev}}
  # - {name: audit, target: "http://127.0.0.1:9000"}

failure_destinations:
  # - {name: failed-orders, target: failed} # a folder or a URL

kinesis:
  # endpoint: http://127.0.0.1:4567 # where Kinesis streaming destinations are sent
  # access_key_id: local
  # secret_access_key: local
  # record_bytes_max: 1048576       # larger records are left out

archive:
  # url: backups                    # a folder or s3://bucket/prefix; without it, archive in the data folder
  # ship_interval_ms: 60000         # how often changes go there, for point-in-time recovery
  # check_interval_ms: 86400000     # how often damaged and lost objects are looked for
  # base_interval_ms: 86400000      # the least time between two whole copies of a table, for point-in-time recovery
  # latest_lag_ms: 0                # the latest restorable time lies so far behind now
  # copy_bytes_per_s: 8388608       # how fast a backup reads its table
  # incremental_export_ms_min: 900000

s3:
  # buckets_folder: buckets         # the S3Bucket of an export or import is a folder in it; without it, buckets in the data folder
  # endpoint: http://127.0.0.1:9000 # or a bucket of this S3-compatible server
  # region: us-east-1
  # access_key_id: local
  # secret_access_key: local
  # credential_chain: false         # true: credentials from the environment, ~/.aws or a role, instead of these keys
  # import_encoding: cp1252         # the encoding of imported files that are not Unicode; without it, they are errors

# Regions that are other clusters, for global tables (docs/guides/regions.md). `trizone up --regions` needs no entry here.
regions:
  # own: us-east-1
  # token: ""                       # the same secret in all regions, as of `openssl rand -hex 32`
  # others: [{name: us-west-1, routers: ["west.example:8100"], endpoint: "http://west.example:8000"}]
  # clock_ahead_max_ms: 900000      # writes of another region wait while their time is further ahead
  # horizon_interval_ms: 3600000    # how often replicas agree on which versions to forget
  # leave_wait_ms: 30000            # a removed replica that is out of reach for this long is given up
  # source_protection_ms: 0         # a table cannot be deleted for so long after a replica was made from it

fault_injection:
  enabled: false # true lets `trizone fault` and chaos runs break nodes (docs/guides/breaking.md); never where data matters

logging:
  level: info # debug, info, warning, error
