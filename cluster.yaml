# A Trizone cluster: three storage nodes in three availability zones (AZs) and one router.
# `trizone up` reads this file. Omitted settings use the defaults shown in the comments.

cluster:
  name: trizone

# The AWS account in all ARNs. Set it to your own to use production policies and ARNs unchanged. It cannot be changed
# after the data directory has been created.
# account_id: "000000000000"

# Each partition has three replicas in different AZs, so at least three AZs are required. `port` is the gRPC port for
# routers and other nodes. `metrics_port` serves Prometheus metrics. `data` is relative to --data (default nodes/<id>).
nodes:
  - {id: n1, az: az-a, host: 127.0.0.1, port: 7101, metrics_port: 7201}
  - {id: n2, az: az-b, host: 127.0.0.1, port: 7102, metrics_port: 7202}
  - {id: n3, az: az-c, host: 127.0.0.1, port: 7103, metrics_port: 7203}

# Routers serve DynamoDB clients over HTTP and the SDK (client/) over gRPC. A router without `az` is regional, like
# DynamoDB's endpoint: no AZ fault cuts it off. A router with `az` fails with that AZ, and prefers its replicas for
# reads. `metrics_port` serves Prometheus metrics at /metrics and the web console at /.
routers:
  - {id: r1, http_host: 127.0.0.1, http_port: 8000, grpc_port: 8100, metrics_port: 7211}

# `count` is the initial number of partitions (Raft groups). With few cores, fewer partitions are faster. `count` and
# `leaders` cannot be changed after the data directory has been created.
partitions:
  count: 6
  # count_max: 64                   # splits stop at this number of partitions
  replicas: 3
  # Placement of leaders in a healthy cluster. `spread` distributes them over all nodes. `one_az` places them in the
  # AZ that the first router reads from, which is faster when nodes share cores. `auto` selects `one_az` if all nodes
  # run on one machine with fewer cores than nodes, and `spread` otherwise.
  leaders: auto

# When a partition splits by itself (docs/operations/automatic_splits.md). Partitions never merge.
splits:
  # automatic: true                 # false: only `trizone partition split` splits partitions
  # size_bytes: 10737418240         # estimated size of a partition's items and index entries
  # cpu_percent: 30                 # share of a core that its leader uses, if a node on another host has room
  # key_range_percent: 80           # share of a key range's limit that a table uses, if its throttling is on
  # sustained_ms: 120000            # time for which one of these two shares must be exceeded
  # rest_ms: 600000                 # time after a split during which neither half splits automatically

# sync: a write is acknowledged once a majority of replicas have it on disk.
# os:   a write is acknowledged once they have passed it to the operating system. This is faster, but a power failure in
#       two AZs can lose acknowledged writes.
durability: sync

replication:
  heartbeat_ms: 100
  election_timeout_min_ms: 500 # must be longer than three heartbeats
  election_timeout_max_ms: 1000 # the election timeout is a random time between min and max
  # append_bytes_max: 262144        # maximum size of the log entries in one message
  # append_window_entries: 4096     # maximum number of entries in flight to one follower
  # log_entries_kept: 20000         # a follower that is further behind receives a snapshot
  # log_bytes_kept: 16777216
  # snapshot_chunk_bytes: 262144
  # read_lease: auto                # strong reads use a lease, not a quorum round; auto: if all nodes share a clock
  # pacing_us: 0                    # pause between a busy node's frames, for larger batches; 0 disables it
  # replica_delay_ms: 0             # delay before eventually consistent reads see a write, to test stale reads;
                                    # `trizone replica delay` overrides it at run time

storage:
  # memtable_bytes: 67108864
  # block_cache_bytes: 134217728
  # wal_recycle_files: 1
  # on_damage: rebuild              # move a damaged store aside and rebuild it from other nodes; stop: exit instead

timeouts:
  operation_ms: 3000 # longer than an election, so that clients wait for the new leader instead of failing
  # connect_ms: 1000
  # drain_ms: 5000                  # time that a stopping process has to transfer leadership and exit
  # table_activation_ms: 2000       # time that CreateTable waits for every router and node before the table is ACTIVE
  # index_wait_ms: 0                # maximum time that a write's response waits for global indexes; 0 disables waiting;
                                    # `trizone index wait` overrides it at run time

