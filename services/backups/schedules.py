"""The job of a schedule: a backup for each due time, and the deletion of those that newer ones replace.

Invariant: a backup's id is its due time and a mark of schedule and table. So a worker that repeats its predecessor's
step makes no second backup, and no name that a client chooses makes a backup the schedule's.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

from dynamo.errors import DynamoError, resource_not_found
from services.backups.backup_api import begin_backup
from services.backups.records import all_backups
from services.backups.timetable import Timetable, dated_name, surplus
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.kinds import Declined
from services.jobs.leases import Lease
from services.jobs.table import Job, ignoring
from services.jobs.waiting import wait_for_event

BUSY_POLL_S: Final = 1.0
# The wall clock may jump, and a backup that was being restored may have become free.
IDLE_POLL_S: Final = 60.0


async def run(context: Context, lease: Lease) -> None:
    cluster, job, progress = context.cluster, lease.job, lease.job.progress
    try:
        timetable = await cluster.offload(Timetable, job.spec["cron"], job.spec["timezone"])
    except ValueError as error:
        progress["problem"] = str(error)
        raise Declined from error
    while not lease.stopping.is_set():
        pause_s = BUSY_POLL_S
        try:
            if not await _step(cluster, lease, timetable):
                pause_s = min(IDLE_POLL_S, (progress["next_ms"] - cluster.steady_clock.wall_ms()) / 1000)
            progress.pop("problem", None)
        except DynamoError as error:
            progress["problem"] = error.message
        await wait_for_event(lease.stopping, pause_s)


def _handled_until_ms(job: Job) -> int:
    """Up to when nothing is due any more."""
    return int(max(job.spec["first_ms"] - 1, job.progress.get("last_ms", 0)))


async def _step(cluster: Cluster, lease: Lease, timetable: Timetable) -> bool:
    """Whether a backup is under way."""
    job, spec = lease.job, lease.job.spec
    job.progress.update(next_ms=timetable.next_after(_handled_until_ms(job)), revision=job.revision)
    await cluster.confirm()
    table = cluster.copy.tables.find(spec["region"], spec["table"])
    if table is None:
        raise resource_not_found(f"table {spec['table']} not found")
    # With the table's id: backups of an empty successor must not replace those of a table that was deleted.
    mark = blake2b(f"{spec['mark']} {table.table_id}".encode(), digest_size=4).hexdigest()
    own = [
        {"arn": one.manifest.arn, "status": one.status, "damage": one.job.progress.get("damage")}
        for one in await all_backups(cluster, adopts=False)
        if one.job.id.endswith(mark) and one.job.spec["table_arn"] == spec["table_arn"]
    ]
    for backup in surplus(own, spec["keep"]):
        lease.check()
        with ignoring("BackupInUseException", "BackupNotFoundException"):
            await cluster.client.call("DeleteBackup", BackupArn=backup["arn"])
    # One at a time, or they would pile up while the archive is away.
    if any(backup["status"] == "CREATING" for backup in own):
        return True
    # A backup that is dated in the future would stop the schedule until then, and count as newer than all others.
    due_ms = timetable.due(_handled_until_ms(job), cluster.steady_clock.wall_ms())
    if due_ms is None:
        return False
    lease.check()
    await begin_backup(cluster, table, dated_name(f"{table.name}-{spec['name']}", due_ms), f"{due_ms:014}-{mark}")
    job.progress.update(last_ms=due_ms, next_ms=timetable.next_after(due_ms))
    await lease.save()
    return True
