"""UpdateTable with ReplicaUpdates. Each request becomes one command to the local catalog, and jobs do the rest."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import deepcopy
from functools import partial
from typing import Final

from access.callers import Caller
from dynamo.errors import DynamoError, validation
from dynamo.requests.replica_updates import ReplicaUpdates, parse_replica_updates, strong_consistency_error
from router.operations.call import Call
from router.operations.change_table import ChangePlanner, TableChange, still_in_use
from router.operations.replicas import rules
from router.operations.replicas.descriptions import FAILED_REPLICAS, failed_replicas
from router.operations.replicas.shared_settings import share
from router.operations.table_description import describe
from router.operations.tables import find_any
from runtime.json_type import Json
from services.global_tables.control import RemoteTable, has_items, inspect_table
from services.global_tables.encryption import adopt_key, keys_of_new_replicas, keys_of_replicas, share_keys
from services.global_tables.following import plan_sharing
from services.global_tables.groups import change_same_table, new_group, new_member_id, plan_joining
from services.global_tables.membership import group_of
from services.global_tables.strong import journal
from services.jobs.cluster import Cluster, Handler
from services.kms.table_keys import authorize_new_key
from topology.catalog.global_tables import others_of, own_member, replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

_Act = Callable[[Cluster, TableInfo, ReplicaUpdates], Awaitable[TableInfo]]


async def update_replicas(cluster: Cluster, call: Call, request: Json) -> Json:
    """Create, update or remove replicas. Raises DynamoError (ServiceUnavailable if a new region is unreachable)."""
    wanted = parse_replica_updates(request)
    table = find_any(cluster.services, call, request["TableName"])
    if not table.is_active:
        raise still_in_use(table.state, table.name)
    if table.global_table is not None and table.global_table.is_legacy:
        raise validation("The replicas of a global table of version 2017.11.29 are changed with UpdateGlobalTable.")
    if table.region in wanted.replicas and wanted.action in ("Create", "Delete"):
        raise validation(
            "Cannot add or delete the local region through ReplicaUpdates. "
            "Use CreateTable, DeleteTable, or UpdateTable as required."
        )
    create, update = partial(_create, call.caller), partial(_update, call.caller)
    acts: dict[str, _Act] = {"Create": create, "Update": update, "Delete": _delete, "Disassociate": _disassociate}
    changed = await acts[wanted.action](cluster, table, wanted)
    counts = cluster.services.table_counts.known(table.table_id)
    return {"TableDescription": describe(changed, cluster.clock.wall_ms(), "UPDATING", counts=counts)}


def _authorize_keys(
    cluster: Cluster, caller: Caller, table: TableInfo, wanted: ReplicaUpdates, arns: dict[str, str]
) -> None:
    for region, key_id in wanted.key_ids.items():
        authorize_new_key(cluster, caller, key_id, arns[region], table.name)


async def _create(caller: Caller, cluster: Cluster, table: TableInfo, wanted: ReplicaUpdates) -> TableInfo:
    founded = new_group(cluster, table.region, is_strong=wanted.consistency == "STRONG")
    ids = {region: new_member_id(cluster) for region in (*wanted.replicas, *wanted.witnesses)}
    key_arns: dict[str, str] = {}

    def plan(now: TableInfo) -> TableChange:
        if (now.key, now.key_problem, bool(now.encryption)) != (table.key, table.key_problem, bool(table.encryption)):
            # The table's encryption has changed since the new regions were prepared.
            raise still_in_use(now.state, now.name)
        rules.check_addition(now, wanted, cluster.settings.partitions.count_limit)
        if now.global_table is None:
            change = plan_joining(cluster, now, group := deepcopy(founded))
        else:
            change = TableChange(global_table=(group := group_of(now)))
        cluster.regions.check_together([*replicas_of(group), *ids])
        _add_members(cluster, group, wanted, ids)
        share_keys(group, key_arns, cluster.clock.wall_ms())
        change.settings = _without_failures(change.settings or now.settings, wanted)
        return change

    planned = plan(table).global_table
    assert planned is not None
    for region in wanted.replicas:
        if (await inspect_table(cluster, table.region, region, table.name)).description:
            raise rules.name_taken(table.name)
    key_arns |= await keys_of_new_replicas(cluster, table, wanted)
    _authorize_keys(cluster, caller, table, wanted, key_arns)
    if not planned.is_strong:
        return await change_same_table(cluster, table, plan)
    if await has_items(cluster, table):
        raise strong_consistency_error("Tables that have items are not supported")
    return await _create_strong(cluster, table, planned, plan)


async def _create_strong(cluster: Cluster, table: TableInfo, group: pb.GlobalTable, plan: ChangePlanner) -> TableInfo:
    is_sent = False
    try:
        # Open the journals first, because once the command commits the table serves requests only through them.
        for member in group.members:
            await journal.open_journal(cluster, table.region, member)
        is_sent = True
        return await change_same_table(cluster, table, plan)
    except DynamoError as error:
        if not is_sent or error.code != "InternalServerError":
            for member in group.members:
                with suppress(DynamoError):
                    await journal.close_journal(cluster, table.region, member)
        raise


def _add_members(cluster: Cluster, group: pb.GlobalTable, wanted: ReplicaUpdates, ids: dict[str, int]) -> None:
    now_ms, protection_ms = cluster.clock.wall_ms(), cluster.settings.regions.source_protection_ms
    until_ms = now_ms + protection_ms if protection_ms else 0
    for region, action in wanted.replicas.items():
        group.members.add(id=ids[region], region=region, source_id=group.own_id, protects_source_until_ms=until_ms)
        share(group, rules.overrides_of(group, ids[region], action), now_ms)
    for region in wanted.witnesses:
        group.members.add(id=ids[region], region=region, state=pb.MEMBER_ACTIVE, is_witness=True)


def _without_failures(settings: Json, wanted: ReplicaUpdates) -> Json:
    result = dict(settings)
    failed = {region: why for region, why in result.pop(FAILED_REPLICAS, {}).items() if region not in wanted.replicas}
    return result | {FAILED_REPLICAS: failed} if failed else result


async def _update(caller: Caller, cluster: Cluster, table: TableInfo, wanted: ReplicaUpdates) -> TableInfo:
    rules.check_members_exist(table, wanted)
    key_arns = await keys_of_replicas(cluster, table, wanted.key_ids) if wanted.key_ids else {}
    _authorize_keys(cluster, caller, table, wanted, key_arns)

    def plan(now: TableInfo) -> TableChange:
        rules.check_members_exist(now, wanted)
        group = group_of(now)
        share_keys(group, key_arns, cluster.clock.wall_ms())
        for region, action in wanted.replicas.items():
            member = replicas_of(group)[region]
            rules.check_not_leaving(now, member)
            share(group, rules.overrides_of(group, member.id, action), cluster.clock.wall_ms())
        return plan_sharing(now, group)

    changed = await change_same_table(cluster, table, plan)
    return await adopt_key(cluster, changed) if key_arns else changed


async def _delete(cluster: Cluster, table: TableInfo, wanted: ReplicaUpdates) -> TableInfo:
    def plan(now: TableInfo) -> TableChange:
        change = TableChange(_without_failures(now.settings, wanted))
        present = () if now.global_table is None else replicas_of(now.global_table)
        if all(region in failed_replicas(now) and region not in present for region in wanted.replicas):
            return change
        rules.check_members_exist(now, wanted)
        group = change.global_table = group_of(now)
        rules.check_removal(now, group, wanted, cluster.clock.wall_ms())
        for member in others_of(group):
            if member.region in (*wanted.replicas, *wanted.witnesses):
                member.state, member.remover_id = pb.MEMBER_LEAVING, member.remover_id or group.own_id
        return change

    if plan(table).global_table is not None:
        await asyncio.gather(*[_check_unprotected(cluster, table, region) for region in wanted.replicas])
    return await change_same_table(cluster, table, plan)


async def _check_unprotected(cluster: Cluster, table: TableInfo, region: str) -> None:
    seen = RemoteTable()
    # An unreachable region can still be removed. If its table has deletion protection, the region keeps the table.
    with suppress(DynamoError):
        seen = await inspect_table(cluster, table.region, region, table.name)
    if seen.description.get("DeletionProtectionEnabled") and "GlobalTableVersion" in seen.description:
        raise validation(
            f"Cannot delete table {table.name} in region {region} because it has deletion protection enabled. "
            "Disable deletion protection first."
        )


async def _disassociate(cluster: Cluster, table: TableInfo, wanted: ReplicaUpdates) -> TableInfo:
    def plan(now: TableInfo) -> TableChange:
        rules.check_disassociation(now, wanted)
        group = group_of(now)
        rules.check_leaving(group, cluster.clock.wall_ms())
        own = own_member(group)
        own.state, own.keeps_table = pb.MEMBER_LEAVING, True
        return TableChange(global_table=group)

    return await change_same_table(cluster, table, plan)


HANDLERS: Final[dict[str, Handler]] = {"UpdateTable": update_replicas}
