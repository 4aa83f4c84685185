"""Cluster levels, which define what processes may send and store while two versions run side by side.

The catalog holds the cluster's level. A program reads every level up to LEVEL, but writes only what the cluster's level
allows. The level rises once every process supports the next one (node.background.upgrades). Invariant: every addition
to messages, log entries, catalog commands or stored records is listed here with the level that introduced it, and code
checks that level before writing it.
"""

from collections.abc import Mapping
from types import MappingProxyType

from wire import catalog_pb2

# The highest level that this program supports. A program that reports no level is at level 0.
LEVEL = 13

# Each constant below is the first level that allows what its comment describes.
# Transactions: their operations (TRANSACT to READ_COLOCATED), log entries and stored records.
TRANSACTIONS_LEVEL = 2

# Streams: their catalog entries, commands, operations, log entries and records.
STREAMS_LEVEL = 3

# Archive streams, and loading of tables (RECORDING_STATE to LOAD_ITEM).
BACKUPS_LEVEL = 4

# Global tables: their catalog entries, outboxes and versions, and the operations from MERGE on.
REGIONS_LEVEL = 5

# An archive stream can pause and resume.
PAUSES_LEVEL = 6
# An archive stream can leave its newest rows in the log instead of storing them.
DEFERRED_ROWS_LEVEL = 6

# An event source mapping can have a tumbling window, which an older worker would ignore.
WINDOWS_LEVEL = 7
# Workers pass the owner and the encryption settings of a bucket to S3.
BUCKET_OPTIONS_LEVEL = 7

# Nodes can join and leave, and the catalog's own replicas can move.
MEMBERSHIP_LEVEL = 8

# Tables, logs and the archive can be encrypted, and there is a built-in KMS.
ENCRYPTION_LEVEL = 9
# The catalog can be reset.
RESET_LEVEL = 9
# Consumption is recorded, tables can be throttled, and auto scaling changes capacity.
CAPACITY_LEVEL = 9
# Partitions can split.
SPLITS_LEVEL = 9

# The capacity history holds request metrics. Requests without a table use an id that older programs would prune.
REQUEST_METRICS_LEVEL = 10
# Leaders report the progress of moves, and the catalog marks those that have stalled.
STALLED_MOVES_LEVEL = 10
# Nodes report their disk space, and workers query it (DISK_SHORTAGE).
DISK_SPACE_LEVEL = 10
# Founding nodes have ids for their data directories. A new cluster has these ids before it has a catalog.
DIRECTORY_IDS_LEVEL = 10
# Nodes store the members that the catalog lists for each moved group.
KNOWN_MEMBERSHIPS_LEVEL = 10
# Nodes send their reports over a long-lived stream, and only leaders report on new tables.
REPORT_STREAMS_LEVEL = 10
# A reset can empty tables by giving them new ids, and the catalog lists the old ids until their rows are dropped.
EMPTYING_LEVEL = 10
# Routers read from the leaders while the replica delay is topology.base.tunables.HELD_MS.
HELD_FOLLOWERS_LEVEL = 10
# A recovery of the catalog skips partition ids.
SKIPPED_PARTITION_IDS_LEVEL = 10

# Vector indexes: their definitions, entries and searches.
VECTORS_LEVEL = 11
# Nodes tell routers how many operations wait for a disk read.
DISK_WAITS_LEVEL = 11

# Nodes relay the traffic of routers and other nodes around a cut link.
RELAY_LEVEL = 12
# A table lists the ids of its last changes, so that routers can retry a change whose outcome is unknown.
CHANGE_IDS_LEVEL = 12
# The status of a node reports that its disk hangs or is slow.
HUNG_DISKS_LEVEL = 12
# A leader checks that the target of a leadership transfer could win (TRANSFER_CHECK to TRANSFER_OK).
TRANSFER_CHECK_LEVEL = 12
# A node that has missed a split asks the child's replicas about it (SPLIT_QUERY and SPLIT_POSITION).
SPLIT_QUERY_LEVEL = 12
# A parent that repeats a split keeps a child that has survived (CHILD_QUERY to CHILD_MISSING, and Split.child_exists).
CHILD_QUERY_LEVEL = 12
# Nodes confirm their purges in a second round before a table counts as encrypted (NodeReport.purge_round).
PURGE_ROUNDS_LEVEL = 12
# During a move, the old and the new voter share one vote (Membership.pair).
JOINT_MOVES_LEVEL = 12
# Routers send the whole condition of a vector search. An older node would ignore it and return any entry.
SEARCH_FILTERS_LEVEL = 12

