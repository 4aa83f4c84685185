# Source of the Grafana dashboards. `python -m scripts.generate_dashboards` generates dashboards/*.json from it. The key
# of each query is its legend, and `unit` is a Grafana unit. prometheus.yml gives every process the labels `process`
# (n1, r1) and `az`.

# Annotations appear in every panel. Each query returns 1 while its condition holds, which Grafana draws as a span.
annotations:
  - name: Faults
    color: red
    query: max by (process, fault) (trizone_node_faults > bool 0) == 1
    title: "{{process}}: {{fault}}"
    text: an injected fault is active
  - name: Down
    color: orange
    query: (up{job=~"nodes|routers"} == bool 0) == 1
    title: "{{process}} is unreachable"
    text: killed, stopped, paused or disconnected
  - name: Elections
    color: blue
    query: max by (process) ((trizone_node_is_leader == 1) unless (trizone_node_is_leader offset 5s == 1))
    title: "{{process}} leads more partitions"
    text: won an election or received a leadership transfer

dashboards:
  cluster:
    title: cluster
    about: Client requests and process health.
    panels:
      - {title: Reachable processes, kind: stat, queries: {up: 'sum(up{job=~"nodes|routers"})'}}
      - title: Partitions without a leader
        kind: stat
        bad_above: 1
        queries: {partitions: count(max by (partition) (trizone_node_is_leader) == 0) or vector(0)}
      - {title: Requests, kind: stat, unit: reqps, queries: {all: "sum(rate(trizone_router_requests_total[$__rate_interval]))"}}
      - title: Failed requests
        kind: stat
        unit: reqps
        about: Throttled requests are not included.
        queries:
          failed: >-
            sum(rate(trizone_router_requests_total{error!~"|ProvisionedThroughputExceededException|RequestLimitExceeded|ThrottlingException"}[$__rate_interval]))
            or vector(0)
      - title: Latency, p99
        kind: stat
        unit: s
        queries: {p99: "histogram_quantile(0.99, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))"}
      - {title: Active faults, kind: stat, bad_above: 1, queries: {faults: sum(trizone_node_faults) or vector(0)}}
      - title: Requests by operation
        unit: reqps
        queries: {"{{operation}}": "sum by (operation) (rate(trizone_router_requests_total[$__rate_interval]))"}
      - title: Errors by code
        about: ConditionalCheckFailedException is a normal response. InternalServerError means that the outcome is unknown.
        unit: reqps
        queries: {"{{error}}": 'sum by (error) (rate(trizone_router_requests_total{error!=""}[$__rate_interval]))'}
      - title: Latency
        unit: s
        queries:
          p50: histogram_quantile(0.5, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
          p99: histogram_quantile(0.99, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
          p99.9: histogram_quantile(0.999, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
      - title: Reachability by process
        about: 1 while Prometheus can scrape the process.
        queries: {"{{process}} ({{az}})": 'up{job=~"nodes|routers"}'}
      - {title: Leaders by node, queries: {"{{process}}": sum by (process) (trizone_node_is_leader)}}
      - title: CPU
        about: Cores in use.
        queries: {"{{process}}": "rate(process_cpu_seconds_total[$__rate_interval])"}
      - {title: Memory, unit: bytes, queries: {"{{process}}": process_resident_memory_bytes}}
      - {title: Open files and connections, queries: {"{{process}}": process_open_fds}}
      - title: Nodes by state
        about: A node is active, joining, draining, drained, leaving or lost. The catalog's leader reports this.
        queries: {"{{state}}": "count by (state) (max by (node, state) (trizone_cluster_node_state))"}
      - {title: Moves in progress, queries: {partitions: max(trizone_cluster_moves)}}
      - title: Data copied to each node
        about: Snapshots for replicas that are being moved or rebuilt, or that are too far behind to use the log.
        unit: Bps
        queries: {"{{process}}": "rate(trizone_node_snapshot_received_bytes_total[$__rate_interval])"}

  partitions:
    title: partitions
    about: Each partition is a Raft group. Partition 0 is the catalog.
    panels:
      - {title: Leaders, kind: table, queries: {leader: "max by (partition, process, az) (trizone_node_is_leader) == 1"}}
      - title: Data partitions and planned splits
        about: The catalog's leader reports this. A planned split waits for moves and for open transactions.
        queries: {partitions: max(trizone_cluster_partitions), planned splits: max(trizone_cluster_splits_planned)}
      - title: Pause at a split
        about: How long the range of a new partition could not be served.
        unit: s
        queries: {p99: "histogram_quantile(0.99, sum by (le) (rate(trizone_node_split_pause_seconds_bucket[$__rate_interval])))"}
      - title: Log entries proposed
        unit: ops
        queries: {"{{partition}}": "sum by (partition) (rate(trizone_node_proposals[$__rate_interval]))"}
      - title: Operations queued or awaiting commit
        queries: {"{{partition}} on {{process}}": trizone_node_queue_depth > 0 or trizone_node_queue_depth * trizone_node_is_leader}
      - title: Follower lag
        about: Entries in the leader's log that the follower has not acknowledged.
        queries: {"{{partition}}: {{follower}}": "max by (partition, follower) (trizone_node_follower_lag_entries)"}
      - title: Entries committed but not yet applied
        queries: {"{{partition}} on {{process}}": trizone_node_apply_lag_entries}
      - title: Replicas being rebuilt
        about: These replicas do not count towards a majority yet, so one more failure makes their partition unavailable.
        bad_above: 1
        queries:
          "{{process}}": sum by (process) (trizone_node_rebuilding)
          "{{process}} had diverged": sum by (process) (trizone_node_diverged)
      - title: Global index backlog
        queries: {"{{partition}}": sum by (partition) (trizone_index_backlog_records)}
      - title: Age of the oldest change in the index backlog
        unit: s
        queries: {"{{partition}}": max by (partition) (trizone_index_lag_seconds)}
      - title: Expired items deleted
        unit: ops
        queries: {"{{process}}": "rate(trizone_ttl_deleted_total[$__rate_interval])"}
      - title: Cross-partition transactions
        about: Counted once per partition. A recovered transaction was completed by a leader because no router completed it.
        unit: ops
        queries:
          committed: sum(rate(trizone_node_transactions_committed_total[$__rate_interval]))
          cancelled: sum(rate(trizone_node_transactions_cancelled_total[$__rate_interval]))
          recovered: sum(rate(trizone_node_transactions_recovered_total[$__rate_interval]))
      - title: Lock age of the oldest open transaction
        unit: ms
        queries: {"{{process}}": trizone_node_transaction_oldest_open_ms}
      - title: Conflicts with transaction locks
        unit: ops
        queries: {"{{process}}": "rate(trizone_node_transaction_conflicts_total[$__rate_interval])"}

  raft:
    title: Raft
    about: Elections, log replication and disk syncs.
    panels:
      - {title: Term, queries: {"{{partition}}": max by (partition) (trizone_node_term)}}
      - title: Leader changes
        about: Leader changes observed by each node in the last minute.
        queries: {"{{process}}": "sum by (process) (increase(trizone_node_leader_changes_total[1m]))"}
      - title: Connected peers
        queries: {"{{process}}": trizone_node_peers}
      - {title: Uncommitted log entries, queries: {"{{partition}} on {{process}}": trizone_node_commit_lag_entries}}
      - title: Log sync latency
        unit: s
        queries:
          p50 {{process}}: histogram_quantile(0.5, sum by (le, process) (rate(trizone_node_sync_seconds_bucket[$__rate_interval])))
          p99 {{process}}: histogram_quantile(0.99, sum by (le, process) (rate(trizone_node_sync_seconds_bucket[$__rate_interval])))
      - {title: Messages waiting for a sync, queries: {"{{process}}": trizone_node_held_messages}}
      - {title: Retained log entries, queries: {"{{partition}} on {{process}}": trizone_node_log_entries}}
      - title: Frames between nodes
        unit: ops
        queries:
          "{{process}} {{direction}}": 'sum by (process, direction) (rate(trizone_node_frames_total{stream="peer"}[$__rate_interval]))'
      - title: Event loop
        about: Fraction of one core spent in event loop iterations.
        unit: percentunit
        queries: {"{{process}}": "rate(trizone_node_turn_seconds_total[$__rate_interval])"}

  rocksdb:
    title: RocksDB
    about: The store of each node. `log` holds the Raft entries and `data` holds the items.
    panels:
      - {title: Memtables, unit: bytes, queries: {"{{process}}": sum by (process) (trizone_rocksdb_memtable_bytes)}}
      - {title: Write-ahead log, unit: bytes, queries: {"{{process}}": trizone_rocksdb_log_bytes}}
      - {title: Table files, unit: bytes, queries: {"{{process}} {{family}}": trizone_rocksdb_table_bytes}}
      - {title: Files by level, queries: {"L{{level}} {{process}}": "sum by (process, level) (trizone_rocksdb_files)"}}
      - title: Pending compaction
        about: If this keeps growing, the disk is too slow for the workload.
        unit: bytes
        queries: {"{{process}}": sum by (process) (trizone_rocksdb_pending_compaction_bytes)}
      - title: Running flushes and compactions
        queries:
          flushes {{process}}: trizone_rocksdb_flushes_running
          compactions {{process}}: trizone_rocksdb_compactions_running
      - title: Write stalls
        about: Stalls in the last minute. RocksDB slows or stops writes when flushes and compactions cannot keep up.
        queries: {"{{process}} {{kind}}": "sum by (process, kind) (increase(trizone_rocksdb_write_stalls_total[1m]))"}
      - title: Block cache
        unit: bytes
        queries:
          "{{process}}": trizone_rocksdb_block_cache_bytes
          limit: max(trizone_rocksdb_block_cache_limit_bytes)
      - {title: Keys, queries: {"{{process}} {{family}}": trizone_rocksdb_keys}}
      - title: Storage errors
        bad_above: 1
        queries:
          errors {{process}}: trizone_rocksdb_background_errors
          stopped {{process}}: trizone_rocksdb_writes_stopped
          damaged {{process}}: trizone_node_store_damaged

  routers:
    title: routers
    about: Routers handle client requests. Their only state is a copy of the catalog.
    panels:
      - title: Requests
        unit: reqps
        queries: {"{{process}}": "sum by (process) (rate(trizone_router_requests_total[$__rate_interval]))"}
      - title: Latency by operation, p99
        unit: s
        queries:
          "{{operation}}": histogram_quantile(0.99, sum by (le, operation) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
      - {title: Requests in flight, queries: {"{{process}}": trizone_router_in_flight}}
      - {title: Client connections, queries: {"{{process}}": trizone_router_connections}}
      - title: Operations waiting for a leader
        about: The number rises during an election and falls afterwards.
        queries: {"{{process}}": trizone_router_parked_operations}
      - {title: Streams to nodes, queries: {"{{process}} to {{node}}": trizone_router_stream_connected}}
      - title: Retries
        unit: ops
        queries:
          retries {{process}}: rate(trizone_router_retries_total[$__rate_interval])
          writes in doubt {{process}}: rate(trizone_router_write_repeats_total[$__rate_interval])
      - title: Requests rejected by the HTTP layer
        unit: reqps
        queries: {"{{status}}": "sum by (status) (rate(trizone_router_http_refusals_total[$__rate_interval]))"}
      - title: Operations per frame
        about: Larger batches cost less per operation. With a single client the value is 1.
        queries:
          "{{process}} to {{node}}": >-
            rate(trizone_router_frame_operations_sum[$__rate_interval])
            / (rate(trizone_router_frame_operations_count[$__rate_interval]) > 0)
      - {title: Catalog version, queries: {"{{process}}": trizone_router_catalog_version}}
      - {title: Operations in flight to nodes, queries: {"{{process}} to {{node}}": trizone_router_outstanding_operations}}

  capacity:
    title: capacity
    about: Consumption and throttling by table and global index. To find hot keys, run `trizone keys TABLE`.
    panels:
      - title: Read capacity
        about: Capacity units per second. An on-demand table has a capacity only if it has a maximum throughput.
        queries:
          "{{table}} {{index}} consumed": sum by (region, table, index) (rate(trizone_table_consumed_units_total{kind="read"}[$__rate_interval]))
          "{{table}} {{index}} capacity": max by (region, table, index) (trizone_table_capacity_units{kind="read"})
      - title: Write capacity
        about: Capacity units per second. An on-demand table has a capacity only if it has a maximum throughput.
        queries:
          "{{table}} {{index}} consumed": sum by (region, table, index) (rate(trizone_table_consumed_units_total{kind="write"}[$__rate_interval]))
          "{{table}} {{index}} capacity": max by (region, table, index) (trizone_table_capacity_units{kind="write"})
      - title: Throttled events
        about: KeyRangeThroughput points to a hot key. The other limits point to the capacity of the table or index.
        unit: ops
        queries:
          "{{table}} {{index}} {{kind}} {{limit}}": >-
            sum by (region, table, index, kind, limit) (rate(trizone_table_throttled_events_total[$__rate_interval]))

  dax:
    title: DAX
    about: The cache nodes of the Compose profile `dax`. Each has an item cache and a query cache.
    panels:
      - {title: Nodes caching, kind: stat, queries: {nodes: sum(trizone_dax_is_caching)}}
      - {title: Client connections, kind: stat, queries: {all: sum(trizone_dax_connections)}}
      - title: Requests
        unit: reqps
        queries: {"{{process}}": "sum by (process) (rate(trizone_dax_requests_total[$__rate_interval]))"}
      - title: Hit rate
        unit: percentunit
        queries:
          "{{cache}}": >-
            sum by (cache) (rate(trizone_dax_cache_hits_total[$__rate_interval]))
            / (sum by (cache) (rate(trizone_dax_cache_hits_total[$__rate_interval])
            + rate(trizone_dax_cache_misses_total[$__rate_interval])) > 0)
      - title: Latency by method, p99
        unit: s
        queries:
          "{{method}}": histogram_quantile(0.99, sum by (le, method) (rate(trizone_dax_request_seconds_bucket[$__rate_interval])))
      - title: Cache size
        unit: bytes
        queries:
          "{{process}} {{cache}}": trizone_dax_cache_used_bytes
          "{{cache}} limit": max by (cache) (trizone_dax_cache_limit_bytes)
      - title: Evictions
        about: Entries removed before their TTL ended, because the cache was full.
        unit: ops
        queries: {"{{process}} {{cache}}": "rate(trizone_dax_cache_evictions_total[$__rate_interval])"}
      - {title: Leader, queries: {"{{process}}": trizone_dax_is_leader}}
