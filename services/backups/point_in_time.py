"""The job that records a table for point-in-time recovery, from the first base to the deletion of its objects.

Invariant: restores and exports that have started can finish, even if recovery is disabled or the table is deleted.
"""

import asyncio

from runtime.json_type import Json
from services.archive.chain import end_of_ms
from services.archive.manifest import Manifest
from services.archive.runs import Damaged
from services.backups.copying import copy_table
from services.backups.descriptions import source_table
from services.backups.expiry import expire_bases
from services.backups.objects import delete_objects, names_below
from services.backups.recording import Recording
from services.backups.records import readers_among, readers_of
from services.backups.recovery_api import DAYS_MAX, SETTING, recovery_root
from services.backups.shipping import Shipper
from services.backups.take_backup import publish, seal
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.settings.cluster import DAY_MS


async def run(context: Context, lease: Lease) -> None:
    cluster, job = context.cluster, lease.job
    await cluster.confirm()
    recording = Recording(context, lease, recovery_root(cluster, job.id))
    # Check `_is_needed` first, so that disabling recovery frees the nodes even while the archive is unreachable.
    if "manifest" not in job.progress and await _is_needed(recording):
        shipper = Shipper(recording, is_eager=True)
        async with shipper.following(), asyncio.TaskGroup() as group:
            maintaining = group.create_task(_maintain(recording, shipper))
            while await _is_needed(recording) and not _is_deleted(recording):
                await context.job_list.next_poll()
            maintaining.cancel()
        if _is_deleted(recording):
            await _seal_system_backup(recording, shipper)
    await publish(recording)
    while await readers_of(cluster, job.id):
        await context.job_list.next_poll()
    # In reverse order, the manifests are deleted before the objects that they list.
    await delete_objects(cluster, sorted(await names_below(cluster, recording.chain.root), reverse=True))


def _setting(recording: Recording) -> Json | None:
    """Return the table's recovery setting, or None if recovery is disabled or now uses another recording."""
    setting: Json = recording.table.settings.get(SETTING, {}) if recording.table else {}
    return setting if setting.get("Id") == recording.lease.job.id else None


def _is_deleted(recording: Recording) -> bool:
    return recording.table is not None and not recording.table.is_active and _setting(recording) is not None


async def _is_needed(recording: Recording) -> bool:
    if recording.table is None:
        return False
    return _setting(recording) is not None or bool(await readers_of(recording.cluster, recording.lease.job.id))


async def _seal_system_backup(recording: Recording, shipper: Shipper) -> None:
    cluster, table = recording.cluster, recording.table
    assert table is not None
    # Save the id, or each attempt would leave objects behind under a different id.
    backup_id = recording.progress.setdefault("backup_id", cluster.new_id())
    await recording.lease.save()
    now_ms = cluster.clock.wall_ms()
    name, expires_ms = f"{table.name}$DeletedTableBackup", now_ms + DAYS_MAX * DAY_MS
    manifest = Manifest(backup_id, name, "SYSTEM", now_ms, source_table(table, now_ms), expires_ms)
    for reader in await readers_of(cluster, recording.lease.job.id):
        await shipper.close(end_of_ms(reader.spec["source"]["time_ms"]))
    await seal(recording, shipper, manifest, await recording.partitions.now())


async def _maintain(recording: Recording, shipper: Shipper) -> None:
    recording.progress.setdefault("checked_ms", recording.cluster.clock.wall_ms())
    while True:
        try:
            await _run_due_tasks(recording, shipper)
        except Damaged:
            await recording.check()
        await recording.job_list.next_poll()


async def _run_due_tasks(recording: Recording, shipper: Shipper) -> None:
    job, chain, progress = recording.lease.job, recording.chain, recording.progress
    settings, now_ms = recording.cluster.settings.archive, recording.cluster.clock.wall_ms()
    await recording.encrypt()
    # A restore or an export that finds damage increments the revision to request a check.
    if now_ms - progress["checked_ms"] >= settings.check_interval_ms or progress.get("checked", 1) != job.revision:
        await recording.check()
        progress["checked"] = job.revision
    if chain.current_base is None or "copying" in progress:
        await copy_table(recording, shipper)
    await recording.compact()
    if chain.needs_new_base(now_ms, settings.base_interval_ms):
        runs = chain.recent()
        time = max(chain.bases[-1].valid_time, *(run.newest_time for run in runs))
        if len(runs) > 1:
            await recording.merge(runs)
        await shipper.close(time)
        chain.bases.append(await recording.write_base(chain.root, time))
    setting = _setting(recording)
    if setting is not None and not readers_among(recording.job_list.jobs, job.id):
        await expire_bases(recording, setting["Days"])
        if recording.has_garbage:
            await recording.sweep()
