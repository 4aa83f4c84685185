"""Reports details of backups, recovery and transfer jobs that the API lacks, for `trizone backup` and the console."""

from runtime.json_type import Json
from services.backups.records import Backup, all_backups
from services.backups.recovery_api import SETTING, has_recovery, window_of
from services.backups.start_recording import is_opening
from services.jobs.cluster import Cluster
from services.jobs.table import Job, ignoring
from topology.base.job_kinds import RECOVERY, TRANSFERS
from topology.catalog.tables import TableInfo


def _progress(job: Job, now_ms: int, **defaults: object) -> Json:
    shown = {name: job.progress.get(name, one) for name, one in {"done": 0.0, **defaults}.items()}
    problem = job.problem(now_ms, may_be_queued=job.kind != RECOVERY)
    is_queued = job.kind != RECOVERY and job.is_active and not job.owner and not problem
    return {"table_arn": job.spec["table_arn"], "problem": problem, "is_queued": is_queued, **shown}


def job_row(job: Job, now_ms: int) -> Json:
    """Describe a restore, export, import or bulk operation. `ended_ms` is 0 while it runs."""
    started_ms = int(job.id.partition("-")[0])
    # Restores store no outcome, so their end time is the time when the worker released the lease.
    ended_ms = round(1000 * job.progress.get("outcome", {}).get("EndTime", job.renewed_at_ms / 1000))
    return {
        "kind": job.kind,
        "id": job.id,
        "is_active": job.is_active,
        "is_cancelled": job.progress.get("status") == "CANCELLED",
        "started_ms": started_ms,
        "ended_ms": 0 if job.is_active else max(started_ms, ended_ms),
        **_progress(job, now_ms, items=0, failure=""),
    }


def _backup(backup: Backup, now_ms: int) -> Json:
    manifest = backup.manifest
    members = ("arn", "name", "type", "created_ms", "moment_ms", "expires_ms", "size_bytes", "is_encrypted")
    return {
        **{name: getattr(manifest, name) for name in members},
        **_progress(
            backup.job, now_ms, done=float(not backup.job.is_active), items=manifest.items, damage="", checked_ms=0
        ),
        "status": backup.status,
        "stored_bytes": manifest.chain.stored_bytes if manifest.chain else 0,
    }


async def _recovery(cluster: Cluster, table: TableInfo, job: Job) -> Json:
    window = await window_of(cluster, table)
    return _progress(job, cluster.clock.wall_ms(), checked_ms=0) | {
        "days": table.settings[SETTING]["Days"],
        "earliest_ms": window.earliest_ms,
        "latest_ms": window.latest_ms,
        "missing": window.missing,
        "stored_bytes": window.chain.stored_bytes,
        "activity": [(run.oldest_time >> 16, run.newest_time >> 16, run.versions) for run in window.chain.changes],
    }


async def overview(cluster: Cluster) -> Json:
    """Return the backups, recoveries and transfer jobs of all regions, without accessing the archive."""
    now_ms = cluster.clock.wall_ms()
    recorders = {job.id: job for job in await cluster.jobs.all_of(RECOVERY)}
    recoveries = []
    for table in filter(has_recovery, cluster.copy.tables.by_id.values()):
        job = recorders.get(table.settings[SETTING]["Id"])
        if job is not None and not is_opening(cluster, job):
            with ignoring("PointInTimeRecoveryUnavailableException"):
                recoveries.append(await _recovery(cluster, table, job))
    return {
        "backups": [_backup(backup, now_ms) for backup in await all_backups(cluster, adopts=False)],
        "recoveries": recoveries,
        "jobs": [job_row(job, now_ms) for kind in TRANSFERS for job in await cluster.jobs.all_of(kind)],
    }
