"""Divides a node's memory among its parts. Pure.

Called by node.configuration. Invariant: peak usage fits, counting memtables, the block cache, in-memory logs, entries
in flight to followers, and requests with their responses. If the configured sizes do not fit, all shrink together.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from replication.group import ReplicationSettings
from topology.settings.cluster import MIB, ClusterSettings

# Interpreter, libraries, threads and what a node of a few partitions holds while nobody asks anything.
BASE_BYTES = 112 * MIB
# Parts of the rest. What they leave is for the allocator, which gives little back.
_CACHE_SHARE = 0.12
_MEMTABLES_SHARE = 0.30
_LOGS_SHARE = 0.18
_WINDOWS_SHARE = 0.10
_REQUESTS_SHARE = 0.15
# Full memtables wait for their flush while the next ones fill; log and items are written at the same speed.
_MEMTABLES = 6
# A log grows beyond its usual length while a follower catches up (replication.raft.truncation).
_LOG_GROWTH_FACTOR = 4
# An entry on its way to a follower is in the frame, in its encoded form and in gRPC's buffers.
_COPIES_IN_FLIGHT = 3
# A write is in the router's frame, in the entry, in the log and in the batch; an answer much the same.
_COPIES_OF_REQUESTS = 3
_LOG_BYTES_MIN = MIB
_WINDOW_BYTES_MIN = MIB // 4


@dataclass(frozen=True, slots=True)
class MemoryPlan:
    """Sizes of what a node holds."""

    memtable_bytes: int
    block_cache_bytes: int
    # For each group, as long as the node has no more groups than the cluster was founded with.
    log_bytes_kept: int
    append_window_bytes: int
    # The same for all groups together.
    logs_bytes: int
    windows_bytes: int
    # Writes under way and answers that wait for routers, each counted once.
    requests_bytes: int
    # Pages of Query and Scan that are being read.
    pages_max: int


def plan(memory_bytes: int, settings: ClusterSettings, window_bytes: int) -> MemoryPlan:
    """Divide what a node may use; `window_bytes` is what may be on its way to one follower of one group at most."""
    free = max(memory_bytes - BASE_BYTES, memory_bytes // 4)
    groups = settings.partitions.count + 1
    storage, replication = settings.storage, settings.replication
    requests = int(free * _REQUESTS_SHARE) // _COPIES_OF_REQUESTS
    followers = settings.partitions.replicas - 1
    logs, windows = free * _LOGS_SHARE / _LOG_GROWTH_FACTOR, free * _WINDOWS_SHARE / (followers * _COPIES_IN_FLIGHT)
    return MemoryPlan(
        memtable_bytes=_fitting(storage.memtable_bytes, free * _MEMTABLES_SHARE / _MEMTABLES, MIB),
        block_cache_bytes=_fitting(storage.block_cache_bytes, free * _CACHE_SHARE, MIB),
        log_bytes_kept=_fitting(replication.log_bytes_kept, logs / groups, _LOG_BYTES_MIN),
        append_window_bytes=_fitting(window_bytes, windows / groups, _WINDOW_BYTES_MIN),
        logs_bytes=int(logs),
        windows_bytes=int(windows),
        requests_bytes=max(MIB, requests),
        pages_max=max(4, min(PAGES_MAX, requests // (2 * MIB))),
    )


def shared_by(groups: int, settings: ReplicationSettings, logs_bytes: int, windows_bytes: int) -> ReplicationSettings:
    """The settings of each group on a node that has this many. Splits can make them more than the plan expected."""
    return replace(
        settings,
        log_bytes_kept=_fitting(settings.log_bytes_kept, logs_bytes / groups, _LOG_BYTES_MIN),
        append_window_bytes=_fitting(settings.append_window_bytes, windows_bytes / groups, _WINDOW_BYTES_MIN),
    )


# Pages that are read at once: each holds up to a megabyte of items.
PAGES_MAX = 128


def _fitting(wanted: int, share: float, least: int) -> int:
    return min(wanted, max(least, int(share)))
