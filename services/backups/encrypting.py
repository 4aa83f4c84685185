"""The job that waits until the archive has no plaintext of a newly encrypted table, and then updates the catalog.

This job encrypts nothing itself. Each archive object is encrypted by the only job that may delete the object: either
the job that recorded it or the upkeep job. Invariant: jobs that start after a table's encryption has begun write no
plaintext, so the wait ends.
"""

from dynamo.arns import table_arn
from router.operations.tables import SYSTEM_REGION
from services.backups.keys import ENCRYPTED_WITH
from services.backups.records import Backup, wake_upkeep
from services.backups.start_recording import recording_name
from services.backups.upkeep import is_to_be_encrypted
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job, jobs_in_catalog
from topology.base.job_kinds import BACKUP, ENCRYPT_ARCHIVE, RECOVERY, TAKE_BACKUP
from topology.catalog.tables import TableInfo
from wire import catalog_pb2


def _waiting_tables(cluster: Cluster) -> list[TableInfo]:
    return [table for table in cluster.copy.tables.with_background_work.values() if table.has_plaintext_archive]


async def follow_catalog(context: Context, jobs: list[Job]) -> None:
    """Add the ENCRYPT_ARCHIVE job if it does not exist and a table still has plaintext in the archive."""
    if not jobs and _waiting_tables(context.cluster):
        await context.jobs.put(Job(ENCRYPT_ARCHIVE, ENCRYPT_ARCHIVE, {}))


async def run(context: Context, _lease: Lease) -> None:
    """Run until no table has plaintext in the archive. Keeps no progress, because it only reads other jobs' state."""
    cluster = context.cluster
    await cluster.confirm()
    # Maps table ids to the backups that were in progress when this job first saw the table. These may be plaintext.
    early_backups: dict[int, set[str]] = {}
    woken_for: set[str] = set()
    while tables := _waiting_tables(cluster):
        recordings = await _recordings(cluster)
        # Read the backup records last. A record is added before its job ends, so no backup is missed.
        records = map(Backup.of, await cluster.jobs.all_of(BACKUP))
        readable = [one for one in records if is_to_be_encrypted(cluster, one) and "purged_ms" not in one.job.progress]
        if new := {one.job.id for one in readable} - woken_for:
            await wake_upkeep(cluster)
            woken_for |= new
        for table in tables:
            own = [job for job in recordings if _belongs_to(table, job)]
            early = early_backups.setdefault(table.table_id, {job.id for job in own if job.kind == TAKE_BACKUP})
            is_recording = any(_may_have_plaintext(job, early) for job in own)
            if not is_recording and not any(_belongs_to(table, backup.job) for backup in readable):
                end = catalog_pb2.EndPlaintextArchive(table_id=table.table_id)
                await cluster.command(catalog_pb2.CatalogCommand(end_plaintext_archive=end))
        if _waiting_tables(cluster):
            await context.job_list.next_poll()


async def _recordings(cluster: Cluster) -> list[Job]:
    """Return the backup and point-in-time recovery jobs, including jobs that so far exist only in the catalog."""
    begun = map(Job.from_catalog, jobs_in_catalog(cluster.copy).values())
    jobs = [job for job in begun if job.kind in (TAKE_BACKUP, RECOVERY)]
    jobs += await cluster.jobs.all_of(TAKE_BACKUP) + await cluster.jobs.all_of(RECOVERY)
    return list({recording_name(job.kind, job.id): job for job in jobs}.values())


def _belongs_to(table: TableInfo, job: Job) -> bool:
    """Whether `job` counts as one of `table`'s backup jobs when waiting for the archive to be encrypted.

    Every job counts for the system table of jobs, so that the backups of deleted tables are waited for too.
    """
    return table.region == SYSTEM_REGION or job.spec["table_arn"] == table_arn(table.region, table.name)


def _may_have_plaintext(job: Job, early_backups: set[str]) -> bool:
    return job.id in early_backups if job.kind == TAKE_BACKUP else ENCRYPTED_WITH not in job.progress
