"""The KMS keys of tables: creates their data keys, and records in the catalog whether the KMS still accepts them.

Invariant: a table becomes inaccessible only if the KMS that holds its key refuses the key. An unreachable KMS is not
enough.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

from access.callers import Caller
from dynamo.arns import own_account
from dynamo.errors import DynamoError, kms_error, service_unavailable
from dynamo.requests.encryption import AWS_MANAGED_ALIAS, requested_key, specification_of
from router import limits
from router.operations.change_table import info_of
from runtime.logs import get_logger
from services.archive.encryption import WrappedKey
from services.jobs.cluster import Cluster
from services.kms.client import kms_of
from services.kms.port import KmsRefused, KmsUnavailable
from services.kms.root import start_encryption
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()

CONCURRENT_CHECKS_MAX: Final = 16
# The KMS's message is stored in the catalog.
MESSAGE_CHARACTERS_MAX: Final = 512


def encryption_context(table_name: str) -> dict[str, str]:
    return {"aws:dynamodb:tableName": table_name, "aws:dynamodb:subscriberId": own_account()}


@contextmanager
def _as_dynamo_errors(replica_region: str = "") -> Iterator[None]:
    try:
        yield
    except KmsRefused as error:
        raise kms_error(error.code, error.message, replica_region) from error
    except KmsUnavailable as error:
        raise service_unavailable(f"The KMS is unavailable: {error}") from error


async def new_table_key(
    cluster: Cluster, region: str, table_name: str, specification: Mapping[str, Any], *, is_replica: bool = False
) -> pb.TableKey | None:
    """Generate a data key for an SSESpecification, or return None for the AWS owned key. Raises DynamoError."""
    if not (key_id := requested_key(specification)):
        return None
    with _as_dynamo_errors(region if is_replica else ""):
        key = await kms_of(cluster).generate_data_key(region, key_id, encryption_context(table_name))
    # Starting encryption cannot be undone, so do it only after the KMS has accepted the key.
    await start_encryption(cluster)
    is_external = bool(cluster.settings.kms.endpoint)
    return pb.TableKey(arn=key.arn, data_key=key.plaintext, wrapped_data_key=key.wrapped, is_external=is_external)


async def encryption_of_new_table(
    cluster: Cluster, region: str, table_name: str, key_id: str, *, is_encrypted: bool = False
) -> pb.CreateTable:
    """Return the encryption fields of a CreateTable command. Every code path that creates a table calls this first.

    `is_encrypted` encrypts the table even without a `key_id`. Raises DynamoError.
    """
    key = await new_table_key(cluster, region, table_name, specification_of(key_id))
    if key is None and (is_encrypted or cluster.services.must_start_encryption):
        await start_encryption(cluster)
    return pb.CreateTable(key=key, is_encrypted=is_encrypted)


def authorize_new_key(cluster: Cluster, caller: Caller, key_id: str, arn: str, table_name: str) -> None:
    """Raise AccessDeniedException unless the caller may give a table the key `arn`, requested as `key_id`."""
    if arn and key_id != AWS_MANAGED_ALIAS:
        cluster.authorizer.require_key(caller, ("kms:DescribeKey", "kms:CreateGrant", "kms:Decrypt"), arn, table_name)


async def find_key(cluster: Cluster, region: str, table_name: str, key_id: str) -> str:
    """Return the ARN of a usable KMS key, or "" if the region has no such key. Raises DynamoError."""
    with _as_dynamo_errors():
        try:
            return (await kms_of(cluster).generate_data_key(region, key_id, encryption_context(table_name))).arn
        except KmsRefused as error:
            if error.code != "NotFoundException":
                raise
    return ""


async def is_aws_managed(cluster: Cluster, region: str, table_name: str, arn: str) -> bool:
    """Whether this is the ARN of the region's AWS managed key. Raises DynamoError."""
    try:
        return await find_key(cluster, region, table_name, AWS_MANAGED_ALIAS) == arn
    except DynamoError as error:
        # Only DynamoDB itself may use that key in AWS KMS.
        if error.code != "AccessDeniedException":
            raise
    return False


