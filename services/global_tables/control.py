"""Both ends of the calls between regions that inspect tables and exchange global table membership.

Invariant: once a member has left its global table, or its region has rejected it, that region never again creates or
adopts a table for the same member id.
"""

from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import orjson

from dynamo.errors import DynamoError
from router.operations.change_table import TableChange
from router.operations.create_table import created_table
from router.operations.replicas.encryption import is_encrypted, key_arn_for
from router.operations.replicas.rules import name_taken
from router.operations.replicas.shared_settings import vector_definitions
from router.operations.replicas.table_settings import shared_vector_indexes
from router.operations.scan import scan
from router.operations.stream_specification import new_stream, stream_settings
from router.operations.table_description import describe
from runtime.json_type import Json
from services.global_tables.groups import (
    change_same_table,
    edit_group,
    find_replica,
    new_outbox,
    plan_joining,
    record_peer_message,
)
from services.global_tables.membership import group_of, has_hand_over, merge_group, merge_member
from services.jobs.cluster import Cluster, RegionCall, RegionHandler, confirmed_call
from services.kms.table_keys import check_new_key, encryption_of_new_table
from topology.catalog.global_tables import find_departure, find_member, own_member
from topology.catalog.tables import DELETING, TableInfo
from wire import catalog_pb2 as pb

MEMBER_NEWS: Final = "member_news"
_INSPECT: Final = "look_at_table"
# Short, because a client request is waiting.
INSPECT_TIMEOUT_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class RemoteTable:
    # Empty if the table does not exist or is being deleted.
    description: Json = field(default_factory=dict)
    has_items: bool = False


async def inspect_table(
    cluster: Cluster, source: str, target: str, name: str, *, for_items: bool = False
) -> RemoteTable:
    """Describe table `name` in region `target`, and optionally check it for items. Raises RegionUnreachable."""
    body = orjson.dumps([name, for_items])
    answer = await cluster.regions.call(source, target, _INSPECT, body, timeout_s=INSPECT_TIMEOUT_S, is_delayed=False)
    return RemoteTable(**orjson.loads(answer))


async def _handle_inspect(cluster: Cluster, call: RegionCall) -> bytes:
    name, for_items = orjson.loads(call.body)
    await cluster.confirm()
    table = cluster.copy.tables.find(call.target, name)
    if table is None or _is_being_deleted(table):
        return orjson.dumps(RemoteTable())
    is_filled = for_items and table.is_active and table.key_problem is None and await has_items(cluster, table)
    return orjson.dumps(RemoteTable(describe(table, cluster.clock.wall_ms()), is_filled))


