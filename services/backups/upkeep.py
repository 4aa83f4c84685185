"""The job that maintains finished backups. It verifies and encrypts them, and purges deleted and expired ones.

There is one such job per cluster. Invariant: it runs as long as any backup record exists.
"""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from router.operations.tables import split_table_name
from runtime.logs import get_logger
from services.archive.encryption import EncryptedArchive, KeyUnavailable, UsableKey, is_encrypted
from services.archive.manifest import Manifest, backup_root, manifest_name, read_manifest, write_manifest
from services.archive.runs import Damaged
from services.archive.stores import ObjectMissing
from services.backups.keys import backup_key, backup_store, root_key_id
from services.backups.objects import delete_objects, find_damage, finish_write, names_below
from services.backups.records import Backup, readers_of
from services.jobs.agreed_time import agreed_time_ms
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.waiting import wait_for_event
from topology.base.job_kinds import BACKUP, RECOVERY
from wire.catalog_pb2 import NOT_ENCRYPTED

log = get_logger()

POLL_MS: Final = 60_000
CATALOG_POLL_S: Final = 1.0
# How long a deleted backup's record is kept. This must outlast a router's concurrent adoption of the manifest.
TOMBSTONE_MS: Final = 60_000


async def run(context: Context, lease: Lease) -> None:
    cluster, interval_ms = context.cluster, context.settings.archive.check_interval_ms
    # Refresh the catalog, because the job may have been woken by the encryption of a table.
    await cluster.confirm()
    while not lease.stopping.is_set() and (records := await cluster.jobs.all_of(BACKUP)):
        now_ms, encrypts_all = cluster.clock.wall_ms(), cluster.copy.tables.encryption.encrypts_all
        for backup in map(Backup.of, records):
            if backup.is_deleted(now_ms):
                # Only expiry depends on a clock, so only that needs the nodes' agreement.
                if backup.job.spec.get("is_deleted") or backup.is_deleted(await agreed_time_ms(cluster)):
                    await _purge(cluster, backup)
            elif not lease.stopping.is_set() and is_to_be_encrypted(cluster, backup):
                await _encrypt(cluster, lease, backup)
            elif not lease.stopping.is_set() and await _needs_check(cluster, backup):
                await _check(cluster, backup)
        await _sleep(cluster, lease, min(POLL_MS, interval_ms) / 1000, encrypts_all)


async def _sleep(cluster: Cluster, lease: Lease, seconds: float, encrypts_all: bool) -> None:
    """Sleep, but stop early if the catalog's `encrypts_all` setting no longer equals the argument.

    The setting is polled, because a change of it does not always wake this job.
    """
    until_s = cluster.clock.monotonic() + seconds
    while not lease.stopping.is_set() and encrypts_all == cluster.copy.tables.encryption.encrypts_all:
        left_s = until_s - cluster.clock.monotonic()
        await wait_for_event(lease.stopping, min(left_s, CATALOG_POLL_S))
        if left_s <= CATALOG_POLL_S:
            return


async def _purge(cluster: Cluster, backup: Backup) -> None:
    job = backup.job
    if "purged_ms" in job.progress:
        is_due = cluster.clock.wall_ms() - job.progress["purged_ms"] >= TOMBSTONE_MS
        if is_due and not await _may_be_published_again(cluster, job.id):
            # Delete the manifest again. If the recovery job has rewritten it, it would be adopted as a backup.
            await delete_objects(cluster, [manifest_name(job.id)])
            await cluster.jobs.discard(job)
    elif not await readers_of(cluster, job.id):
        await delete_objects(cluster, [manifest_name(job.id), *await names_below(cluster, backup_root(job.id))])
        await cluster.jobs.update(job, {"progress": {"purged_ms": cluster.clock.wall_ms()}}, same=("id",))


async def _may_be_published_again(cluster: Cluster, backup_id: str) -> bool:
    """Whether an unfinished recovery job made this backup, which is then the last backup of a deleted table.

    If the backup's record were removed now, that job would add it again.
    """
    jobs = await cluster.jobs.all_of(RECOVERY, unfinished=True)
    return any(job.progress.get("backup_id") == backup_id for job in jobs)


def is_to_be_encrypted(cluster: Cluster, backup: Backup) -> bool:
    """Whether a backup is in plaintext although its table is encrypted, or all tables are."""
    tables, manifest = cluster.copy.tables, backup.manifest
    if manifest.is_encrypted or not tables.encryption.root_key_id:
        return False
    table = tables.find(*split_table_name(manifest.table["TableArn"], ""))
    if table is not None and table.uuid == manifest.table["TableId"]:
        return table.encryption != NOT_ENCRYPTED
    # Leave an adopted backup in plaintext, because the cluster that made it may have a different root key.
    return tables.encryption.encrypts_all and not backup.job.spec.get("is_adopted")


async def _encrypt(cluster: Cluster, lease: Lease, backup: Backup) -> None:
    """Encrypt a backup's objects and then its manifest, so that the manifest never claims encryption too early."""
    job, manifest = backup.job, replace(backup.manifest, is_encrypted=True)
    store = EncryptedArchive(cluster.stores.archive, cluster.root_key, write_key=root_key_id(cluster))
    for name in await names_below(cluster, backup_root(job.id)):
        lease.check()
        await finish_write(cluster, store.encrypt_in_place, name)
    # Another cluster that shares the archive may have deleted the backup, or encrypted it with its own root key.
    with suppress(ObjectMissing):
        if not is_encrypted(await cluster.offload(cluster.stores.archive.get, manifest_name(job.id))):
            lease.check()
            await finish_write(cluster, write_manifest, store, manifest)
    # `same` skips this update if a client has deleted the backup in the meantime.
    await cluster.jobs.update(job, {"spec": job.spec | {"manifest": manifest.to_json()}}, same=("spec",))


async def _needs_check(cluster: Cluster, backup: Backup) -> bool:
    """Whether the check interval has passed, or the object that was damaged has been repaired."""
    progress, manifest = backup.job.progress, backup.manifest
    if cluster.clock.wall_ms() - progress["checked_ms"] >= cluster.settings.archive.check_interval_ms:
        return True
    if damage := progress.get("damage"):
        return not await _find_damage(cluster, manifest, [name for name in manifest.object_names() if name in damage])
    return False


async def _find_damage(cluster: Cluster, manifest: Manifest, names: list[str]) -> str:
    """Return the first damage found, or "". If an object's key is unavailable, only its checksum is verified."""
    keys: list[UsableKey] = []
    try:
        keys = await backup_key(cluster, manifest)
    except KeyUnavailable as error:
        log.warning("backup_key_unavailable", backup=manifest.arn, reason=str(error))
    store = backup_store(cluster, manifest, keys)
    for name in names:
        with suppress(KeyUnavailable):
            if damage := await find_damage(cluster, store, [name]):
                return damage
    return ""


async def _check(cluster: Cluster, backup: Backup) -> None:
    manifest, store = backup.manifest, backup_store(cluster, backup.manifest)
    damage = await _find_damage(cluster, manifest, manifest.object_names())
    if damage:
        log.error("backup_damaged", backup=manifest.arn, reason=damage)
    else:
        with suppress(KeyUnavailable):
            try:
                await cluster.offload(read_manifest, store, manifest.backup_id)
            except Damaged as error:
                await cluster.offload(write_manifest, store, manifest)
                log.warning("manifest_written_again", backup=manifest.arn, reason=str(error))
    progress = {"checked_ms": cluster.clock.wall_ms(), "damage": damage}
    await cluster.jobs.update(backup.job, {"progress": progress}, same=("id",))
