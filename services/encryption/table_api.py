"""Handles the CreateTable and UpdateTable calls that the router passes on because they need the root key or a KMS."""

from dataclasses import replace
from typing import Final

import orjson

from dynamo.errors import invalid_parameter, resource_in_use
from dynamo.requests import parse_create_table
from dynamo.requests.encryption import AWS_MANAGED_ALIAS, requested_key
from router.operations.call import Call
from router.operations.change_table import TableChange, still_in_use
from router.operations.create_table import create_command, submit_creation
from router.operations.index_updates import IN_USE
from router.operations.table_description import describe
from router.operations.tables import check_key, find_any
from router.operations.update_table import UPDATE_ENCRYPTION
from runtime.json_type import Json
from services.global_tables.encryption import adopt_key, key_for_each_replica, keys_of_replicas, share_keys
from services.global_tables.groups import change_same_table
from services.global_tables.membership import group_of
from services.jobs.cluster import Cluster, Handler, confirmed_call
from services.kms.table_keys import authorize_new_key, check_new_key, encryption_of_new_table, new_table_key
from topology.catalog.global_tables import replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb


async def create_table(cluster: Cluster, call: Call, request: Json) -> Json:
    """Create an encrypted table. Also raises the KMS's errors, or ServiceUnavailable if the KMS does not respond."""
    wanted, creation = parse_create_table(request), confirmed_call(call.region)
    encryption = await encryption_of_new_table(cluster, call.region, wanted.name, wanted.key_id)
    authorize_new_key(cluster, call.caller, wanted.key_id, encryption.key.arn, wanted.name)
    command = create_command(cluster.services, call.region, wanted, cluster.services.new_uuid())
    command.MergeFrom(encryption)
    submit_creation(cluster.services, creation, command)
    response: Json = orjson.loads(await creation.response)
    if (table := cluster.copy.tables.find(call.region, wanted.name)) is not None:
        await check_new_key(cluster, table.table_id)
    return response


async def update_encryption(cluster: Cluster, call: Call, request: Json) -> Json:
    """Encrypt a table, or change its key. Raises the errors of UpdateTable and of the KMS."""
    specification = request["SSESpecification"]
    table, key_id = find_any(cluster.services, call, request["TableName"]), requested_key(specification)
    check_key_change(table, key_id)
    if _shares_keys(table):
        await _change_keys_of_replicas(cluster, table, key_id)
    else:
        key = await new_table_key(cluster, table.region, table.name, specification) or pb.TableKey()
        authorize_new_key(cluster, call.caller, key_id, key.arn, table.name)

        def plan(now: TableInfo) -> TableChange:
            check_key_change(now, key_id)
            if _shares_keys(now):
                raise still_in_use(now.state, now.name)
            return TableChange(key=key)

        await change_same_table(cluster, table, plan)
        await check_new_key(cluster, table.table_id)
    changed = cluster.copy.tables.by_id.get(table.table_id, table)
    # As in DynamoDB, the response shows the change as in progress, and still names a key that is being removed.
    shown = replace(changed, key=changed.key or table.key, encryption=pb.ENCRYPTION_STARTING)
    counts = cluster.services.table_counts.known(table.table_id)
    return {"TableDescription": describe(shown, cluster.clock.wall_ms(), counts=counts)}


def check_key_change(table: TableInfo, key_id: str) -> None:
    """Raise DynamoDB's error if the table cannot change to `key_id`. An empty id means the AWS owned key."""
    if not table.is_active:
        raise still_in_use(table.state, table.name)
    if table.key is None:
        if not key_id:
            raise invalid_parameter("Table is already encrypted by default")
        return
    if key_id == table.key.arn:
        raise invalid_parameter(
            "Table is already encrypted with given KMSMasterKeyId. "
            "Use KMSMasterKeyId parameter if you want to change Master Key"
        )
    check_key(table)
    if table.encryption != pb.ENCRYPTED:
        raise resource_in_use(f"{IN_USE}Server-Side Encryption is still being updated")


def _shares_keys(table: TableInfo) -> bool:
    return table.global_table is not None and not table.global_table.is_legacy


async def _change_keys_of_replicas(cluster: Cluster, table: TableInfo, key_id: str) -> None:
    # A customer managed key belongs to one region, so it must be set per replica with ReplicaUpdates.
    if key_id not in ("", AWS_MANAGED_ALIAS):
        raise key_for_each_replica()
    arns = await keys_of_replicas(cluster, table, dict.fromkeys(replicas_of(group_of(table)), key_id))

    def plan(now: TableInfo) -> TableChange:
        check_key_change(now, key_id)
        if not _shares_keys(now) or replicas_of(group := group_of(now)).keys() != arns.keys():
            raise still_in_use(now.state, now.name)
        share_keys(group, arns, cluster.clock.wall_ms())
        return TableChange(global_table=group)

    await adopt_key(cluster, await change_same_table(cluster, table, plan))


HANDLERS: Final[dict[str, Handler]] = {"CreateTable": create_table, UPDATE_ENCRYPTION: update_encryption}