async def require_usable(cluster: Cluster, key: WrappedKey) -> bytes:
    """Decrypt a data key through the KMS. Raises DynamoError if the KMS refuses or does not respond."""
    with _as_dynamo_errors():
        return await kms_of(cluster).decrypt(key.arn, key.blob, key.context)


async def check_tables(cluster: Cluster, arn: str = "") -> None:
    """Check the KMS key of every table, or only of the tables that use the key `arn`.

    If any check fails, the first DynamoError is raised after all tables have been checked.
    """
    await cluster.confirm()
    tables = [
        table
        for table in cluster.copy.tables.by_id.values()
        if table.key is not None and arn in ("", table.key.arn) and _is_in_configured_kms(cluster, table.key)
    ]
    if errors := await check_each(cluster, tables):
        raise next(iter(errors.values()))


async def check_new_key(cluster: Cluster, table_id: int) -> None:
    """Check a table's newly assigned KMS key, which may have been disabled before the catalog recorded it."""
    if (table := cluster.copy.tables.by_id.get(table_id)) is not None:
        # The caller's change has succeeded, so it must not report an error.
        with suppress(DynamoError):
            await _check(cluster, table)


async def check_each(cluster: Cluster, tables: Sequence[TableInfo]) -> dict[int, DynamoError]:
    """Check the KMS keys of these tables. Returns the errors of inconclusive checks, by table id."""
    errors: dict[int, DynamoError] = {}
    waiting = iter(tables)

    async def check_waiting() -> None:
        for table in waiting:
            try:
                await _check(cluster, table)
            except DynamoError as error:
                errors[table.table_id] = error

    await asyncio.gather(*[check_waiting() for _ in tables[:CONCURRENT_CHECKS_MAX]])
    return errors


def _is_in_configured_kms(cluster: Cluster, key: pb.TableKey) -> bool:
    return key.is_external == bool(cluster.settings.kms.endpoint)


async def _check(cluster: Cluster, table: TableInfo) -> None:
    # Recheck after every write: the key may have changed again while a concurrent check saw nothing to update.
    for _ in range(limits.TABLE_CHANGE_ATTEMPTS_MAX):
        if table.key is None or table.archival != pb.NOT_ARCHIVED:
            return
        problem = await _key_problem(cluster, table, table.key)
        if problem == table.key_problem:
            return
        result = await set_key_problem(cluster, table, problem)
        if not result.HasField("table"):
            return
        if result.outcome == pb.CATALOG_OK:
            state = "usable" if problem is None else problem.code
            log.warning("table_key_changed_state", table_id=table.table_id, key=table.key.arn, state=state)
        table = info_of(result.table)
    raise service_unavailable(f"The state of the KMS key of table {table.name} keeps changing")


async def _key_problem(cluster: Cluster, table: TableInfo, key: pb.TableKey) -> pb.KeyProblem | None:
    if not _is_in_configured_kms(cluster, key):
        if table.has_unknown_key:
            # Removing kms.endpoint is how an operator recovers the tables whose external KMS has lost their keys.
            return None
        # The configured KMS would report the key as missing, and the table would be archived.
        raise service_unavailable(f"{key.arn} belongs to another KMS than the one that kms.endpoint selects")
    with _as_dynamo_errors():
        try:
            await kms_of(cluster).decrypt(key.arn, key.wrapped_data_key, encryption_context(table.name))
        except KmsRefused as error:
            known = table.key_problem
            # Only the code is compared, because a message can differ in every response.
            if known is not None and known.code == error.code:
                return known
            since_ms = cluster.clock.wall_ms() if known is None else known.since_ms
            return pb.KeyProblem(code=error.code, message=error.message[:MESSAGE_CHARACTERS_MAX], since_ms=since_ms)
    return None


async def set_key_problem(cluster: Cluster, table: TableInfo, problem: pb.KeyProblem | None) -> pb.CatalogResult:
    """Write the state of a table's key, unless the table has changed since it was read."""
    command = pb.SetKeyProblem(table_id=table.table_id, if_revision=table.revision, problem=problem)
    return await cluster.command(pb.CatalogCommand(set_key_problem=command))
