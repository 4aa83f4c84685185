"""Encrypts all members of a global table, and gives each replica its KMS key.

Invariant: before a request changes a member's key or adds a member to an encrypted table, the member's region has
started encryption and accepted the key.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass
from typing import Final

import orjson

from dynamo.errors import DynamoError, invalid_parameter
from dynamo.requests.encryption import AWS_MANAGED_ALIAS, specification_of
from dynamo.requests.replica_updates import ReplicaUpdates
from router.operations.change_table import TableChange
from router.operations.replicas.encryption import IS_ENCRYPTED, KEY_ARN, is_encrypted, key_to_adopt, unshared_values
from router.operations.replicas.shared_settings import Key, share
from router.operations.tables import check_key
from runtime.logs import get_logger
from services.global_tables.groups import change_same_table
from services.global_tables.membership import group_of
from services.jobs.cluster import Cluster, RegionCall, RegionHandler
from services.jobs.context import Context
from services.kms.root import start_encryption
from services.kms.table_keys import check_new_key, is_aws_managed, new_table_key
from topology.catalog.global_tables import others_of, replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()

_PREPARE: Final = "prepare_encryption"
# Long, because the first call waits for the region's nodes to confirm the root key.
PREPARE_S_MAX: Final = 20.0
RETRY_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class _ResolvedKey:
    """A KMS key as resolved by its region. An empty ARN stands for the AWS owned key."""

    arn: str = ""
    is_aws_managed: bool = False


def key_for_each_replica() -> DynamoError:
    """The error for a request that would leave replicas with different kinds of key."""
    return invalid_parameter("KMSMasterKeyId must be specified for each replica.")


def _mixed_keys() -> DynamoError:
    return invalid_parameter("All replica keys must either be Customer Managed CMK or AWS Managed CMK.")


async def _prepare(cluster: Cluster, table: TableInfo, key_ids: Mapping[str, str]) -> dict[str, _ResolvedKey]:
    """Start encryption in these regions, and resolve the key that each one is given. Raises DynamoError."""
    resolved: dict[str, _ResolvedKey] = {}
    for region, key_id in key_ids.items():
        body = orjson.dumps([table.name, key_id])
        response = await cluster.regions.call(
            table.region, region, _PREPARE, body, timeout_s=PREPARE_S_MAX, is_delayed=False
        )
        resolved[region] = _ResolvedKey(**orjson.loads(response))
    return resolved


async def _handle_prepare(cluster: Cluster, call: RegionCall) -> bytes:
    name, key_id = orjson.loads(call.body)
    await cluster.confirm()
    if (table := cluster.copy.tables.find(call.target, name)) is not None and table.global_table is not None:
        check_key(table)
    resolved = _ResolvedKey()
    if key := await new_table_key(cluster, call.target, name, specification_of(key_id), is_replica=True):
        resolved = _ResolvedKey(key.arn, await is_aws_managed(cluster, call.target, name, key.arn))
    else:
        await start_encryption(cluster)
    return orjson.dumps(asdict(resolved))


async def prepare_regions(cluster: Cluster, table: TableInfo, regions: list[str]) -> None:
    """If the table is encrypted, start encryption in the regions that are about to receive its data."""
    if table.encryption != pb.NOT_ENCRYPTED:
        await _prepare(cluster, table, dict.fromkeys(regions, ""))


async def keys_of_new_replicas(cluster: Cluster, table: TableInfo, wanted: ReplicaUpdates) -> dict[str, str]:
    """Prepare the regions of Create actions. Returns the ARNs of the new replicas' keys by region."""
    check_key(table)
    given = wanted.key_ids
    if table.key is None:
        if given:
            raise key_for_each_replica()
        await prepare_regions(cluster, table, [*wanted.replicas, *wanted.witnesses])
        return {}
    is_managed = await is_aws_managed(cluster, table.region, table.name, table.key.arn)
    if not is_managed and len(given) < len(wanted.replicas):
        raise key_for_each_replica()
    resolved = await _prepare(cluster, table, dict.fromkeys(wanted.replicas, AWS_MANAGED_ALIAS) | given)
    if any(key.is_aws_managed != is_managed for key in resolved.values()):
        raise _mixed_keys()
    await prepare_regions(cluster, table, wanted.witnesses)
    return {region: key.arn for region, key in resolved.items()}


