"""The job of CreateBackup. The recovery job also uses `seal` and `publish` for the last backup of a deleted table.

Invariant: a backup is read back completely before its manifest is written. The manifest's content is saved in the job
first, so a deposed worker can only write the same manifest.
"""

from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Final

from dynamo.records import record_size
from services.archive.chain import Chain, end_of_ms
from services.archive.encryption import UsableKey
from services.archive.manifest import Manifest, backup_root, write_manifest
from services.archive.replay import Replay
from services.archive.runs import Damaged
from services.backups.copying import copy_table
from services.backups.keys import backup_store
from services.backups.objects import delete_objects, names_below
from services.backups.recording import Recording
from services.backups.records import Backup, add_records
from services.backups.shipping import Shipper
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from topology.base.job_kinds import BACKUP
from wire import data_pb2

# The number of items that are counted in one thread call.
STEP_ITEMS: Final = 2048


async def run(context: Context, lease: Lease) -> None:
    await context.cluster.confirm()
    recording = Recording(context, lease, backup_root(lease.job.id))
    if await _needs_copy(recording):
        shipper = Shipper(recording, is_eager=False)
        async with shipper.following():
            await _pause(recording, shipper)
            await seal(recording, shipper, Backup.of(lease.job).manifest, 0)
    await publish(recording)


def is_recording_changes(_context: Context, job: Job) -> bool:
    """Whether the nodes may still be recording the table's writes for this backup."""
    return "is_paused" not in job.progress


async def pause_while_queued(context: Context, lease: Lease) -> None:
    """Pause a queued backup's recording, so that the writes to a busy table do not pile up on the nodes."""
    await context.cluster.confirm()
    recording = Recording(context, lease, backup_root(lease.job.id))
    if await _needs_copy(recording):
        await _pause(recording, Shipper(recording, is_eager=False))
    recording.progress["is_paused"] = True
    lease.stopping.set()


async def _needs_copy(recording: Recording) -> bool:
    # If a record exists, a schedule has restarted a backup that is already complete. Its objects must not change.
    has_record = await recording.cluster.jobs.get(BACKUP, recording.lease.job.id) is not None
    return recording.table is not None and "manifest" not in recording.progress and not has_record


async def _pause(recording: Recording, shipper: Shipper) -> None:
    """Stop recording the table's changes, which slows down writers.

    The backup is copied from the partitions' snapshots of the table, and needs no later changes while those exist.
    """
    has_begun = "copying" in recording.progress or bool(recording.chain.bases)
    if not has_begun:
        await shipper.close_opening()
        await recording.partitions.mark_all(data_pb2.RecordingMark(pauses=True))


async def seal(recording: Recording, shipper: Shipper, manifest: Manifest, time_min: int) -> None:
    """Complete a backup as of the first available time at or after `time_min`, and put its manifest in the progress."""
    root, chain = backup_root(manifest.backup_id), recording.chain
    is_own = chain.root == root
    if is_own:
        # Encrypt now, while there are almost no objects to read.
        await recording.encrypt()
    # Ship the changes up to the opening time before the copy, while there are still few of them.
    await shipper.close_opening()
    while "manifest" not in recording.progress:
        base = chain.current_base or await copy_table(recording, shipper)
        time = end_of_ms(max(time_min, base.valid_time) >> 16)
        await shipper.close(time)
        await recording.compact()
        key = await (recording.encrypt() if is_own else recording.write_key())
        data_key = key.wrapped if isinstance(key, UsableKey) else None
        manifest = replace(manifest, is_encrypted=key is not None, data_key=data_key)
        try:
            own = chain if is_own else Chain(root, [await recording.write_base(root, time)], [], time)
            replay = Replay(await recording.store(), own, time)
            final, items = replace(manifest, moment_ms=time >> 16, chain=replay.chain), replay.items()
            while sizes := await recording.cluster.offload(_next_sizes, items):
                final.items += len(sizes)
                final.size_bytes += sum(sizes)
            recording.progress["manifest"] = final.to_json()
        except Damaged:
            await recording.check()


def _next_sizes(items: Iterator[tuple[bytes, bytes]]) -> list[int]:
    return [record_size(record) for _, record in islice(items, STEP_ITEMS)]


async def publish(recording: Recording) -> None:
    """If the job's progress has a finished manifest, write it and add the backup's record. Then end the stream."""
    cluster, progress = recording.cluster, recording.progress
    if recording.table is None:
        return
    if "manifest" in progress:
        manifest = Manifest.from_json(progress["manifest"])
        await recording.lease.save()
        # If an earlier attempt added the record, leave the objects alone: the upkeep job may have encrypted them.
        if await cluster.jobs.get(BACKUP, manifest.backup_id) is None:
            found = await names_below(cluster, backup_root(manifest.backup_id))
            await delete_objects(cluster, sorted(set(found).difference(manifest.object_names())))
            recording.lease.check()
            await cluster.offload(write_manifest, backup_store(cluster, manifest), manifest)
        recording.lease.check()
        await add_records(cluster, [manifest], cluster.clock.wall_ms())
    await recording.end_stream()
