"""The operations CreateBackup, DescribeBackup, ListBackups and DeleteBackup."""

import math
from typing import Final

from dynamo.arns import table_arn
from dynamo.errors import DynamoError
from router.operations.call import Call
from router.operations.change_table import TableChange, still_in_use
from router.operations.tables import check_key, split_table_name
from runtime.json_type import Json
from runtime.pages import page_after
from services.archive.manifest import Manifest
from services.backups.descriptions import backup_description, backup_details, backup_summary, source_table
from services.backups.keys import DATA_KEYS, data_key_of, saved_form
from services.backups.records import Backup, all_backups, backup_id_of, find_backup, job_of, readers_of, wake_upkeep
from services.backups.recovery_api import find_table
from services.backups.start_recording import begin_recording, new_recording, recording_name
from services.global_tables.strong.journal import try_to_catch_up
from services.jobs.cluster import Cluster, Handler
from topology.base.job_kinds import BACKUP, TAKE_BACKUP
from topology.catalog.tables import TableInfo
from wire import catalog_pb2

PAGE_BACKUPS_MAX: Final = 100


async def create_backup(cluster: Cluster, call: Call, request: Json) -> Json:
    table = find_table(cluster, call, request["TableName"])
    manifest = await begin_backup(cluster, table, request["BackupName"], cluster.new_id())
    return {"BackupDetails": backup_details(manifest, "CREATING")}


async def begin_backup(
    cluster: Cluster, table: TableInfo, name: str, backup_id: str, *, is_archival: bool = False
) -> Manifest:
    """Start a backup, unless `backup_id` exists. The table's KMS key must be usable, except with `is_archival`."""
    cluster.require_archive()
    if not is_archival:
        check_key(table)
    if not table.is_active:
        raise DynamoError("TableInUseException", still_in_use(table.state, table.name).message)
    if table.global_table is not None and table.global_table.is_strong:
        # Catching up is best effort, so that an isolated region can still back up the data that it has.
        await try_to_catch_up(cluster, table)
    now_ms = cluster.clock.wall_ms()
    manifest = Manifest(backup_id, name, "SYSTEM" if is_archival else "USER", now_ms, source_table(table, now_ms))
    manifest.is_encrypted = table.encryption != catalog_pb2.NOT_ENCRYPTED
    job = job_of(TAKE_BACKUP, manifest)
    if (key := data_key_of(table)) is not None:
        # The backup keeps this key, even if the table's key changes before a worker starts the job.
        job.progress[DATA_KEYS] = [await saved_form(cluster, key)]

    def plan(table: TableInfo) -> TableChange | None:
        is_begun = recording_name(job.kind, job.id) in table.recordings
        return None if is_begun else TableChange(enable_streams=[new_recording(cluster, table, job)])

    if await cluster.jobs.get(BACKUP, backup_id) is None:
        await begin_recording(cluster, table, job, plan)
    return manifest


async def describe_backup(cluster: Cluster, _call: Call, request: Json) -> Json:
    backup = await find_backup(cluster, request["BackupArn"])
    return {"BackupDescription": backup_description(backup.manifest, backup.status)}


async def list_backups(cluster: Cluster, call: Call, request: Json) -> Json:
    """List the backups that match the request, oldest first."""
    region, name = split_table_name(request.get("TableName", ""), call.region)
    prefix = table_arn(region, name and f"{name}/")
    after = backup_id_of(request["ExclusiveStartBackupArn"]) if "ExclusiveStartBackupArn" in request else ""
    first_s, end_s = request.get("TimeRangeLowerBound", 0), request.get("TimeRangeUpperBound", math.inf)

    def is_wanted(one: Manifest) -> bool:
        is_in_time = first_s <= one.created_ms / 1000 < end_s
        return is_in_time and one.arn.startswith(prefix) and request.get("BackupType", "USER") in ("ALL", one.type)

    found = [backup for backup in await all_backups(cluster, adopts=True) if is_wanted(backup.manifest)]
    page, has_more = page_after(
        found, lambda one: one.manifest.backup_id, after, request.get("Limit", PAGE_BACKUPS_MAX)
    )
    more = {"LastEvaluatedBackupArn": page[-1].manifest.arn} if has_more else {}
    return {"BackupSummaries": [backup_summary(backup.manifest, backup.status) for backup in page], **more}


async def find_available(cluster: Cluster, arn: str) -> Backup:
    """Return a backup that is AVAILABLE. Raises BackupNotFoundException and BackupInUseException."""
    backup = await find_backup(cluster, arn)
    if backup.status != "AVAILABLE":
        raise DynamoError("BackupInUseException", f"Backup is being created: {arn}")
    return backup


def _is_awaited_by_archival(cluster: Cluster, backup_id: str) -> bool:
    """Whether a table that is being archived relies on this backup and is about to drop its rows."""
    problems = [table.key_problem for table in cluster.copy.tables.by_id.values() if table.key_problem is not None]
    return any(one.backup_id == backup_id and one.archival == catalog_pb2.ARCHIVAL_BACKING_UP for one in problems)


async def delete_backup(cluster: Cluster, call: Call, request: Json) -> Json:
    """Mark a backup as deleted. The upkeep job deletes its objects later."""
    backup = await find_available(cluster, request["BackupArn"])
    job = backup.job
    if await readers_of(cluster, job.id):
        raise DynamoError("BackupInUseException", f"Backup is being used to restore table: {backup.manifest.arn}")
    if _is_awaited_by_archival(cluster, job.id):
        raise DynamoError("BackupInUseException", f"Backup is being used to archive a table: {backup.manifest.arn}")
    if await cluster.jobs.update(job, {"spec": job.spec | {"is_deleted": True}}, same=("spec",)) is None:
        # Another request has changed the backup, usually by deleting it.
        return await delete_backup(cluster, call, request)
    await wake_upkeep(cluster)
    return {"BackupDescription": backup_description(backup.manifest, "DELETED")}


HANDLERS: Final[dict[str, Handler]] = {
    "CreateBackup": create_backup,
    "DeleteBackup": delete_backup,
    "DescribeBackup": describe_backup,
    "ListBackups": list_backups,
}