limits:
  # request_body_bytes_max: 16777216
  # operations_in_flight_max: 8192  # per stream between a router and a node
  # proposals_in_flight_max: 4096   # per partition
  # connections_max: 4096           # per router
  # tables_max: 2500                # per region
  # node_memory_bytes: 0            # per node; 0 uses the limit of the machine, the control group or ulimit
  # router_memory_bytes: 0          # per router; 0 has the same meaning

background:
  # ttl_sweep_interval_ms: 60000    # scan interval for expired items (at least 100); they are visible until deleted

membership:
  # replace_after_ms: 300000        # silence after which a node's replicas are rebuilt on other nodes
  # copy_bytes_per_s: 4194304       # speed limit for copying one replica to another node
  # rebuild_bytes_per_s: 16777216   # the same while one of the partition's replicas is down

streams:
  # retention_ms: 86400000          # retention of records; `trizone stream retention` overrides it at run time
  # delay_ms: 0                     # delay before readers see a record; `trizone stream delay` overrides it
  # shard_ms: 14400000              # time after which a shard is closed and a child shard takes over
  # node_bytes_max: 8589934592      # maximum uncompressed size of the records on one node
  # when_full: throttle             # reject writes to tables with a stream; trim: delete the oldest records instead

vectors:
  # search_bytes_max: 536870912     # a search that must examine more index entries than this is refused
  # creating_ms: 2000               # minimum time before an added vector index starts to backfill
  # backfilling_ms: 6000            # minimum time for which it then reports Backfilling

# Functions that event source mappings refer to by name (docs/aws/functions.md). `trizone trigger add` does not need
# an entry here.
functions:
  # - {name: totals, target: "totals.py:handler", timeout_ms: 30000}
  # - {name: orders, target: app.orders.handler, python: .venv/bin/python, env: {STAGE: dev}}
  # - {name: audit, target: "http://127.0.0.1:9000"}

failure_destinations:
  # - {name: failed-orders, target: failed} # a directory or a URL

kinesis:
  # endpoint: http://127.0.0.1:4567 # server that receives the records of Kinesis streaming destinations
  # access_key_id: local
  # secret_access_key: local

archive:
  # url: backups                    # a directory or s3://bucket/prefix (default: archive in the data directory)
  # ship_interval_ms: 60000         # interval at which changes are archived for point-in-time recovery
  # check_interval_ms: 86400000     # interval between checks for damaged and missing objects
  # base_interval_ms: 86400000      # minimum time between two full copies of a table for point-in-time recovery
  # latest_lag_ms: 0                # lag of the latest restorable time behind the current time
  # copy_bytes_per_s: 8388608       # rate at which a backup reads its table
  # incremental_export_ms_min: 900000

s3:
  # buckets_folder: buckets         # each S3Bucket of an export or import is a subdirectory of this directory
                                    # (default: buckets in the data directory)
  # endpoint: http://127.0.0.1:9000 # use the buckets of this S3-compatible server instead
  # region: us-east-1
  # access_key_id: local
  # secret_access_key: local
  # credential_chain: false         # true: use credentials from the environment, ~/.aws or a role instead of these keys
  # import_encoding: cp1252         # encoding of imported non-Unicode files; if unset, non-ASCII records in them fail

# Regions that run as separate clusters, for global tables (docs/operations/regions.md). `trizone up --regions` does not
# need an entry here.
regions:
  # own: us-east-1
  # token: ""                       # secret shared by all regions; generate one with `openssl rand -hex 32`
  # others: [{name: us-west-1, routers: ["west.example:8100"], endpoint: "http://west.example:8000"}]
  # clock_ahead_max_ms: 900000      # a write from another region waits while its timestamp is further ahead than this
  # horizon_interval_ms: 3600000    # interval at which replicas agree on which versions to discard
  # leave_wait_ms: 30000            # a removed replica is abandoned after being unreachable for this long
  # source_protection_ms: 0         # a table cannot be deleted for this long after a replica was created from it

