"""Cluster levels, which define what processes may send and store while two versions run side by side.

The catalog holds the cluster's level. A program reads every level up to LEVEL, but writes only what the cluster's level
allows. The level rises once every process supports the next one (node.background.upgrades), and a running cluster is
never below FLOOR. Invariant: every addition to messages, log entries, catalog commands or stored records gets a
constant here with a level above FLOOR, and its sender checks that level (docs/decisions/0027).
"""

from collections.abc import Iterable, Mapping
from types import MappingProxyType

from wire.data_pb2 import NodeStatus

# The highest level that this program supports. A program that reports no level is at level 0.
LEVEL = 13
# The level of the release that a rolling upgrade starts from.
FLOOR = 13

# These levels change the result of applying a catalog entry. They stay, because stored logs must replay unchanged.
# The catalog's own replicas can move.
MEMBERSHIP_LEVEL = 8
# A recovery of the catalog skips partition ids.
SKIPPED_PARTITION_IDS_LEVEL = 10
# Partition ids wrap around, so skipped ids are used later and a child can have a lower id than its parent.
REUSED_PARTITION_IDS_LEVEL = 13
# The catalog stores each table and stream under a key of its own.
CATALOG_CHANGES_LEVEL = 13

# The storage format of each level from FLOOR on (node.storage.identity). A program refuses a later format.
STORAGE_FORMATS: Mapping[int, int] = MappingProxyType({13: 18})


def join_refusal(program_level: int, cluster_level: int) -> str:
    """Return the reason why a program at `program_level` may not join the cluster, or "" if it may."""
    cluster_level = max(cluster_level, FLOOR)
    if program_level >= cluster_level:
        return ""
    return (
        f"the cluster is at level {cluster_level}, but this program supports only up to level {program_level}; "
        "start it with the version of Trizone that the rest of the cluster runs"
    )


def rolling_refusal(statuses: Iterable[NodeStatus]) -> str:
    """Return the reason why this program cannot run beside the nodes with these statuses, or "" if it can."""
    older = [
        status.node_id
        for status in statuses
        if status.program_level < FLOOR
        # The last upgrade is unfinished, so older routers may be left. This program reports no level below the floor.
        or (status.catalog_version and max(status.cluster_level, status.layout.level) < FLOOR)
    ]
    if not older:
        return ""
    return (
        f"the cluster that runs on {', '.join(sorted(older))} is too old for this version; "
        "stop all its nodes and routers first, and then start them with this version"
    )
