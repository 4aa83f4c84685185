"""Copies a table from its partitions into a base, which is a full copy of the table in the archive.

The copy is rate limited, and resumes where an earlier worker stopped. Invariant: a base is used only if it was read
entirely from snapshots, or if all changes since the copy began were recorded.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Final

from services.archive.chain import Base
from services.archive.replay import fraction_before, rewound
from services.archive.runs import OBJECT_BYTES, Damaged, Version
from services.backups.partitions import States
from services.backups.recording import Recording
from services.backups.shipping import Shipper
from services.jobs.cluster import PartitionMoved
from wire import data_pb2

# The factor by which a copy slows down while the cluster is busy with writes.
BUSY_SLOWDOWN: Final = 4


class _GapInChanges(Exception):
    """The copy is inconsistent: it has read items newer than the partitions' snapshots, and the changes since those
    snapshots are incomplete because the recording was paused.
    """


async def copy_table(recording: Recording, shipper: Shipper) -> Base:
    """Copy the table, and add the copy to the archive chain as a base (a full snapshot).

    This creates the chain's first base, and a new base after objects were damaged.
    """
    chain, progress = recording.chain, recording.progress
    if "copying" not in progress:
        # After damage, the new base must include every change that the lost runs contained.
        await _begin(recording, shipper, await recording.partitions.now() if chain.bases else 0)
    while True:
        try:
            base = await _continue_copy(recording, shipper)
            break
        except _GapInChanges:
            await recording.partitions.mark_all(data_pb2.RecordingMark(resumes=True))
            await _begin(recording, shipper, await recording.partitions.now())
    if recording.has_old_items and not chain.bases:
        with suppress(Damaged):
            base = await _rewind_to_opening(recording, shipper, base)
    chain.bases.append(base)
    del progress["copying"]
    progress["done"] = 1.0
    await recording.lease.save()
    return base


async def _begin(recording: Recording, shipper: Shipper, complete_time: int) -> None:
    await shipper.close(complete_time)
    recording.progress |= {"copying": Base(complete_time=complete_time), "cursor": ""}


async def _continue_copy(recording: Recording, shipper: Shipper) -> Base:
    """Copy from the saved cursor until the base is complete. Raises _GapInChanges."""
    progress = recording.progress
    base: Base = progress["copying"]
    with recording.new_segment() as segment:
        async for versions in _objects(recording, shipper, base, bytes.fromhex(progress["cursor"])):
            await recording.append_object(recording.chain.root, base.run, segment, versions)
            cursor = versions[-1][0]
            progress |= {"cursor": cursor.hex(), "done": fraction_before(cursor), "items": base.run.versions}
            await recording.compact()
    _check_for_gap(base, await recording.partitions.states())
    return base


def _check_for_gap(base: Base, states: States) -> None:
    is_late = base.valid_time > max(state.opened_time for state in states.values())
    if is_late and any(state.gap_end > base.complete_time for state in states.values()):
        raise _GapInChanges


async def _rewind_to_opening(recording: Recording, shipper: Shipper, base: Base) -> Base:
    """Undo the changes made during the first full copy, so that clients can restore to the start of the recording."""
    chain, opened_time = recording.chain, await recording.partitions.opened_time()
    if base.valid_time == opened_time:
        return base
    await shipper.close(base.valid_time)
    items = rewound(await recording.store(), chain.root, base.run, list(chain.changes))
    return Base(await recording.write_run(chain.root, items, compacts=True), 0, opened_time)


async def _objects(recording: Recording, shipper: Shipper, base: Base, after: bytes) -> AsyncIterator[list[Version]]:
    """Yield the items after the key `after`, in lists that each fill one object."""
    cluster = recording.cluster
    versions: list[Version] = []
    size_bytes, began_s = 0, cluster.clock.monotonic()
    async for rows in _pages(recording, base, after):
        keys, records = rows.keys[:], rows.items[:]
        versions += [(key, 0, record) for key, record in zip(keys, records, strict=True)]
        page_bytes = sum(map(len, keys + records))
        size_bytes += page_bytes
        if size_bytes >= OBJECT_BYTES:
            yield versions
            versions, size_bytes = [], 0
        # Recording old items slows down writers until the copy ends, so in that case do not slow the copy down.
        slowdown = BUSY_SLOWDOWN if shipper.is_cluster_busy and not recording.has_old_items else 1
        due_s = began_s + slowdown * page_bytes / cluster.settings.archive.copy_bytes_per_s
        await asyncio.sleep(max(0.0, due_s - cluster.clock.monotonic()))
        began_s = cluster.clock.monotonic()
    if versions:
        yield versions


async def _pages(recording: Recording, base: Base, after: bytes) -> AsyncIterator[data_pb2.Rows]:
    """Yield pages of the items after the key `after`, and advance the base's `valid_time`. Raises _GapInChanges."""
    partitions = recording.partitions
    states = await partitions.states()
    opened_time = max(state.opened_time for state in states.values())
    base.valid_time = max(base.valid_time, opened_time)
    start = after
    while True:
        # Look up the partition for each page, because a split may have moved the rest of its range to a child.
        partition_map = recording.cluster.partition_map
        partition, _, end = partition_map.slices(start, b"")[0]
        if partition not in states:
            states = await partitions.states()
        time_min = states[partition].applied_time if base.complete_time else 0
        # Once any page has come from the live table, reading snapshots has no benefit.
        from_snapshot = not time_min and base.valid_time == opened_time
        splits = partition_map.splits[partition]
        try:
            page = await partitions.items(partition, splits, after, time_min, from_snapshot=from_snapshot)
        except PartitionMoved:
            continue
        base.valid_time = max(base.valid_time, page.time)
        _check_for_gap(base, states)
        if page.rows.keys:
            start = after = page.rows.keys[-1]
            yield page.rows
        elif end:
            start = end
        else:
            return