# Replicas check each other's logs: a term's first entry is unique, appends and votes identify entries by checksum, and
# a leader can send DIVERGED. A node records its machine's boot id at any level, because older programs ignore it.
LOG_CHECKS_LEVEL = 13
# Partition ids wrap around, so skipped ids are used later and a child can have a lower id than its parent.
REUSED_PARTITION_IDS_LEVEL = 13
# The replicas of a running cluster can be compared (Admin.Compare and LogEntry.comparison_ids).
COMPARISONS_LEVEL = 13
# Nodes and routers measure their links and disks with pings, and the status of a node reports the results.
LATENCIES_LEVEL = 13
# A replica of the catalog forwards a request to join to its leader (JoinRequest.forwarded_by).
FORWARDED_JOINS_LEVEL = 13
# A parent's leader asks the other voters whether its child has committed (`index` in CHILD_QUERY and CHILD_FOUND).
CHILD_COMMITS_LEVEL = 13
# The status of a node has its fault rules, the injected delays, and the time left of faults and of a slow disk.
FAULT_LIST_LEVEL = 13
# The catalog stores each table and stream under a key of its own, and only changes are sent (Catalog.changes).
CATALOG_CHANGES_LEVEL = 13
# The only router of a cluster can create and delete a table in one step (`has_one_router`).
ONE_STEP_TABLES_LEVEL = 13
# A table's settings have the time of its second-to-last change of class, which limits further changes.
CLASS_CHANGES_LEVEL = 13
# A voter can confirm the catalog for the leader of a recovered partition (NodeReportReply.confirmed_terms).
CONFIRMED_TERMS_LEVEL = 13
# A node reports Result.packing_bytes at any level, because older routers ignore it.
# A TTL sweep pings at any level, and a pong has its sender's wall time. An older program's pong confirms no time.

# The level that each CatalogCommand requires. An older catalog replica would ignore an unknown command and diverge.
# `set_level` requires none, because it is proposed only when every process supports the new level.
COMMAND_LEVELS: Mapping[str, int] = MappingProxyType(
    {"set_level": 0, "tune": 1, "advance_stream": STREAMS_LEVEL, "roll_over_stream": STREAMS_LEVEL}
    | {"end_recording": BACKUPS_LEVEL, "end_load": BACKUPS_LEVEL}
    | {"set_region_link": REGIONS_LEVEL, "set_membership": REGIONS_LEVEL}
    | {"add_node": MEMBERSHIP_LEVEL, "change_node": MEMBERSHIP_LEVEL, "set_preferred_leaders": MEMBERSHIP_LEVEL}
    | dict.fromkeys(("request_encryption", "confirm_encryption", "advance_encryption"), ENCRYPTION_LEVEL)
    | {"reset": RESET_LEVEL, "set_throttling": CAPACITY_LEVEL}
    | {"split_partition": SPLITS_LEVEL, "set_split": SPLITS_LEVEL, "forget_retired": EMPTYING_LEVEL}
    | {"skip_forgotten": LOG_CHECKS_LEVEL}
)

# Nodes accept the messages that combine the appends of several groups.
SHARED_APPENDS_LEVEL = 2

# The storage format of each level (node.storage.identity). A program refuses a data folder whose format it cannot read.
STORAGE_FORMATS: Mapping[int, int] = MappingProxyType(
    {0: 5, 1: 6, 2: 7, 3: 8, 4: 9, 5: 10, 6: 11, 7: 12, 8: 13, 9: 14, 10: 15, 11: 16, 12: 17, 13: 18}
)


def storage_format(level: int) -> int:
    """Return the storage format at `level`. A level without its own format keeps that of the previous level."""
    return STORAGE_FORMATS[max(known for known in STORAGE_FORMATS if known <= level)]


def is_command_allowed(command: catalog_pb2.CatalogCommand, level: int) -> bool:
    """Whether every process of a cluster at `level` understands the command."""
    if command.create_table.has_one_router or command.delete_table.has_one_router:
        return level >= ONE_STEP_TABLES_LEVEL
    if command.change_table.change_id:
        return level >= CHANGE_IDS_LEVEL
    if command.tune.tunable in (catalog_pb2.STREAM_DELAY_MS, catalog_pb2.STREAM_RETENTION_MS):
        return level >= STREAMS_LEVEL
    if any(index.HasField("vector") for index in (*command.create_table.indexes, *command.change_table.add_indexes)):
        return level >= VECTORS_LEVEL
    if command.create_table.HasField("global_table") or command.change_table.HasField("global_table"):
        return level >= REGIONS_LEVEL
    if command.reset.kept or command.reset.has_one_router:
        return level >= EMPTYING_LEVEL
    if command.move_partition.HasField("is_stalled"):
        return level >= STALLED_MOVES_LEVEL
    if command.HasField("move_partition") and command.move_partition.partition == 0:
        return level >= MEMBERSHIP_LEVEL
    return COMMAND_LEVELS.get(command.WhichOneof("command") or "", 0) <= level


def needs_finished_upgrade(feature: str) -> str:
    """Return the error message for a request that needs `feature` before the cluster's level allows it."""
    return f"{feature} cannot be used until the cluster's upgrade is finished: run `trizone upgrade finish`"


def join_refusal(program_level: int, cluster_level: int) -> str:
    """Return the reason why a program at `program_level` may not join the cluster, or "" if it may."""
    if program_level >= cluster_level:
        return ""
    return (
        f"the cluster is at level {cluster_level}, but this program supports only up to level {program_level}; "
        "start it with the version of Trizone that the rest of the cluster runs"
    )
