"""Rids the store of trimmed stream records and dropped versions: RocksDB compacts only while more is written.

Started by node.process. Invariant: it takes at most a tenth of the time, in a thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from node.group_ranges import group_ranges
from node.host import NodeHost
from node.machine.history import History
from node.storage.rocks import RocksStore
from replication.ports import Family

INTERVAL_S = 5.0
FREED_BYTES_MIN = 1024 * 1024
# A store that takes so much between two looks compacts by itself. To ask for it flushes all families as well, which
# a table with recovery would pay for with every run that is shipped.
BUSY_BYTES = 1024 * 1024
BUSY_FREED_BYTES_MIN = 64 * 1024 * 1024
# Of one outbox. A scan takes about three milliseconds to step over so many.
FORGOTTEN_COUNT_MIN = 16_384


def is_worth_compacting(*, largest_bytes: int, live_bytes: int, written_bytes: int) -> bool:
    """Of a history: its size at most since the last compaction, its size now, and what the store took since a look."""
    return largest_bytes > 2 * live_bytes + (BUSY_FREED_BYTES_MIN if written_bytes >= BUSY_BYTES else FREED_BYTES_MIN)


async def keep_compacting(store: RocksStore, host: NodeHost, monotonic: Callable[[], float]) -> None:
    """Until cancelled, compact versions, and the history when it has shrunk by half or its files are twice its size."""
    largest = files_after = 0
    while True:
        before_bytes = store.written_bytes
        await asyncio.sleep(INTERVAL_S)
        written_bytes = store.written_bytes - before_bytes
        began_at = monotonic()
        await compact_versions(store, [replica.state.history for replica in host.replicas.values()])
        live, files = host.replicas.history_bytes(), _file_bytes(store)
        # Files that a compaction could not shrink, such as those of a snapshot being staged, are no reason for another.
        largest = max(largest, live, 0 if files == files_after else files)
        if files and is_worth_compacting(largest_bytes=largest, live_bytes=live, written_bytes=written_bytes):
            # One partition at a time: a node that stops must wait for the thread.
            for start, end in group_ranges(store):
                await asyncio.to_thread(store.compact, Family.HISTORY, start, end)
            largest, files_after = live, _file_bytes(store)
        await asyncio.sleep(9 * (monotonic() - began_at))


async def compact_versions(store: RocksStore, histories: Iterable[History]) -> None:
    """Where a horizon has dropped many of them.

    A scan steps over deleted rows without a pause, and past its own end. Each page of a copy would stop the event loop
    for all of them, as would each scan that reaches the end of the table before them.
    """
    for outbox in [outbox for history in histories for outbox in history.outboxes.values()]:
        if outbox.forgotten_count >= FORGOTTEN_COUNT_MIN and not outbox.stored.forgotten_key:
            outbox.forgotten_count = 0
            await asyncio.to_thread(store.compact, Family.DATA, *outbox.versions_range, rewrites_all=True)


def _file_bytes(store: RocksStore) -> int:
    return int(store.property_text(Family.HISTORY, "live-sst-files-size") or 0)