# Encryption at rest and access control. `trizone up --secure` turns all of it on (docs/operations/access.md).
# Encrypted tables and their backups cannot be read without the root key, so keep a copy of it.
security:
  # encryption: requested           # requested: tables with an SSESpecification; all: every table (cannot be undone)
  # root_key_file: ~/.config/trizone/root.key # outside the data directory; created when it is first needed
  # access_file: access.yaml        # users, roles, keys and policies; if set, signatures and policies are checked
  # certificates: certificates      # directory written by `trizone certs`; if set, every port uses TLS
  # allowed_origins: [https://app.example.com] # web pages that may send requests, besides those on localhost

# Listeners for private networks, each with its own client certificates and policy (docs/operations/private_links.md).
private_links:
  # - {name: office, host: 10.0.0.1, http_port: 8443, client_ca_file: office-ca.pem, policy_file: office.json}

# The KMS keys of tables are in the built-in KMS, which clients reach at the DynamoDB endpoint.
kms:
  # endpoint: http://127.0.0.1:4566 # use the keys of this KMS server instead
  # access_key_id: local
  # secret_access_key: local
  # credential_chain: false         # true: use credentials from the environment, ~/.aws or a role instead of these keys
  # check_interval_ms: 300000       # interval between checks that the tables' keys are still usable
  # archive_after_ms: 604800000     # a table is archived after its key has been unusable for this long
  # day_ms: 86400000                # length of a day in the built-in KMS's deletion windows and rotation periods

# A cache for AWS's DAX clients (docs/aws/dax.md). This section, even if empty, starts it, as does `trizone up --dax`.
# dax:
#   nodes:                          # by default, d1 to d3 with one in each AZ
#     - {id: d1, az: az-a, host: 127.0.0.1, port: 8111, peer_port: 7301, metrics_port: 7401}
#   name: trizone                   # the cluster's name in the DAX API
#   item_ttl_ms: 300000             # 0: items never expire
#   query_ttl_ms: 300000            # 0: results of Query and Scan are not cached
#   item_cache_bytes: 603979776     # per cache node
#   query_cache_bytes: 67108864
#   attribute_lists_max: 100000     # distinct sets of top-level attribute names
#   role: ""                        # role whose permissions apply to tables; if empty, those of the caller

# Throttling, the history of consumed capacity, and auto scaling (docs/aws/capacity.md).
capacity:
  # throttling: false               # true: enforce all limits without `trizone throttle on`
  # burst_s: 300                    # seconds of unused provisioned capacity that are saved for bursts
  # initial_s: 1                    # seconds of provisioned capacity that are available when throttling starts
  # key_range_read_units: 3000      # per second, for one key range and therefore for one key
  # key_range_write_units: 1000
  # on_demand_read_units: 12000     # per second, for a new on-demand table or global index
  # on_demand_write_units: 4000
  # peak_age_s: 1800                # time after a peak until an on-demand table can serve twice that peak
  # table_quota_units: 40000        # per second, the most that an on-demand table can read, and write
  # vector_search_bytes: 1073741824 # per second, for one HASH value of a vector index
  # vector_write_bytes: 10485760
  # save_interval_ms: 5000          # interval at which a busy router saves its counts
  # history_hours: 24               # time for which consumption and hot keys are kept
  # scaling_period_s: 60            # period over which auto scaling averages consumption
  # scale_out_periods: 2            # periods above the target after which capacity is raised
  # scale_in_periods: 15            # periods well below the target after which capacity is lowered

# Behavior of DynamoDB Local, for the single container (docs/operations/containers.md).
dynamodb_local:
  # shared_db: false                # true: all regions see the same tables, which are in us-east-1
  # reject_ping: false              # true: respond to GET / with status 400 instead of 200
  # accept_empty_parameters: false  # true: accept `Parameters: []` in ExecuteStatement, which DynamoDB rejects

# Allows `trizone fault` and chaos runs to inject faults into nodes (docs/chaos/breaking.md). Never enable it on a
# cluster that holds important data.
fault_injection:
  enabled: false
  # read_error_rate: 0              # share of item reads that are throttled until `trizone fault clear`, from 0 to 1
  # write_error_rate: 0             # the same for item writes

logging:
  level: info # debug, info, warning, error
