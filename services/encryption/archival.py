"""Archives a table whose KMS key has stayed unusable: takes a last backup, then lets the nodes drop the rows.

Invariants: every step is derived from the catalog and may be repeated; the rows and the usable data key are dropped
only after the backup is complete.
"""

from copy import deepcopy

from router.operations.change_table import TableChange
from router.operations.replicas.rules import check_leaving
from runtime.logs import get_logger
from services.backups.backup_api import begin_backup
from services.backups.recovery_api import SETTING as RECOVERY_SETTING
from services.global_tables.groups import change_same_table
from services.global_tables.membership import group_of
from services.jobs.cluster import Cluster
from services.kms.table_keys import set_key_problem
from topology.base.job_kinds import BACKUP
from topology.catalog.global_tables import own_member
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()


async def begin_archival(cluster: Cluster, table: TableInfo) -> None:
    """Mark a table as ARCHIVING.

    For a replica of a global table, this only makes the replica leave. Call it again once the replica has left.
    """
    if table.key_problem is None or not table.is_active:
        return
    if table.global_table is not None:
        await change_same_table(cluster, table, lambda now: _plan_leaving(now, cluster.clock.wall_ms()))
        return
    problem = deepcopy(table.key_problem)
    problem.archival, problem.backup_id = pb.ARCHIVAL_BACKING_UP, cluster.new_id()
    problem.archived_at_ms = cluster.clock.wall_ms()
    if (await set_key_problem(cluster, table, problem)).outcome == pb.CATALOG_OK:
        log.warning("table_archiving", table_id=table.table_id, backup=problem.backup_id)


def _plan_leaving(table: TableInfo, now_ms: int) -> TableChange | None:
    if table.global_table is None or table.key_problem is None:
        return None
    own = own_member(group := group_of(table))
    if own.state != pb.MEMBER_ACTIVE:
        return None
    check_leaving(group, now_ms)
    own.state, own.keeps_table = pb.MEMBER_LEAVING, True
    return TableChange(global_table=group)


async def continue_archival(cluster: Cluster, table: TableInfo) -> None:
    if table.key_problem is None or not table.is_active:
        return
    backup_id = table.key_problem.backup_id
    if await cluster.jobs.get(BACKUP, backup_id) is None:
        await begin_backup(cluster, table, f"{table.name}$ArchivedTableBackup", backup_id, is_archival=True)
    elif RECOVERY_SETTING in table.settings:
        await change_same_table(cluster, table, _plan_ending_recovery)
    else:
        problem = deepcopy(table.key_problem)
        problem.archival = pb.ARCHIVAL_DROPPING
        # The catalog rejects this command while anything still reads or rewrites the rows.
        await set_key_problem(cluster, table, problem)


def _plan_ending_recovery(table: TableInfo) -> TableChange:
    return TableChange({name: value for name, value in table.settings.items() if name != RECOVERY_SETTING})
