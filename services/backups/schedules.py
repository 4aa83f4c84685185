"""The job of a backup schedule. It takes a backup at each due time, and deletes backups that newer ones replace.

Invariant: a backup's id consists of its due time and a hash of the schedule and table. So a worker that repeats a step
creates no second backup, and a client's backup is never mistaken for a scheduled one, whatever its name.
"""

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
# Poll even when idle: the wall clock may jump, and a backup that was being restored may have become deletable.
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
    """Return the time up to which all due backups have been started."""
    return int(max(job.spec["first_ms"] - 1, job.progress.get("last_ms", 0)))


async def _step(cluster: Cluster, lease: Lease, timetable: Timetable) -> bool:
    """Delete surplus backups, and start a backup if one is due. Return whether a backup is in progress."""
    job, spec = lease.job, lease.job.spec
    job.progress.update(next_ms=timetable.next_after(_handled_until_ms(job)), revision=job.revision)
    await cluster.confirm()
    table = cluster.copy.tables.find(spec["region"], spec["table"])
    if table is None:
        raise resource_not_found(f"table {spec['table']} not found")
    # Include the table id, so that backups of a recreated, empty table do not replace those of the deleted table.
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
    # Take one backup at a time, or they would pile up while the archive is unreachable.
    if any(backup["status"] == "CREATING" for backup in own):
        return True
    # Use the steady clock. A backup dated in the future would stall the schedule and count as the newest one.
    due_ms = timetable.due(_handled_until_ms(job), cluster.steady_clock.wall_ms())
    if due_ms is None:
        return False
    lease.check()
    await begin_backup(cluster, table, dated_name(f"{table.name}-{spec['name']}", due_ms), f"{due_ms:014}-{mark}")
    job.progress.update(last_ms=due_ms, next_ms=timetable.next_after(due_ms))
    await lease.save()
    return True
