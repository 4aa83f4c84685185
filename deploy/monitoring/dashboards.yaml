# What Grafana shows. `python -m scripts.generate_dashboards` makes dashboards/*.json of it. A query is found under its legend; `unit` is
# one of Grafana's. Every process has the labels `process` (n1, r1) and `az` from prometheus.yml.

# Marked in every panel. A query gives 1 while it is so: Grafana draws that as a span.
annotations:
  - name: Faults
    color: red
    query: max by (process, fault) (trizone_node_faults > bool 0) == 1
    title: "{{process}}: {{fault}}"
    text: an injected fault is in force
  - name: Down
    color: orange
    query: (up{job=~"nodes|routers"} == bool 0) == 1
    title: "{{process}} does not answer"
    text: killed, stopped, paused or cut off
  - name: Elections
    color: blue
    query: max by (process) ((trizone_node_is_leader == 1) unless (trizone_node_is_leader offset 5s == 1))
    title: "{{process}} leads more partitions"
    text: elected, or a leadership was handed over

dashboards:
  cluster:
    title: cluster
    about: What clients see, and who is there.
    panels:
      - {title: Processes that answer, kind: stat, queries: {up: 'sum(up{job=~"nodes|routers"})'}}
      - title: Partitions without leader
        kind: stat
        bad_above: 1
        queries: {partitions: count(max by (partition) (trizone_node_is_leader) == 0) or vector(0)}
      - {title: Requests, kind: stat, unit: reqps, queries: {all: "sum(rate(trizone_router_requests_total[$__rate_interval]))"}}
      - title: Failed requests
        kind: stat
        unit: reqps
        queries: {failed: 'sum(rate(trizone_router_requests_total{error!=""}[$__rate_interval])) or vector(0)'}
      - title: Latency, p99
        kind: stat
        unit: s
        queries: {p99: "histogram_quantile(0.99, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))"}
      - {title: Faults in force, kind: stat, bad_above: 1, queries: {faults: sum(trizone_node_faults) or vector(0)}}
      - title: Requests by operation
        unit: reqps
        queries: {"{{operation}}": "sum by (operation) (rate(trizone_router_requests_total[$__rate_interval]))"}
      - title: Errors by code
        about: ConditionalCheckFailedException is an answer; InternalServerError means that the outcome is unknown.
        unit: reqps
        queries: {"{{error}}": 'sum by (error) (rate(trizone_router_requests_total{error!=""}[$__rate_interval]))'}
      - title: Latency
        unit: s
        queries:
          p50: histogram_quantile(0.5, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
          p99: histogram_quantile(0.99, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
          p99.9: histogram_quantile(0.999, sum by (le) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
      - title: Who answers
        about: 1 while Prometheus reaches the process.
        queries: {"{{process}} ({{az}})": 'up{job=~"nodes|routers"}'}
      - {title: Leaders by node, queries: {"{{process}}": sum by (process) (trizone_node_is_leader)}}
      - title: CPU
        about: Cores in use.
        queries: {"{{process}}": "rate(process_cpu_seconds_total[$__rate_interval])"}
      - {title: Memory, unit: bytes, queries: {"{{process}}": process_resident_memory_bytes}}
      - {title: Open files and connections, queries: {"{{process}}": process_open_fds}}

  partitions:
    title: partitions
    about: Every partition is a Raft group; 0 is the catalog.
    panels:
      - {title: Leaders, kind: table, queries: {leader: "max by (partition, process, az) (trizone_node_is_leader) == 1"}}
      - title: Log entries proposed
        unit: ops
        queries: {"{{partition}}": "sum by (partition) (rate(trizone_node_proposals[$__rate_interval]))"}
      - title: Operations that wait for a commit or a turn
        queries: {"{{partition}} on {{process}}": trizone_node_queue_depth > 0 or trizone_node_queue_depth * trizone_node_is_leader}
      - title: Lag of followers
        about: Entries that the leader has and the follower has not acknowledged.
        queries: {"{{partition}}: {{follower}}": "max by (partition, follower) (trizone_node_follower_lag_entries)"}
      - title: Committed and not yet applied
        queries: {"{{partition}} on {{process}}": trizone_node_apply_lag_entries}
      - title: Replicas that are rebuilt from their peers
        about: They do not count yet; one more failure stops their partition.
        bad_above: 1
        queries: {"{{process}}": sum by (process) (trizone_node_rebuilding)}
      - title: Changes that global indexes do not show yet
        queries: {"{{partition}}": sum by (partition) (trizone_index_backlog_records)}
      - title: Age of the oldest of them
        unit: s
        queries: {"{{partition}}": max by (partition) (trizone_index_lag_seconds)}
      - title: Expired items deleted
        unit: ops
        queries: {"{{process}}": "rate(trizone_ttl_deleted_total[$__rate_interval])"}
      - title: Transactions over partitions
        about: By partition. Recovered are those that a leader ended because no router did.
        unit: ops
        queries:
          committed: sum(rate(trizone_node_transactions_committed_total[$__rate_interval]))
          cancelled: sum(rate(trizone_node_transactions_cancelled_total[$__rate_interval]))
          recovered: sum(rate(trizone_node_transactions_recovered_total[$__rate_interval]))
      - title: How long the oldest open transaction has locked its items
        unit: ms
        queries: {"{{process}}": trizone_node_transaction_oldest_open_ms}
      - title: Items met that a transaction had locked
        unit: ops
        queries: {"{{process}}": "rate(trizone_node_transaction_conflicts_total[$__rate_interval])"}

  raft:
    title: Raft
    about: Elections, the log and its way to the disks of a majority.
    panels:
      - {title: Term, queries: {"{{partition}}": max by (partition) (trizone_node_term)}}
      - title: Changes of leader
        about: As each node sees them, in the last minute.
        queries: {"{{process}}": "sum by (process) (increase(trizone_node_leader_changes_total[1m]))"}
      - title: Nodes connected to each other
        queries: {"{{process}}": trizone_node_peers}
      - {title: Logged and not committed, queries: {"{{partition}} on {{process}}": trizone_node_commit_lag_entries}}
      - title: Sync of the log
        unit: s
        queries:
          p50 {{process}}: histogram_quantile(0.5, sum by (le, process) (rate(trizone_node_sync_seconds_bucket[$__rate_interval])))
          p99 {{process}}: histogram_quantile(0.99, sum by (le, process) (rate(trizone_node_sync_seconds_bucket[$__rate_interval])))
      - {title: Messages that wait for a sync, queries: {"{{process}}": trizone_node_held_messages}}
      - {title: Entries kept in the log, queries: {"{{partition}} on {{process}}": trizone_node_log_entries}}
      - title: Frames between nodes
        unit: ops
        queries:
          "{{process}} {{direction}}": 'sum by (process, direction) (rate(trizone_node_frames_total{stream="peer"}[$__rate_interval]))'
      - title: Event loop
        about: Share of a core that turns take.
        unit: percentunit
        queries: {"{{process}}": "rate(trizone_node_turn_seconds_total[$__rate_interval])"}

  rocksdb:
    title: RocksDB
    about: The store of each node. `log` holds Raft's entries, `data` the items.
    panels:
      - {title: Memtables, unit: bytes, queries: {"{{process}}": sum by (process) (trizone_rocksdb_memtable_bytes)}}
      - {title: Write-ahead log, unit: bytes, queries: {"{{process}}": trizone_rocksdb_log_bytes}}
      - {title: Table files, unit: bytes, queries: {"{{process}} {{family}}": trizone_rocksdb_table_bytes}}
      - {title: Files by level, queries: {"L{{level}} {{process}}": "sum by (process, level) (trizone_rocksdb_files)"}}
      - title: To be compacted
        about: When it grows without end, the disk is too slow for the load.
        unit: bytes
        queries: {"{{process}}": sum by (process) (trizone_rocksdb_pending_compaction_bytes)}
      - title: Flushes and compactions under way
        queries:
          flushes {{process}}: trizone_rocksdb_flushes_running
          compactions {{process}}: trizone_rocksdb_compactions_running
      - title: Writes slowed down or stopped
        about: Times in the last minute; RocksDB protects itself from more than it can flush and compact.
        queries: {"{{process}} {{kind}}": "sum by (process, kind) (increase(trizone_rocksdb_write_stalls_total[1m]))"}
      - title: Block cache
        unit: bytes
        queries:
          "{{process}}": trizone_rocksdb_block_cache_bytes
          limit: max(trizone_rocksdb_block_cache_limit_bytes)
      - {title: Keys, queries: {"{{process}} {{family}}": trizone_rocksdb_keys}}
      - title: Trouble
        bad_above: 1
        queries:
          errors {{process}}: trizone_rocksdb_background_errors
          stopped {{process}}: trizone_rocksdb_writes_stopped
          damaged {{process}}: trizone_node_store_damaged

  routers:
    title: routers
    about: The front door. A router keeps nothing but a copy of the catalog.
    panels:
      - title: Requests
        unit: reqps
        queries: {"{{process}}": "sum by (process) (rate(trizone_router_requests_total[$__rate_interval]))"}
      - title: Latency by operation, p99
        unit: s
        queries:
          "{{operation}}": histogram_quantile(0.99, sum by (le, operation) (rate(trizone_router_request_seconds_bucket[$__rate_interval])))
      - {title: Requests under way, queries: {"{{process}}": trizone_router_in_flight}}
      - {title: Connections of clients, queries: {"{{process}}": trizone_router_connections}}
      - title: Operations that wait for a leader
        about: They grow during an election and go down after it.
        queries: {"{{process}}": trizone_router_parked_operations}
      - {title: Streams to nodes, queries: {"{{process}} to {{node}}": trizone_router_stream_connected}}
      - title: Sent again
        unit: ops
        queries:
          retries {{process}}: rate(trizone_router_retries_total[$__rate_interval])
          writes in doubt {{process}}: rate(trizone_router_write_repeats_total[$__rate_interval])
      - title: Refused before any operation
        unit: reqps
        queries: {"{{status}}": "sum by (status) (rate(trizone_router_http_refusals_total[$__rate_interval]))"}
      - title: Operations in a frame
        about: Many together cost less; a lone client has 1.
        queries:
          "{{process}} to {{node}}": >-
            rate(trizone_router_frame_operations_sum[$__rate_interval])
            / (rate(trizone_router_frame_operations_count[$__rate_interval]) > 0)
      - {title: Version of the catalog, queries: {"{{process}}": trizone_router_catalog_version}}
      - {title: Given to nodes and not answered, queries: {"{{process}} to {{node}}": trizone_router_outstanding_operations}}
