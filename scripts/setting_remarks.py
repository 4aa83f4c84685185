"""Descriptions of the keys of cluster.yaml.

Used by scripts.generate_settings. Invariant: REMARKS has exactly the keys that topology.settings.cluster defines.
"""

from collections.abc import Mapping
from types import MappingProxyType

# Keys have the form `section.key`. Keys of list entries have no index: `nodes.id`.
REMARKS: Mapping[str, str] = MappingProxyType(
    {
        "cluster.name": "Name in `trizone status` and the console.",
        "account_id": "The [AWS account](../operations/access.md#choosing-the-account) in all ARNs: 12 digits. If it "
        "is omitted, an existing data directory keeps its account.",
        "nodes.id": "Name in commands, logs and metrics.",
        "nodes.az": "Availability zone (AZ). Nodes must span at least three.",
        "nodes.host": "Host that routers and other nodes connect to.",
        "nodes.port": "gRPC port, used by routers, other nodes and the `trizone` command.",
        "nodes.metrics_port": "Port for Prometheus metrics.",
        "nodes.listen_host": "Address to listen on, if not `host`, such as `0.0.0.0` in a container, or `::` for both "
        "IPv4 and IPv6.",
        "nodes.data": "Directory of the node, relative to the cluster's data directory. If empty, `nodes/ID`.",
        "routers.id": "Name in commands, logs and metrics.",
        "routers.az": "AZ whose replicas the router prefers for reads. Without one, the router is "
        "[regional](../chaos/breaking.md#a-regional-router). If the key is omitted, a router in an existing data "
        "directory keeps its AZ; `az: ''` removes it.",
        "routers.http_host": "Host that clients connect to.",
        "routers.http_port": "Port for the DynamoDB HTTP API.",
        "routers.grpc_port": "Port for the Python SDK. If 0, a port near `http_port` is chosen.",
        "routers.metrics_port": "Port for the console and Prometheus metrics.",
        "routers.listen_host": "Address to listen on, if not `http_host`.",
        "partitions.count": "Number of partitions that a new cluster starts with.",
        "partitions.count_max": "Number of partitions at which splits stop, including those by command. A value below "
        "`count` means `count`.",
        "partitions.replicas": "Must be 3: one replica in each of three AZs.",
        "partitions.leaders": "`spread` distributes leaders over all nodes. `one_az` places them in the first router's "
        "AZ (for a regional router, the first AZ by name). `auto` selects `one_az` if all nodes share a machine with "
        "fewer cores than nodes.",
        "splits.automatic": "[Split partitions](../operations/automatic_splits.md) that are too large or too busy.",
        "splits.size_bytes": "Estimated size of a partition's items and index entries above which it splits.",
        "splits.cpu_percent": "Percentage of a core that a partition's leader may use. Above it, the partition splits "
        "if a node on another host has room for one half.",
        "splits.key_range_percent": "Percentage of a key range's limit at which its partition splits, if the table's "
        "throttling is on.",
        "splits.sustained_ms": "Time for which `cpu_percent` or `key_range_percent` must be exceeded before a split.",
        "splits.rest_ms": "Time after a split during which neither half splits automatically.",
        "durability": "`sync` acknowledges a write when a majority of replicas have it on disk. `os` does not sync, so "
        "a power failure in two AZs can lose acknowledged writes.",
        "replication.election_timeout_min_ms": "Minimum time without a leader's message before an election. It must "
        "exceed three heartbeats.",
        "replication.election_timeout_max_ms": "Maximum of that time. It must exceed the minimum.",
        "replication.heartbeat_ms": "Interval between heartbeats of an idle leader.",
        "replication.append_bytes_max": "Maximum size of the log entries in one message.",
        "replication.append_window_entries": "Maximum number of log entries in flight to one follower.",
        "replication.log_entries_kept": "Log entries to retain, or more while a follower needs them; at least "
        "`append_window_entries`. A follower whose next entry is gone receives a snapshot.",
        "replication.log_bytes_kept": "The same limit in bytes, per partition.",
        "replication.snapshot_chunk_bytes": "Size of each message in a snapshot transfer.",
        "replication.read_lease": "Serve strongly consistent reads under a leader lease, without a round trip to the "
        "followers. `auto` does so if all nodes share a machine and fault injection is disabled. `true` requires "
        "clocks that run at the same rate, and slows failover.",
        "replication.pacing_us": "Pause between a busy node's frames, so that each carries more operations.",
        "membership.replace_after_ms": "Time after which a silent node is considered lost and its replicas are rebuilt "
        "on other nodes.",
        "membership.copy_bytes_per_s": "Speed limit for copying one replica to another node. It is lifted if the copy "
        "would otherwise fall too far behind the partition's writes.",
        "membership.rebuild_bytes_per_s": "Raises that limit while one of the partition's replicas is down.",
        "vectors.search_bytes_max": "Maximum size of the index entries that a search examines, and of a node's cache "
        "of them. Their number is limited to one for every 1,024 bytes of it.",
        "vectors.creating_ms": "Minimum time for which an added vector index reports `Backfilling: false`. A temporary "
        "cluster defaults to 0.",
        "vectors.backfilling_ms": "The same for `Backfilling: true`, which follows.",
        "streams.retention_ms": "Retention period of stream records. `trizone stream retention` overrides it.",
        "streams.delay_ms": "Delay before a record becomes visible to readers. `trizone stream delay` overrides it.",
        "streams.shard_ms": "Time after which a shard is closed and a child shard takes over.",
        "streams.node_bytes_max": "Maximum uncompressed size of the stream records on one node, divided equally among "
        "the replicas that a founding node starts with.",
        "streams.when_full": "At `node_bytes_max`, `throttle` rejects writes to tables that have a stream, and `trim` "
        "deletes the oldest records.",
        "replication.replica_delay_ms": "Delay before a write becomes visible to eventually consistent reads. `trizone "
        "replica delay` overrides it.",
        "storage.memtable_bytes": "Size of RocksDB's write buffer.",
        "storage.block_cache_bytes": "Size of RocksDB's read cache.",
        "storage.wal_recycle_files": "Number of RocksDB write-ahead log files to reuse instead of deleting.",
        "storage.on_damage": "`rebuild` moves a damaged store aside and rebuilds it from the other nodes. `stop` makes "
        "the node exit until an operator intervenes, and keeps a diverged replica out of service.",
        "timeouts.operation_ms": "Time that a request waits for a leader or a majority before it fails with HTTP 503. "
        "It must exceed `election_timeout_max_ms`, and be at most 15,000.",
        "timeouts.connect_ms": "Timeout for a router's connection attempt to a node, plus a slow node's round trip. At "
        "most `operation_ms`.",
        "timeouts.drain_ms": "Time that a stopping process has to finish its work.",
        "timeouts.table_activation_ms": "Time that CreateTable waits for the new table to reach every router and node.",
        "timeouts.index_wait_ms": "Maximum time that a write waits for its global index entries, less than "
        "`operation_ms`. `trizone index wait` overrides it.",
        "limits.request_body_bytes_max": "Maximum size of a request body.",
        "limits.operations_in_flight_max": "Maximum number of operations in flight between one router and one node.",
        "limits.proposals_in_flight_max": "Maximum number of uncommitted writes per partition.",
        "limits.connections_max": "Maximum number of open connections per router.",
        "limits.node_memory_bytes": "Memory limit per node. If 0, that of the machine, the control group or `ulimit`.",
        "limits.router_memory_bytes": "The same for routers.",
        "limits.tables_max": "Maximum number of tables per region.",
        "limits.function_processes_max": "Maximum number of Python function processes per router. Further calls wait "
        "for a free process.",
        "background.ttl_sweep_interval_ms": "Interval between scans that delete expired items.",
        "functions.name": "Name that event source mappings use for the [function](../aws/functions.md): up to 64 "
        "letters, digits, `_`, `.` and `-`.",
        "functions.target": "`file.py:handler`, `module.handler` (as in Lambda), or a URL that accepts Lambda's Invoke "
        "request.",
        "functions.timeout_ms": "Time after which a call fails and its process is killed.",
        "functions.concurrency": "Maximum number of concurrent calls per trigger. If 0, its number of lanes plus one.",
        "functions.root": "Root directory for imports.",
        "functions.python": "Python interpreter, as a path or a name on `PATH`. If empty, the server's.",
        "functions.env": "Environment variables to set in addition to the router's, whose AWS credentials are not "
        "inherited.",
        "failure_destinations.name": "Last part of the queue, topic or bucket ARN that an event source mapping "
        "specifies.",
        "failure_destinations.target": "A directory, or a URL that accepts POST requests.",
        "kinesis.endpoint": "URL that receives PutRecords requests. If empty, a streaming destination gets the status "
        "`ENABLE_FAILED`.",
        "kinesis.access_key_id": "Access key ID for signing Kinesis requests. No other source of credentials is used.",
        "kinesis.secret_access_key": "Secret key for `access_key_id`.",
        "archive.url": "A directory that all routers share, or `s3://bucket/prefix` at `s3.endpoint`. If empty, "
        "`archive` in the data directory.",
        "archive.ship_interval_ms": "Interval at which the changes of a table with point-in-time recovery are written "
        "to the archive.",
        "archive.check_interval_ms": "Interval between checks of the archive for damaged and missing objects.",
        "archive.base_interval_ms": "Minimum time between two full copies of a table with point-in-time recovery.",
        "archive.latest_lag_ms": "Lag of the latest restorable time. In DynamoDB it is about 300,000.",
        "archive.copy_bytes_per_s": "Rate at which a backup reads its table. A busy cluster uses a quarter of it.",
        "archive.incremental_export_ms_min": "Minimum period that an incremental export covers.",
        "s3.endpoint": "URL of an S3-compatible server for the archive, exports and imports. No proxy is used. Set "
        "`AWS_CA_BUNDLE` to trust a private certificate authority.",
        "s3.region": "Region used to sign S3 requests.",
        "s3.access_key_id": "Access key ID for signing S3 requests, unless `credential_chain` is enabled.",
        "s3.secret_access_key": "Secret key for `access_key_id`.",
        "s3.buckets_folder": "Directory whose subdirectories serve as buckets without an `endpoint`. If empty, "
        "`buckets` in the data directory.",
        "s3.credential_chain": "Look up credentials as the AWS tools do: in the environment, in `~/.aws`, or from a "
        "container or instance role.",
        "s3.import_encoding": "Encoding of [non-Unicode files](../aws/import.md#files) in ImportTable and bulk puts, "
        "such as `cp1252`. If empty, their non-ASCII records are errors.",
        "regions.own": "Name of this cluster's [region](../operations/regions.md).",
        "regions.token": "Secret shared by all regions: 16 to 256 ASCII characters without spaces. If empty, calls "
        "from other clusters are rejected.",
        "regions.others": "Regions that run as separate clusters. This cluster serves all other region names.",
        "regions.clock_ahead_max_ms": "A write from another region waits if it is further ahead of this cluster's "
        "clock than this.",
        "regions.horizon_interval_ms": "Interval at which the replicas of a global table agree on which versions to "
        "discard.",
        "regions.leave_wait_ms": "Time that a removed replica must be unreachable before it is abandoned.",
        "regions.source_protection_ms": "Time during which a table cannot be deleted after a replica was created from "
        "it. In DynamoDB it is 86,400,000.",
        "regions.others.name": "The other cluster's `regions.own`.",
        "regions.others.routers": "`host:grpc_port` of each of the other cluster's routers, in the order of that "
        "cluster's settings file.",
        "regions.others.endpoint": "Client URL of the other cluster, reported to clients that send its requests here.",
        "regions.others.console": "URL of the other cluster's console, used for links.",
        "security.encryption": "`requested` encrypts the tables that have an `SSESpecification`. `all` encrypts every "
        "table, the catalog and the archive, and cannot be undone.",
        "security.root_key_file": "File with the [root key](cli.md#trizone-encryption), created when it is first "
        "needed. The path is absolute or starts with `~/`, outside the data directory.",
        "functions.role": "Role in `security.access_file` whose permissions the function has. Without either, it has "
        "no credentials.",
        "security.access_file": "[File](../aws/policies.md) with the users, roles, access keys and policies that "
        "routers enforce. `trizone up --secure` sets it.",
        "security.allowed_origins": "[Web pages](../operations/security.md#web-pages) that may send requests, besides "
        "those on this machine, such as `https://example.com`, `*.example.com` or `*`.",
        "security.certificates": "Directory of `trizone certs`, which makes every port use TLS. `trizone up --secure` "
        "sets it. Stop the whole cluster to turn TLS on or off.",
        "private_links.name": "Name of the link in metrics, and the value of `aws:SourceVpce` for its requests.",
        "private_links.router": "ID of the router that serves the link. If empty, the first router.",
        "private_links.host": "The router's address in the private network.",
        "private_links.http_port": "HTTPS port for AWS clients.",
        "private_links.grpc_port": "Port for the SDK. If 0, the link has none.",
        "private_links.client_ca_file": "Certificates of the authorities that sign the link's clients.",
        "private_links.cert_file": "Server certificate of the link. If empty, the router's.",
        "private_links.key_file": "Private key for `cert_file`.",
        "private_links.policy_file": "Endpoint policy in JSON or YAML, which must allow every request over the link. "
        "It is reloaded when it changes. If empty, the link restricts nothing.",
        "private_links.connections_max": "Maximum number of HTTP connections, and of SDK sessions, on the link.",
        "private_links.requests_per_s": "Request rate above which the link returns `ThrottlingException`. If 0, "
        "there is no limit.",
        "kms.endpoint": "URL of an external KMS that holds the keys of tables. If empty, the built-in KMS is used.",
        "kms.access_key_id": "As for `s3`.",
        "kms.secret_access_key": "As for `s3`.",
        "kms.credential_chain": "As for `s3`.",
        "kms.check_interval_ms": "Interval between checks that the KMS key of each table is still usable.",
        "kms.archive_after_ms": "Time after which a table whose KMS key is unusable is backed up and archived.",
        "kms.day_ms": "Length of a day in the deletion windows and rotation periods of the built-in KMS.",
        "dax.name": "Name of the cache cluster in the DAX API and in its ARN: up to 20 characters.",
        "dax.nodes": "The cache nodes. If a `dax` section omits them, they are `d1` to `d3`, on ports 8111 to 8113.",
        "dax.item_ttl_ms": "Time to live in the item cache, unless a parameter group sets it. If 0, items never "
        "expire.",
        "dax.query_ttl_ms": "Time to live in the query cache, unless a parameter group sets it. If 0, results are not "
        "cached.",
        "dax.item_cache_bytes": "Memory for the item cache of each node, including the overhead of its entries.",
        "dax.query_cache_bytes": "The same for the query cache.",
        "dax.attribute_lists_max": "Maximum number of distinct sets of top-level attribute names. DAX never forgets "
        "one.",
        "dax.role": "Role whose permissions the cache uses for tables, as on AWS. If empty, the caller's.",
        "dax.nodes.id": "Name in commands, logs and metrics.",
        "dax.nodes.az": "Availability zone.",
        "dax.nodes.host": "Host that clients and other processes connect to.",
        "dax.nodes.port": "Port for DAX clients.",
        "dax.nodes.peer_port": "gRPC port, used by other cache nodes, routers and the `trizone` command.",
        "dax.nodes.metrics_port": "Port for Prometheus metrics.",
        "dax.nodes.listen_host": "Address to listen on, if not `host`.",
        "dax.nodes.advertised_address": "IP address that clients are told to connect to, if they cannot reach `host`.",
        "dax.nodes.advertised_port": "Port that clients are told to connect to. If 0, it is `port`.",
        "capacity.throttling": "Throttle requests that exceed a limit. `trizone throttle` overrides it.",
        "capacity.burst_s": "Seconds of unused provisioned capacity that a table or global index saves for bursts.",
        "capacity.initial_s": "Seconds of provisioned capacity that are available when throttling starts.",
        "capacity.key_range_read_units": "Read units per second that one key range, and therefore one key, can use.",
        "capacity.key_range_write_units": "The same for write units.",
        "capacity.on_demand_read_units": "Read units per second that a new on-demand table or global index can use.",
        "capacity.on_demand_write_units": "The same for write units.",
        "capacity.peak_age_s": "Time after a peak until an on-demand table can serve twice that peak.",
        "capacity.vector_search_bytes": "Bytes per second that searches can examine for one HASH value of a vector "
        "index, or in the whole index if it has no HASH attribute.",
        "capacity.vector_write_bytes": "The same limit for the bytes written to a vector index.",
        "capacity.table_quota_units": "The account's quota of read units and of write units per second for one "
        "on-demand table or global index.",
        "capacity.save_interval_ms": "Interval at which a busy router saves its counts. Until then, other routers do "
        "not see them.",
        "capacity.history_hours": "Time for which consumption and hot keys are kept.",
        "capacity.scaling_period_s": "Period over which auto scaling averages consumption.",
        "capacity.scale_out_periods": "Consecutive periods above the target after which capacity is raised.",
        "capacity.scale_in_periods": "Consecutive periods well below the target after which capacity is lowered.",
        "dynamodb_local.shared_db": "Serve all requests in one region (`regions.own`, or else `us-east-1`), whichever "
        "they are signed for, like DynamoDB Local's `-sharedDb`. ARNs and `aws:RequestedRegion` name that region.",
        "dynamodb_local.reject_ping": "Respond to `GET /` with status 400 instead of 200, as health checks for "
        "DynamoDB Local expect.",
        "dynamodb_local.accept_empty_parameters": "Accept `Parameters: []` in ExecuteStatement, which DynamoDB "
        "rejects.",
        "fault_injection.enabled": "Allow `trizone fault` and the console to inject faults into nodes. Never enable "
        "it on a cluster that holds important data.",
        "fault_injection.read_error_rate": "Share of item reads that are throttled, from the start of each router "
        "until the faults are cleared. Requires `enabled`.",
        "fault_injection.write_error_rate": "The same for item writes.",
        "logging.level": "Minimum severity of logged messages.",
    }
)