async def keys_of_replicas(cluster: Cluster, table: TableInfo, key_ids: Mapping[str, str]) -> dict[str, str]:
    """Prepare all members for a change of KMS keys. `key_ids` has a key id per region, and the result a key ARN."""
    group = group_of(table)
    if key_ids.keys() != replicas_of(group).keys():
        raise key_for_each_replica()
    resolved = await _prepare(cluster, table, key_ids)
    if len({key.is_aws_managed for key in resolved.values()}) > 1:
        raise _mixed_keys()
    await _prepare(cluster, table, dict.fromkeys(_witness_regions(group), ""))
    return {region: key.arn for region, key in resolved.items()}


def _witness_regions(group: pb.GlobalTable) -> list[str]:
    return [member.region for member in others_of(group) if member.is_witness]


def share_keys(group: pb.GlobalTable, arns: Mapping[str, str], now_ms: int) -> None:
    """Record in the shared settings which KMS key each replica must use. `arns` is keyed by region."""
    if arns:
        values = {
            Key("", KEY_ARN, one.id): arns[region] for region, one in replicas_of(group).items() if region in arns
        }
        share(group, {**values, Key("", IS_ENCRYPTED): True}, now_ms)


async def follow(context: Context, find: Callable[[], TableInfo | None]) -> None:
    """Keep a member's encryption in line with the shared settings, for as long as `find` returns its table."""
    cluster, are_witnesses_prepared = context.cluster, False
    while (table := find()) is not None and (group := table.global_table) is not None:
        try:
            await _follow_once(cluster, table)
            if is_encrypted(group) and not are_witnesses_prepared:
                # A witness has no job that would follow the settings, and its journal holds items.
                await _prepare(cluster, table, dict.fromkeys(_witness_regions(group), ""))
                are_witnesses_prepared = True
        except DynamoError as error:
            log.warning("replica_encryption_failed", table_id=table.table_id, reason=error.message)
            await asyncio.sleep(RETRY_S)
            continue
        while find() is table:
            await context.job_list.next_poll()


async def adopt_key(cluster: Cluster, table: TableInfo) -> TableInfo:
    """Switch the local replica to its new KMS key before the request returns. Returns the updated table."""
    # The request has already succeeded, and the member's job retries this step.
    with suppress(DynamoError):
        await _follow_once(cluster, table)
    return cluster.copy.tables.by_id.get(table.table_id, table)


async def _follow_once(cluster: Cluster, table: TableInfo) -> None:
    """Encrypt a replica or change its key if the shared settings require it, and publish the state of its key."""
    if table.global_table is None or not table.is_active:
        return
    arn = key_to_adopt(table)
    must_encrypt = is_encrypted(table.global_table) and table.encryption == pb.NOT_ENCRYPTED
    if arn is None and not must_encrypt and not unshared_values(table, table.global_table):
        return
    key = None
    if must_encrypt:
        await start_encryption(cluster)
    if arn is not None:
        key = await new_table_key(cluster, table.region, table.name, specification_of(arn)) or pb.TableKey()

    def plan(now: TableInfo) -> TableChange | None:
        if now.global_table is None or key_to_adopt(now) != arn:
            return None
        group = group_of(now)
        share(group, unshared_values(now, group), cluster.clock.wall_ms())
        return TableChange(global_table=group, key=key, is_encrypted=must_encrypt)

    await change_same_table(cluster, table, plan)
    if arn:
        await check_new_key(cluster, table.table_id)


METHODS: Final[dict[str, RegionHandler]] = {_PREPARE: _handle_prepare}
