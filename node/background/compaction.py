"""Reclaims the space of deleted data, because RocksDB compacts automatically only while writes continue.

Invariant: compactions run in a thread, and for at most a tenth of the time unless disk space is short.
"""

import asyncio
from collections.abc import Callable, Iterable

from node.base.disk_space import DiskSpace
from node.hosting.host import NodeHost
from node.hosting.replica_registry import Replicas
from node.machine.history import History
from node.storage.compactor import Compactor, table_bytes
from node.storage.rocks import RocksStore
from replication.ports import Family

INTERVAL_S = 5.0
FREED_BYTES_MIN = 1024 * 1024
# A store that writes this much per interval compacts automatically, so a manual compaction must free more to pay off.
# Otherwise point-in-time recovery would trigger one per shipped run, and each one flushes all column families.
BUSY_BYTES = 1024 * 1024
BUSY_FREED_BYTES_MIN = 64 * 1024 * 1024
# The number of dropped versions in an outbox that justifies a compaction. A scan takes about 3 ms to skip this many.
DROPPED_VERSIONS_MIN = 16_384


def is_worth_compacting(*, largest_bytes: int, live_bytes: int, written_bytes: int) -> bool:
    """Whether the stream history has shrunk enough since its peak size to justify a compaction."""
    return largest_bytes > 2 * live_bytes + (BUSY_FREED_BYTES_MIN if written_bytes >= BUSY_BYTES else FREED_BYTES_MIN)


class Reclaimer:
    """Compacts the whole store while disk space is short.

    This frees the space of deleted tables, so that background jobs that are waiting for space can continue.
    """

    def __init__(self, store: RocksStore, compactor: Compactor, space: DiskSpace) -> None:
        self._store = store
        self._compactor = compactor
        self._space = space
        self._due: set[Family] = set()
        # The result of `deletions` and the store's written bytes when the last round of compactions started.
        self._deletions: object = None
        self._written_bytes = 0

    async def run_once(self, deletions: Callable[[], object]) -> None:
        """Compact if space is short. The result of `deletions` changes when a large part of the store is deleted."""
        if not self._space.shortage():
            return
        store, deleted = self._store, deletions()
        # Start another round once overwritten rows may make up a large part of the store.
        is_rewritten = store.written_bytes - self._written_bytes > table_bytes(store) // 2 + FREED_BYTES_MIN
        if is_rewritten or deleted != self._deletions:
            self._due, self._deletions, self._written_bytes = set(Family), deleted, store.written_bytes
        for family in sorted(self._due):
            if await self._compactor.try_compact(family):
                self._due.remove(family)


def deletions_in(replicas: Replicas) -> object:
    """Return a value that changes when a table, an index, a replica or a replica's spilled entries are deleted."""
    return {key: (len(one.state.dropped_tables), one.group.journal.spill.deletions) for key, one in replicas.items()}


async def keep_compacting(
    store: RocksStore, compactor: Compactor, host: NodeHost, monotonic: Callable[[], float]
) -> None:
    """Periodically compact dropped item versions, and the stream history once more than half of it is garbage."""
    largest = files_after = 0
    reclaimer = Reclaimer(store, compactor, host.space)
    while True:
        before_bytes = store.written_bytes
        await asyncio.sleep(INTERVAL_S)
        written_bytes = store.written_bytes - before_bytes
        await reclaimer.run_once(lambda: deletions_in(host.replicas))
        began_at = monotonic()
        await compact_versions(compactor, [replica.state.history for replica in host.replicas.values()])
        live, files = host.replicas.history_bytes(), table_bytes(store, Family.HISTORY)
        # Ignore files that the last compaction could not shrink, such as those of a snapshot being staged.
        largest = max(largest, live, 0 if files == files_after else files)
        is_due = files and is_worth_compacting(largest_bytes=largest, live_bytes=live, written_bytes=written_bytes)
        if is_due and await compactor.try_compact(Family.HISTORY, rewrites_all=False):
            largest, files_after = live, table_bytes(store, Family.HISTORY)
        await asyncio.sleep(9 * (monotonic() - began_at))


async def compact_versions(compactor: Compactor, histories: Iterable[History]) -> None:
    """Compact the version rows of each global table outbox that has dropped many versions.

    A RocksDB scan skips tombstones without yielding, even beyond the end of its range. Uncompacted tombstones would
    block the event loop for every page of a table copy, and for every scan that reaches the end of the preceding table.
    """
    for outbox in [outbox for history in histories for outbox in history.outboxes.values()]:
        count = outbox.forgotten_count
        is_due = count >= DROPPED_VERSIONS_MIN and not outbox.stored.forgotten_key
        if is_due and await compactor.try_compact(Family.DATA, *outbox.versions_range):
            outbox.forgotten_count -= count
