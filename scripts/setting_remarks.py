"""What each key of cluster.yaml does, in words, and examples of values that do not go together.

Read by tools.generate_settings. Law: every key that topology.settings knows has its words here, and no other.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Any

# By key as a problem names it: `section.key`; of a list `nodes.key`.
REMARKS: Mapping[str, str] = MappingProxyType(
    {
        "cluster.name": "what people call the cluster, in `trizone status` and the console",
        "nodes.id": "the node's name in commands, logs and metrics",
        "nodes.az": "its availability zone. At least three need nodes: each has one replica of every partition",
        "nodes.host": "where routers and other nodes reach it",
        "nodes.port": "its gRPC port, for routers, other nodes and `trizone`",
        "nodes.metrics_port": "its port for Prometheus",
        "nodes.listen_host": "where it listens if not at `host`: in a container `0.0.0.0`, for both families `::`",
        "nodes.data": "its data folder, relative to that of the cluster; empty: `nodes/ID`",
        "routers.id": "the router's name in commands, logs and metrics",
        "routers.az": "its availability zone; it reads from replicas there first",
        "routers.http_host": "where clients reach it",
        "routers.http_port": "DynamoDB's HTTP",
        "routers.grpc_port": "for the Python SDK. 0: `trizone up` and `init` choose one near `http_port`",
        "routers.metrics_port": "the console, and metrics for Prometheus",
        "routers.listen_host": "where it listens when that is not `http_host`",
        "partitions.count": "Raft groups that share the data; fewer, fuller ones are faster on few cores",
        "partitions.replicas": "of each partition, one in each of three AZs",
        "partitions.leaders": "which nodes lead when all are well. `spread`: each its part. `one_az`: those in the "
        "first router's AZ, faster where nodes share cores. `auto`: `one_az` when all nodes are on a machine with fewer"
        " cores than nodes, else `spread`",
        "durability": "when a write is acknowledged. `sync`: once it is on the disks of a majority. `os`: once their "
        "operating systems have it (faster; a power cut in two AZs may lose acknowledged writes)",
        "replication.election_timeout_min_ms": "a follower that hears nothing from its leader for so long may stand "
        "for election",
        "replication.election_timeout_max_ms": "and stands at the latest after so long",
        "replication.heartbeat_ms": "how often a leader without writes is heard",
        "replication.append_bytes_max": "log entries in one message",
        "replication.append_window_entries": "entries on their way to one follower",
        "replication.log_entries_kept": "a follower further behind is sent a snapshot",
        "replication.log_bytes_kept": "the same, by size, for each partition",
        "replication.snapshot_chunk_bytes": "size of a snapshot's messages",
        "replication.read_lease": "strong reads without a round trip: `auto` where all nodes share a machine and "
        "faults are not injected; `true` everywhere, which needs clocks of one rate and slows failover",
        "replication.pacing_us": "pause between the frames of a busy node's streams, so that more operations share "
        "one; 0: none",
        "streams.retention_ms": "how long records can be read; `trizone stream retention` replaces it",
        "streams.delay_ms": "readers see a record only when it is so old; `trizone stream delay` replaces it",
        "streams.shard_ms": "a shard is closed after so long, and a child goes on",
        "streams.node_bytes_max": "records on one node, before compression; each of its replicas has an equal share",
        "streams.when_full": "throttle: writes to tables with a stream are refused; trim: the oldest records go",
        "replication.replica_delay_ms": "plain reads see a write only when it is so old, to test with stale replicas; "
        "`trizone replica delay` replaces it while the cluster runs",
        "storage.memtable_bytes": "written items that RocksDB keeps in memory at most before it writes a table file",
        "storage.block_cache_bytes": "read items that stay in memory",
        "storage.wal_recycle_files": "files of RocksDB's log that are used again, not deleted",
        "storage.on_damage": "a damaged store is set aside and rebuilt from its peers; `stop`: the node ends instead, "
        "until a person decides",
        "timeouts.operation_ms": "how long a request waits for a leader or a majority before it is a 503",
        "timeouts.connect_ms": "how long a router waits for a connection to a node",
        "timeouts.drain_ms": "a process that is stopped finishes its work within this time",
        "timeouts.table_activation_ms": "how long CreateTable waits for every router and node to know the table",
        "timeouts.index_wait_ms": "how long the answer to a write waits for its entries in global indexes; then it "
        "comes all the same. 0: not at all. `trizone index wait` replaces it while the cluster runs",
        "limits.request_body_bytes_max": "larger requests are refused while they are read",
        "limits.operations_in_flight_max": "operations without an answer, for each router and node",
        "limits.proposals_in_flight_max": "writes without a majority, for each partition",
        "limits.connections_max": "open connections of a router",
        "limits.node_memory_bytes": "what one node may use; 0: what the machine, its control group or `ulimit` allow",
        "limits.router_memory_bytes": "the same for a router",
        "limits.tables_max": "tables in each region",
        "limits.function_processes_max": "Python function processes for each router; further calls wait for one",
        "background.ttl_sweep_interval_ms": "how often expired items are looked for; until then they are visible",
        "functions.name": "what event source mappings call it ([functions.md](../guides/functions.md))",
        "functions.target": "`file.py:handler`, relative to this file; `module.handler`, as in Lambda; or a URL that "
        "accepts Lambda's Invoke request",
        "functions.timeout_ms": "a call that takes longer has failed, and its process is killed",
        "functions.concurrency": "calls at a time, and so processes, for each trigger; 0: one more than its lanes",
        "functions.root": "the folder that imports start from, relative to this file; empty: the folder of this file",
        "functions.python": "the interpreter: a path relative to this file, or a name on `PATH`; empty: the server's",
        "functions.env": "environment variables, in addition to the router's",
        "failure_destinations.name": "the last part of the queue's, topic's or bucket's ARN that a mapping gives",
        "failure_destinations.target": "a folder, relative to this file, or a URL that takes a POST",
        "kinesis.endpoint": "the URL that takes PutRecords; without one a streaming destination is `ENABLE_FAILED`",
        "kinesis.access_key_id": "signs those requests; no other credentials are looked for",
        "kinesis.secret_access_key": "its secret",
        "kinesis.record_bytes_max": "the largest record that the Kinesis stream takes; larger ones are left out",
        "archive.url": "a folder, relative to this file, or `s3://bucket/prefix`; all routers must see the same. "
        "Empty: `archive` in the data folder",
        "archive.ship_interval_ms": "how often the changes of a table with point-in-time recovery go to the archive",
        "archive.check_interval_ms": "how often the archive is searched for damaged and lost objects",
        "archive.base_interval_ms": "the least time between two whole copies of a table with point-in-time recovery",
        "archive.latest_lag_ms": "how far the latest restorable time lies behind now; DynamoDB's is about 300,000",
        "archive.copy_bytes_per_s": "how much of a table a backup reads in a second; in a busy cluster a quarter",
        "archive.incremental_export_ms_min": "the shortest period of an incremental export",
        "s3.endpoint": "the URL of an S3-compatible server, for `archive.url` and for the buckets of exports and "
        "imports. No proxy is used; `AWS_CA_BUNDLE` names a private certificate authority",
        "s3.region": "the region for which requests are signed",
        "s3.access_key_id": "signs those requests, unless `credential_chain` is on",
        "s3.secret_access_key": "its secret",
        "s3.buckets_folder": "without an endpoint a bucket is a folder in this one, which is relative to this file. "
        "Empty: `buckets` in the data folder",
        "s3.credential_chain": "find credentials as AWS's tools do: in the environment, in `~/.aws`, or from a "
        "container or instance role",
        "s3.import_encoding": "the encoding of files that are not Unicode, for ImportTable and bulk puts, such as "
        "`cp1252` ([import.md](../guides/import.md#files)). Empty: their non-ASCII records are errors",
        "regions.own": "the region by which other clusters know this one ([regions.md](../guides/regions.md))",
        "regions.token": "a secret that all regions share. Empty: no other cluster's calls are taken",
        "regions.others": "the regions that are other clusters; every other name is served here",
        "regions.clock_ahead_max_ms": "writes of another region wait while their time is further ahead of this clock",
        "regions.horizon_interval_ms": "how often the replicas of a global table agree on which versions to forget",
        "regions.leave_wait_ms": "how long a removed replica must be out of reach before it is given up",
        "regions.source_protection_ms": "how long a table cannot be deleted after a replica was made from it; "
        "DynamoDB's is 86,400,000",
        "regions.others.name": "that cluster's `regions.own`",
        "regions.others.routers": "`host:grpc_port` of its routers, in the order of its own file",
        "regions.others.endpoint": "its URL for clients, told to those that ask for it here",
        "regions.others.console": "the URL of its console, for links",
        "fault_injection.enabled": "lets `trizone fault` and the console break nodes; never where data matters",
        "logging.level": "the least important lines that are logged",
    }
)

# Sections whose values are each right, and cannot be together. What is said of them stands on the page.
TOGETHER: tuple[Mapping[str, Any], ...] = (
    {"replication": {"heartbeat_ms": 200}},
    {"replication": {"election_timeout_max_ms": 500}},
    {"replication": {"log_entries_kept": 100}},
    {"timeouts": {"operation_ms": 1000}},
    {"timeouts": {"operation_ms": 20_000}},
    {"timeouts": {"connect_ms": 5000}},
    {"timeouts": {"index_wait_ms": 3000}},
    {"archive": {"url": "s3://backups"}},
)
