"""Levels: what the processes of a cluster may say and store while programs of two versions run side by side.

The catalog holds the cluster's level. A program reads every level up to LEVEL and writes only what the cluster's
allows; the level rises when every process reads the next one (node.background.upgrades). Invariant: whatever is added
to messages, log entries, catalog commands or stored records stands here with the level that brought it, and whoever is
about to write it asks first.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from wire import catalog_pb2

# The highest that this program reads and writes. A program that says none is of level 0.
LEVEL = 10

# From here on there are transactions: their operations (TRANSACT to READ_COLOCATED), their log entries and what
# partitions keep of them.
TRANSACTIONS_LEVEL = 2

# From here on there are streams: in the catalog and its commands, their operations, log entries and records.
STREAMS_LEVEL = 3

# From here on there are streams for the archive and tables that are loaded (RECORDING_STATE to LOAD_ITEM).
BACKUPS_LEVEL = 4

# From here on there are global tables: in the catalog, their outboxes and versions, and the operations from MERGE on.
REGIONS_LEVEL = 5

# From here on a stream for the archive can pause and resume.
PAUSES_LEVEL = 6
# And it can leave its newest rows in the log.
DEFERRED_ROWS_LEVEL = 6

# From here on an event source mapping can have a tumbling window, which an older worker would ignore.
WINDOWS_LEVEL = 7
# Workers pass the owner and the encryption of a bucket on to S3.
BUCKET_OPTIONS_LEVEL = 7

# From here on nodes can join and leave, and the catalog's own replicas can move.
MEMBERSHIP_LEVEL = 8

# From here on tables, logs and the archive can be encrypted, and there is a built-in KMS.
ENCRYPTION_LEVEL = 9
# The catalog can be reset.
RESET_LEVEL = 9
# Consumption is recorded, tables can be throttled, and auto scaling changes capacity.
CAPACITY_LEVEL = 9
# Partitions can split.
SPLITS_LEVEL = 9

# The capacity history holds request metrics, and those without a table under an id that an older program would prune.
REQUEST_METRICS_LEVEL = 10
# Leaders report the progress of moves, and the catalog marks those that have stalled.
STALLED_MOVES_LEVEL = 10
# Nodes report their disk space, and workers ask about it (DISK_SHORTAGE).
DISK_SPACE_LEVEL = 10
# From here on the founding nodes have ids for their data directories. A new cluster has them before it has a catalog.
DIRECTORY_IDS_LEVEL = 10
# Nodes store the members that the catalog has for each moved group.
KNOWN_MEMBERSHIPS_LEVEL = 10
# Nodes send their reports over a long-lived stream, and only leaders report on new tables.
REPORT_STREAMS_LEVEL = 10
# A reset can empty tables by giving them new ids, and the catalog lists the old ids until their rows are dropped.
EMPTYING_LEVEL = 10
# Routers read from the leaders while the replica delay is topology.base.tunables.HELD_MS.
HELD_FOLLOWERS_LEVEL = 10
# A recovery of the catalog skips partition ids.
SKIPPED_PARTITION_IDS_LEVEL = 10

# Members of CatalogCommand. An older catalog replica takes an unknown one for nothing and would differ from then on.
# `set_level` is written when every process reads the level it sets.
COMMAND_LEVELS: Mapping[str, int] = MappingProxyType(
    {"set_level": 0, "tune": 1, "advance_stream": STREAMS_LEVEL, "roll_over_stream": STREAMS_LEVEL}
    | {"end_recording": BACKUPS_LEVEL, "end_load": BACKUPS_LEVEL}
    | {"set_region_link": REGIONS_LEVEL, "set_membership": REGIONS_LEVEL}
    | {"add_node": MEMBERSHIP_LEVEL, "change_node": MEMBERSHIP_LEVEL, "set_preferred_leaders": MEMBERSHIP_LEVEL}
    | dict.fromkeys(("request_encryption", "confirm_encryption", "advance_encryption"), ENCRYPTION_LEVEL)
    | {"reset": RESET_LEVEL, "set_throttling": CAPACITY_LEVEL}
    | {"split_partition": SPLITS_LEVEL, "set_split": SPLITS_LEVEL, "forget_retired": EMPTYING_LEVEL}
)

# From here on nodes take what replication.batching.appends sends.
SHARED_APPENDS_LEVEL = 2

# By level, the format of what nodes store (node.identity): a program that cannot read it refuses the data folder.
STORAGE_FORMATS: Mapping[int, int] = MappingProxyType(
    {0: 5, 1: 6, 2: 7, 3: 8, 4: 9, 5: 10, 6: 11, 7: 12, 8: 13, 9: 14, 10: 15}
)


def storage_format(level: int) -> int:
    """What a node of a cluster at `level` stores; a level without a format of its own keeps that of the one before."""
    return STORAGE_FORMATS[max(known for known in STORAGE_FORMATS if known <= level)]


def is_command_allowed(command: catalog_pb2.CatalogCommand, level: int) -> bool:
    """Whether every process of a cluster at `level` understands the command."""
    if command.tune.tunable in (catalog_pb2.STREAM_DELAY_MS, catalog_pb2.STREAM_RETENTION_MS):
        return level >= STREAMS_LEVEL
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
    """The message of every request that is refused because the cluster's level does not have `feature` yet."""
    return f"{feature} cannot be used until the cluster's upgrade is finished: run `trizone upgrade finish`"


def join_refusal(program_level: int, cluster_level: int) -> str:
    """Why a program that reads up to `program_level` may not join a cluster; empty when it may."""
    if program_level >= cluster_level:
        return ""
    return (
        f"the cluster is at level {cluster_level}, but this program supports only up to level {program_level}; "
        "start it with the version of Trizone that the rest of the cluster runs"
    )
