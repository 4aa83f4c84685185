"""Writes a member's view of its global table (the `group`) to the local catalog.

Invariant: the group, outbox, job and stream are created by one catalog command, so none exists without the others.
"""

from dataclasses import replace
from uuid import UUID

from dynamo.errors import limit_exceeded
from router import limits
from router.operations.change_table import ChangePlanner, TableChange, info_of, still_in_use
from router.operations.replicas.encryption import founding_values
from router.operations.replicas.shared_settings import share
from router.operations.replicas.table_settings import scaling_values, values_of
from router.operations.stream_specification import plan_stream
from services.global_tables.membership import Edit, merge_group, next_membership, record_contact
from services.jobs.cluster import Cluster
from services.jobs.table import Job
from topology.catalog.global_tables import REPLICATION, job_id_of, outbox_name, own_member
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb


def new_member_id(cluster: Cluster) -> int:
    """Return a random 64-bit member id. It is never 0, because these bytes include the UUID's variant bits."""
    return int.from_bytes(UUID(cluster.services.new_uuid()).bytes[8:], "big")


def new_group(cluster: Cluster, region: str, *, is_strong: bool = False, is_legacy: bool = False) -> pb.GlobalTable:
    first = pb.Member(id=new_member_id(cluster), region=region, state=pb.MEMBER_ACTIVE, is_copied=True)
    return pb.GlobalTable(
        id=cluster.services.new_uuid(),
        own_id=first.id,
        members=[first],
        is_strong=is_strong,
        is_legacy=is_legacy,
        created_at_ms=cluster.clock.wall_ms(),
    )


def new_outbox(cluster: Cluster, table_name: str, group: pb.GlobalTable) -> pb.Stream:
    """Return the definition of a member's outbox and job, for a catalog command. Raises LimitExceededException."""
    if len(cluster.copy.recordings) >= limits.RECORDINGS_MAX:
        raise limit_exceeded(
            f"Subscriber limit exceeded: Only {limits.RECORDINGS_MAX} replicas, backups and tables with recovery can "
            "be recorded"
        )
    job = Job(REPLICATION, job_id_of(group), {"table_name": table_name, "region": own_member(group).region})
    return pb.Stream(
        view=pb.StreamView(member_id=group.own_id, is_strong=group.is_strong),
        created_at_ms=cluster.clock.wall_ms(),
        consumer=outbox_name(group),
        job_json=job.for_catalog(),
    )


def plan_joining(cluster: Cluster, table: TableInfo, group: pb.GlobalTable) -> TableChange:
    """Return the change that makes an ordinary table a member of the global table `group`.

    If the table is the first member, its settings become the group's shared settings.
    """
    founding = {} if own_member(group).source_id else values_of(table) | founding_values(table, group)
    share(group, founding | scaling_values(table, group), cluster.clock.wall_ms())
    change = TableChange(global_table=group, enable_streams=[new_outbox(cluster, table.name, group)])
    if "StreamSpecification" not in table.settings and not group.is_strong:
        wanted = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        plan_stream(cluster.services, table, wanted, change)
    return change


def find_replica(cluster: Cluster, region: str, name: str, member_id: int) -> TableInfo | None:
    """Return the member's table, or None if the table is gone or no longer belongs to that member."""
    table = cluster.copy.tables.find(region, name)
    return table if table and table.global_table and table.global_table.own_id == member_id else None


async def change_same_table(cluster: Cluster, table: TableInfo, plan: ChangePlanner) -> TableInfo:
    """Apply `plan` to this table, never to a later one of the same name, and return the changed table."""
    changed = table

    def plan_and_record(now: TableInfo) -> TableChange | None:
        nonlocal changed
        change, changed = plan(now), now
        if change is not None:
            group = change.global_table or now.global_table
            changed = replace(now, global_table=group, settings=change.settings or now.settings)
        return change

    await cluster.change_table(table, plan_and_record)
    return changed


async def edit_group(cluster: Cluster, table: TableInfo, edit: Edit) -> None:
    """Apply an idempotent edit to the global table's membership, with the state changes that follow from the edit.

    Does nothing once the local member is gone.
    """
    for _ in range(limits.TABLE_CHANGE_ATTEMPTS_MAX):
        command = next_membership(table, edit)
        if command is None:
            return
        result = await cluster.command(pb.CatalogCommand(set_membership=command))
        if result.outcome != pb.CATALOG_CONFLICT:
            return
        table = info_of(result.table)
    raise still_in_use(table.state, table.name)


async def record_peer_message(
    cluster: Cluster, table: TableInfo, peer_id: int, peer_view: pb.GlobalTable | None = None
) -> None:
    """Record contact with a peer, and merge the peer's view of the group if its message included one."""

    def edit(group: pb.GlobalTable) -> None:
        if peer_view is not None:
            merge_group(group, peer_view)
        record_contact(group, peer_id, cluster.clock.wall_ms(), cluster.settings.regions.leave_wait_ms)

    await edit_group(cluster, table, edit)