async def has_items(cluster: Cluster, table: TableInfo) -> bool:
    """Whether the table has any item, according to an unthrottled, strongly consistent scan."""
    services = replace(cluster.services, capacity=cluster.services.capacity.unthrottled(cluster.services.port))
    request: Json = {"TableName": table.name, "Select": "COUNT", "ConsistentRead": True, "Limit": 1}
    while True:
        call = confirmed_call(table.region)
        scan(services, call, request)
        page = orjson.loads(await call.response)
        if page["Count"] or "LastEvaluatedKey" not in page:
            return bool(page["Count"])
        request["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def _is_being_deleted(table: TableInfo) -> bool:
    own = pb.Member() if table.global_table is None else own_member(table.global_table)
    return table.state == DELETING or (own.state == pb.MEMBER_LEAVING and not own.keeps_table)


async def send_membership(
    cluster: Cluster, name: str, group: pb.GlobalTable, peer: pb.Member, table: pb.CreateTable | None = None
) -> pb.GlobalTable | None:
    """Send `group` to a peer and return its view, or None if it has no such replica. Raises DynamoError."""
    news = pb.MemberNews(table_name=name, receiver_id=peer.id, group=group, table=table)
    source, body = own_member(group).region, news.SerializeToString()
    # Skip the injected delay during a hand-over: a delay above `regions.leave_wait_ms` would look like an outage.
    answer = await cluster.regions.call(source, peer.region, MEMBER_NEWS, body, is_delayed=not has_hand_over(group))
    return pb.GlobalTable.FromString(answer) if answer else None


async def _handle_membership(cluster: Cluster, call: RegionCall) -> bytes:
    news = pb.MemberNews.FromString(call.body)
    find = partial(find_replica, cluster, call.target, news.table_name, news.receiver_id)
    # During a hand-over the response decides whether a member is abandoned, so it must not come from a stale catalog.
    if find() is None or has_hand_over(news.group):
        await cluster.confirm()
    if (table := find()) is not None:
        await record_peer_message(cluster, table, news.group.own_id, news.group)
    elif find_departure(cluster.copy.tables.departures, news.receiver_id) is None:
        await _admit(cluster, news)
    table = find()
    known = find_departure(cluster.copy.tables.departures, news.receiver_id) if table is None else group_of(table)
    return b"" if known is None else known.SerializeToString()


async def _admit(cluster: Cluster, news: pb.MemberNews) -> None:
    """Handle a message to a member of this region that is not known here yet.

    Create a table for the member, adopt an existing table, reject the member, or wait for a later message.
    """
    group = deepcopy(news.group)
    group.own_id = news.receiver_id
    own = own_member(group)
    table = cluster.copy.tables.find(own.region, news.table_name)
    if own.state >= pb.MEMBER_LEAVING:
        await _reject(cluster, group)
    elif not news.HasField("table"):
        return
    elif table is not None and table.global_table is not None and table.global_table.id == group.id:
        await edit_group(cluster, table, lambda known: merge_group(known, news.group))
        merge_member(group, own_member(group_of(table)))
        earlier = find_member(group, table.global_table.own_id)
        if earlier is not None and earlier.state < pb.MEMBER_LEAVING:
            # Two regions have added this region concurrently.
            await _reject(cluster, group)
    elif own.table_uuid:
        await _adopt_table(cluster, table, group)
    elif table is None:
        await _create(cluster, news, group)
    elif not _is_being_deleted(table):
        await _reject(cluster, group, name_taken(table.name).message)


async def _reject(cluster: Cluster, group: pb.GlobalTable, failure: str = "") -> None:
    merge_member(group, pb.Member(id=group.own_id, state=pb.MEMBER_GONE, failure=failure))
    await cluster.command(pb.CatalogCommand(set_membership=pb.SetMembership(group=group)))


async def _adopt_table(cluster: Cluster, table: TableInfo | None, group: pb.GlobalTable) -> None:
    def plan(now: TableInfo) -> TableChange | None:
        return plan_joining(cluster, now, group) if now.global_table is None else None

    if table is None or table.uuid != own_member(group).table_uuid or table.global_table is not None:
        await _reject(cluster, group)
    else:
        await change_same_table(cluster, table, plan)


async def _create(cluster: Cluster, news: pb.MemberNews, group: pb.GlobalTable) -> None:
    region, key_arn = own_member(group).region, key_arn_for(group, group.own_id)
    try:
        encryption = await encryption_of_new_table(
            cluster, region, news.table_name, key_arn, is_encrypted=news.table.is_encrypted or is_encrypted(group)
        )
        command = _create_command(cluster, news, group)
        command.MergeFrom(encryption)
        result = await cluster.command(pb.CatalogCommand(create_table=command))
        await check_new_key(cluster, created_table(cluster.services, result, command.name, command.uuid).table_id)
    except DynamoError as error:
        # A quota was reached, or the KMS key has become unusable since the request.
        if error.code not in ("LimitExceededException", "ValidationException", "AccessDeniedException"):
            raise
        await _reject(cluster, group, error.message)


def _create_command(cluster: Cluster, news: pb.MemberNews, group: pb.GlobalTable) -> pb.CreateTable:
    services, name, region = cluster.services, news.table_name, own_member(group).region
    settings, streams = orjson.loads(news.table.settings_json), [new_outbox(cluster, name, group)]
    if wanted := settings.get("StreamSpecification"):
        streams.append(new_stream(services, name, wanted["StreamViewType"]))
        settings |= stream_settings(streams[-1], wanted)
    command = pb.CreateTable(
        name=name,
        region=region,
        created_at_ms=cluster.clock.wall_ms(),
        uuid=services.new_uuid(),
        tables_max=services.tables_max,
        streams=streams,
        load_job_json=streams[0].job_json,
        global_table=group,
    )
    command.MergeFrom(news.table)
    command.indexes.extend(shared_vector_indexes(vector_definitions(group)))
    command.settings_json = orjson.dumps(settings)
    return command


METHODS: Final[dict[str, RegionHandler]] = {MEMBER_NEWS: _handle_membership, _INSPECT: _handle_inspect}
