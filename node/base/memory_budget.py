"""Divides a node's memory among its parts. Pure.

Invariant: peak usage fits, counting memtables, the block cache, cached vectors, in-memory logs, entries in flight to
followers, and requests with their responses. If the configured sizes do not fit, all shrink together, down to their
minimums.
"""

from dataclasses import dataclass, replace

from replication.group import ReplicationSettings
from replication.raft.truncation import RATIO_FOR_PRESENT_MAX
from topology.settings.cluster import MIB, ClusterSettings

# The memory of an idle node with a few partitions, including the interpreter, libraries and threads.
BASE_BYTES = 112 * MIB
# Fractions of the memory above BASE_BYTES. The remainder is for the allocator, which rarely returns memory.
_CACHE_SHARE = 0.12
_MEMTABLES_SHARE = 0.30
_LOGS_SHARE = 0.23
_WINDOWS_SHARE = 0.10
_REQUESTS_SHARE = 0.15
_VECTORS_SHARE = 0.02
# The peak number of memtables. Full ones wait for a flush while new ones fill, in both the log and the item family.
_MEMTABLES = 6
# An entry in flight to a follower exists in the frame, in its encoded form and in gRPC's buffers.
_COPIES_IN_FLIGHT = 3
# A write is copied from the router's frame to the entry, the log and the batch. Responses are copied about as often.
_COPIES_OF_REQUESTS = 3
# With less, one large transaction could make a follower that is catching up start over.
_LOG_BYTES_MIN = MIB
_WINDOW_BYTES_MIN = MIB // 4


@dataclass(frozen=True, slots=True)
class MemoryPlan:
    memtable_bytes: int
    block_cache_bytes: int
    # Per group, as long as the node has no more groups than the cluster was founded with.
    log_bytes_kept: int
    append_window_bytes: int
    # The limits for the logs and append windows of all groups together.
    logs_bytes: int
    windows_bytes: int
    # The limit for writes in flight and responses queued for routers, not counting their copies.
    requests_bytes: int
    # The number of Query and Scan pages that may be read concurrently.
    pages_max: int
    vector_cache_bytes: int


def plan(memory_bytes: int, settings: ClusterSettings, window_bytes: int) -> MemoryPlan:
    """Divide `memory_bytes` among a node's parts. `window_bytes` caps one follower's append window."""
    free = max(memory_bytes - BASE_BYTES, memory_bytes // 4)
    groups = settings.partitions.count + 1
    storage, replication = settings.storage, settings.replication
    requests = int(free * _REQUESTS_SHARE) // _COPIES_OF_REQUESTS
    followers = settings.partitions.replicas - 1
    # All logs can grow at once, while a node catches up.
    logs = free * _LOGS_SHARE / RATIO_FOR_PRESENT_MAX
    windows = free * _WINDOWS_SHARE / (followers * _COPIES_IN_FLIGHT)
    # If the logs' minimum exceeds their share, the store gives up the difference, but keeps a sixth of its own.
    excess = max(0, groups * _LOG_BYTES_MIN - logs) * RATIO_FOR_PRESENT_MAX
    for_store = max(free / 6, free - excess / (_MEMTABLES_SHARE + _CACHE_SHARE))
    memtable = _fitting(storage.memtable_bytes, for_store * _MEMTABLES_SHARE / _MEMTABLES, MIB)
    block_cache = _fitting(storage.block_cache_bytes, for_store * _CACHE_SHARE, MIB)
    # Cached vectors also get the part of the store's share that its settings leave unused.
    unused = max(0, for_store * (_MEMTABLES_SHARE + _CACHE_SHARE) - _MEMTABLES * memtable - block_cache)
    return MemoryPlan(
        memtable_bytes=memtable,
        block_cache_bytes=block_cache,
        log_bytes_kept=_fitting(replication.log_bytes_kept, logs / groups, _LOG_BYTES_MIN),
        append_window_bytes=_fitting(window_bytes, windows / groups, _WINDOW_BYTES_MIN),
        logs_bytes=int(logs),
        windows_bytes=int(windows),
        requests_bytes=max(MIB, requests),
        pages_max=max(4, min(PAGES_MAX, requests // (2 * MIB))),
        vector_cache_bytes=_fitting(settings.vectors.search_bytes_max, free * _VECTORS_SHARE + unused, 0),
    )


def shared_by(groups: int, settings: ReplicationSettings, logs_bytes: int, windows_bytes: int) -> ReplicationSettings:
    """Return the per-group settings for a node with `groups` groups. Splits add groups beyond the initial plan."""
    return replace(
        settings,
        log_bytes_kept=_fitting(settings.log_bytes_kept, logs_bytes / groups, _LOG_BYTES_MIN),
        append_window_bytes=_fitting(settings.append_window_bytes, windows_bytes / groups, _WINDOW_BYTES_MIN),
    )


# The most Query and Scan pages that are read concurrently. Each holds up to a megabyte of items.
PAGES_MAX = 128


def _fitting(wanted: int, share: float, least: int) -> int:
    return min(wanted, max(least, int(share)))
