"""Lists and finds backups. One in progress has a job. A finished one has a manifest in the archive, and a record in the
jobs table.

Invariants: a backup is CREATING as long as its job exists. A manifest without a record is adopted, which means that a
record is added for it. That is how a new cluster finds an old cluster's backups. When a backup is deleted, its record
is removed after its manifest, so that the manifest is not adopted again.
"""

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from dynamo.arns import in_own_account
from dynamo.errors import DynamoError, validation
from runtime.threads import run_within
from services.archive.encryption import EncryptedArchive, KeyUnavailable
from services.archive.manifest import BACKUP_ID, Manifest, backup_ids, read_manifest
from services.archive.runs import Damaged
from services.archive.stores import StoreUnavailable
from services.jobs.cluster import Cluster
from services.jobs.table import Job, begun_jobs, jobs_in_catalog
from services.kms.root import start_encryption
from topology.base.job_kinds import BACKUP, READERS, TAKE_BACKUP, UPKEEP

# The timeout for listing the archive. After it, ListBackups returns only the backups that already have records.
LISTING_S_MAX: Final = 3.0


@dataclass(frozen=True, slots=True)
class Backup:
    """A job of kind TAKE_BACKUP (in progress) or BACKUP (finished), with its parsed manifest."""

    job: Job
    manifest: Manifest

    @staticmethod
    def of(job: Job) -> Backup:
        return Backup(job, Manifest.from_json(job.spec["manifest"]))

    @property
    def status(self) -> str:
        return "CREATING" if self.job.kind == TAKE_BACKUP else "AVAILABLE"

    def is_deleted(self, now_ms: int) -> bool:
        """Whether a client has deleted the backup, or it has expired."""
        return self.job.spec.get("is_deleted") or 0 < self.manifest.expires_ms <= now_ms


def job_of(kind: str, manifest: Manifest, checked_ms: int = 0) -> Job:
    spec = {"table_arn": in_own_account(manifest.table["TableArn"]), "manifest": manifest.to_json()}
    return Job(kind, manifest.backup_id, spec, {"checked_ms": checked_ms}, is_active=kind == TAKE_BACKUP)


async def wake_upkeep(cluster: Cluster) -> None:
    await cluster.jobs.wake(UPKEEP)


async def add_records(
    cluster: Cluster, manifests: list[Manifest], checked_ms: int = 0, *, is_adopted: bool = False
) -> list[Job]:
    """Add records for backups whose manifests are in the archive. `is_adopted` means that another cluster took them."""
    jobs = [job_of(BACKUP, manifest, checked_ms) for manifest in manifests]
    for job in jobs:
        if is_adopted:
            job.spec["is_adopted"] = True
        await cluster.jobs.put(job)
    if jobs:
        await wake_upkeep(cluster)
    return jobs


async def _adopt(cluster: Cluster, unknown_ids: list[str]) -> tuple[list[Job], list[str]]:
    """Add records for unknown manifests. Return the new records, and the reasons why encrypted backups were skipped."""
    manifests: list[Manifest] = []
    problems = []
    store = EncryptedArchive(cluster.stores.archive, cluster.root_key)
    for backup_id in unknown_ids:
        try:
            with suppress(Damaged):
                manifests.append(await cluster.offload(read_manifest, store, backup_id))
        except KeyUnavailable as error:
            problems.append(str(error))
    if any(manifest.is_encrypted for manifest in manifests):
        try:
            # A record contains the names of the key attributes, so the job table must be encrypted first.
            await start_encryption(cluster)
        except DynamoError as error:
            problems.append(error.message)
            manifests = [manifest for manifest in manifests if not manifest.is_encrypted]
    return await add_records(cluster, manifests, is_adopted=True), problems


async def all_backups(cluster: Cluster, *, adopts: bool) -> list[Backup]:
    """Return all backups that are not deleted, oldest first. With `adopts`, also adopt unknown manifests."""
    # Read in this order, so that a backup that finishes between the reads appears twice instead of being missed.
    begun, taken = begun_jobs(cluster.copy, TAKE_BACKUP), await cluster.jobs.all_of(TAKE_BACKUP)
    jobs = begun | {job.id: job for job in await cluster.jobs.all_of(BACKUP) + taken}
    if adopts:
        with suppress(StoreUnavailable, TimeoutError):
            found = await run_within(cluster.offload, LISTING_S_MAX, backup_ids, cluster.stores.archive)
            adopted, _ = await _adopt(cluster, [one for one in found if one not in jobs])
            jobs |= {job.id: job for job in adopted}
    backups = [Backup.of(job) for _, job in sorted(jobs.items())]
    return [backup for backup in backups if not backup.is_deleted(cluster.clock.wall_ms())]


def backup_id_of(arn: str) -> str:
    """Extract the backup id from an ARN. Raises ValidationException."""
    table, _, backup_id = arn.partition("/backup/")
    if not (table.startswith("arn:") and backup_id):
        raise validation("Invalid Backup ARN")
    return backup_id


async def find_backup(cluster: Cluster, arn: str) -> Backup:
    """Find a backup by ARN. Raises BackupNotFoundException, or ValidationException if its root key is unavailable."""
    backup_id, jobs = arn.rpartition("/")[2], cluster.jobs
    if BACKUP_ID.fullmatch(backup_id):
        begun = begun_jobs(cluster.copy, TAKE_BACKUP).get(backup_id)
        job = await jobs.get(TAKE_BACKUP, backup_id) or await jobs.get(BACKUP, backup_id) or begun
        found, problems = ([job], []) if job else await _adopt(cluster, [backup_id])
        if problems:
            raise validation(f"Backup {arn} is encrypted and cannot be read: {problems[0]}")
        for backup in map(Backup.of, found):
            if backup.manifest.arn == arn and not backup.is_deleted(cluster.clock.wall_ms()):
                return backup
    raise DynamoError("BackupNotFoundException", f"Backup not found: {arn}")


def readers_among(jobs: list[Job], source_id: str) -> list[Job]:
    """Return the restores and exports in `jobs` that are still reading the given backup or recording."""
    readers = [job for job in jobs if job.kind in READERS and job.is_active and not job.progress.get("has_read")]
    return [job for job in readers if job.spec["source"]["id"] == source_id]


async def readers_of(cluster: Cluster, source_id: str) -> list[Job]:
    """Fetch the restores and exports that are reading a source, including restores that are only in the catalog."""
    jobs = [Job.from_catalog(job) for job in jobs_in_catalog(cluster.copy).values()]
    for kind in READERS:
        jobs += await cluster.jobs.all_of(kind, unfinished=True)
    return readers_among(jobs, source_id)
