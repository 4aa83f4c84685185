"""Creates the table of a load test, waits until it is active, and deletes it afterwards.

Invariants: a run deletes only a table that it created, and writes only to one whose items all come from load tests.
"""

import asyncio
from collections.abc import Callable

from load.drivers.base import CallFailed, Driver
from load.generator import Table, is_load_item

ACTIVE_TIMEOUT_S = 60.0
REMOVE_TIMEOUT_S = 30.0
PAUSE_S = 0.1
NOT_FOUND = "ResourceNotFoundException"
IN_USE = "ResourceInUseException"


class TableFailed(Exception):
    """The table cannot be created or is unsuitable for the run."""


async def create(driver: Driver, table: Table) -> bool:
    """Create the table unless it exists, and return whether this run created it.

    DescribeTable first checks that the table does not exist. This run can then claim the table even if the response to
    CreateTable is lost. Raises TableFailed only if the table was certainly not created.
    """
    try:
        await driver.call(0, "DescribeTable", {"TableName": table.name})
        return False
    except CallFailed as failed:
        if failed.code != NOT_FOUND:
            raise TableFailed(f"cannot describe table {table.name}: {failed}") from failed
    try:
        await driver.call(0, "CreateTable", table.create_request())
    except CallFailed as failed:
        if failed.code == IN_USE:
            return False
        if not failed.is_unknown:
            raise TableFailed(f"cannot create table {table.name}: {failed}") from failed
    return True


async def wait_until_active(driver: Driver, table: Table, now: Callable[[], float]) -> str:
    """Wait until the table is active, and return its region, or "" if the endpoint reports none.

    Raises TableFailed on a timeout or error, or if the table's key schema does not match the workload.
    """
    until_s = now() + ACTIVE_TIMEOUT_S
    while True:
        try:
            found = (await driver.call(0, "DescribeTable", {"TableName": table.name}))["Table"]
        except CallFailed as failed:
            if not failed.is_unknown or now() > until_s:
                raise TableFailed(f"cannot describe table {table.name}: {failed}") from failed
        else:
            if found["TableStatus"] == "ACTIVE":
                break
            if now() > until_s:
                raise TableFailed(f"table {table.name} is still {found['TableStatus']} after {ACTIVE_TIMEOUT_S:g} s")
        # DynamoDB has no notification for a table becoming active, so poll.
        await asyncio.sleep(PAUSE_S)
    wanted = _keys(table.create_request())
    if _keys(found) != wanted:
        raise TableFailed(f"table {table.name} has the key schema {_keys(found)}; this workload requires {wanted}")
    arn = str(found.get("TableArn", "")).split(":")
    return arn[3] if len(arn) > 3 else ""


async def require_only_load_items(driver: Driver, table: Table, now: Callable[[], float]) -> None:
    """Scan an existing table. Raises TableFailed at the first item that no load test wrote."""
    request = {"TableName": table.name, "ConsistentRead": True}
    until_s = now() + ACTIVE_TIMEOUT_S
    while True:
        try:
            page = await driver.call(0, "Scan", request)
        except CallFailed as failed:
            if not (failed.is_unknown or failed.throttling_reason) or now() > until_s:
                raise TableFailed(f"cannot check that table {table.name} has no items of yours: {failed}") from failed
            await asyncio.sleep(PAUSE_S)
            continue
        if foreign := next((item for item in page["Items"] if not is_load_item(item)), None):
            raise TableFailed(
                f"table {table.name} has items that no load test wrote, such as {foreign['pk']['S']!r},"
                " and the run could overwrite them; omit --table, or name a new or empty table"
            )
        if "LastEvaluatedKey" not in page:
            return
        request["ExclusiveStartKey"], until_s = page["LastEvaluatedKey"], now() + ACTIVE_TIMEOUT_S


def _keys(description: dict[str, object]) -> str:
    """Format a table's key schema, such as `pk HASH S, sk RANGE N`."""
    schema, attributes = description["KeySchema"], description["AttributeDefinitions"]
    assert isinstance(schema, list), "DynamoDB gives a list"
    assert isinstance(attributes, list), "DynamoDB gives a list"
    types = {one["AttributeName"]: one["AttributeType"] for one in attributes}
    return ", ".join(f"{one['AttributeName']} {one['KeyType']} {types[one['AttributeName']]}" for one in schema)


async def remove(driver: Driver, table: Table, now: Callable[[], float]) -> str:
    """Delete the table. Returns an error message, or "" on success."""
    until_s = now() + REMOVE_TIMEOUT_S
    while True:
        try:
            await driver.call(0, "DeleteTable", {"TableName": table.name})
            return ""
        except CallFailed as failed:
            if failed.code == NOT_FOUND:
                return ""
            if failed.code != IN_USE or now() > until_s:
                return str(failed)
        # A table cannot be deleted while it is still being created.
        await asyncio.sleep(PAUSE_S)
