"""DeleteTable: sends one catalog command and responds when the table is gone.

The response reports DELETING, but is held until this router's copy no longer has the table, for at most
`timeouts.table_activation_ms`, so that a waiter's first poll succeeds. The command carries the revision at which
deletion protection was checked, so it cannot miss protection that was enabled through another router.
"""

from typing import Any

import orjson

from dynamo.errors import DynamoError, internal_server_error, resource_in_use, resource_not_found, validation
from router import limits
from router.operations.call import Call, NeedsCatalog, Services
from router.operations.catalog_command import submit_command
from router.operations.change_table import newer_table, still_in_use
from router.operations.index_updates import IN_USE
from router.operations.replicas.rules import check_leaving
from router.operations.table_description import describe_deleted
from router.operations.tables import find_any
from topology.base.job_kinds import TAKE_BACKUP
from topology.catalog.tables import ACTIVE, DELETING, TableInfo
from wire import catalog_pb2 as pb


def delete_table(services: Services, call: Call, request: dict[str, Any]) -> None:
    if not (call.catalog_confirmed or services.is_lone_test_router):
        # Another router may have replaced the table.
        raise NeedsCatalog
    table = find_any(services, call, request["TableName"])
    may_be_refused = table.settings.get("DeletionProtectionEnabled") or table.recordings
    if may_be_refused and not call.catalog_confirmed:
        # A stale copy could wrongly show an obstacle. The revision check catches only the reverse.
        raise NeedsCatalog
    _delete(services, call, table, limits.TABLE_CHANGE_ATTEMPTS_MAX)


def _delete(services: Services, call: Call, table: TableInfo, attempts_left: int) -> None:
    if table.settings.get("DeletionProtectionEnabled"):
        raise validation(
            "Resource cannot be deleted as it is currently protected against deletion. "
            "Disable deletion protection first."
        )
    if any(name.startswith(TAKE_BACKUP) for name in table.recordings):
        raise resource_in_use(f"{IN_USE}A backup of the table is being created: {table.name}")
    if table.global_table is not None:
        check_leaving(table.global_table, services.clock.wall_ms())
    command = pb.DeleteTable(name=table.name, region=table.region, table_id=table.table_id, if_revision=table.revision)
    command.has_one_router = services.is_lone_test_router

    def on_result(result: pb.CatalogResult) -> None:
        if result.outcome == pb.CATALOG_CONFLICT and attempts_left:
            # The table was changed or recreated in the meantime, so repeat the checks on the current one.
            _delete(services, call, newer_table(call, table, result), attempts_left - 1)
        elif result.outcome == pb.CATALOG_OK:
            _deleted(services, call, result, table)
        else:
            raise _refusal(result, table.name)

    def on_retry_result(result: pb.CatalogResult) -> None:
        if result.table.uuid != table.uuid or result.table.state == DELETING:
            # The earlier attempt may be what deleted the table, so a new table with the same name must stay.
            _deleted(services, call, result, table)
        else:
            on_result(result)

    submit_command(services, call, pb.CatalogCommand(delete_table=command), on_result, on_retry_result)


def _deleted(services: Services, call: Call, result: pb.CatalogResult, table: TableInfo) -> None:
    table_id = table.table_id
    description = describe_deleted(table, services.clock.wall_ms(), services.table_counts.known(table_id))
    body = orjson.dumps({"TableDescription": description})
    deadline_s = services.clock.monotonic() + services.table_activation_ms / 1000
    services.copy.watch(
        lambda tables: tables.version >= result.version and table_id not in tables.by_id,
        lambda _in_time: call.succeed(body),
        deadline_s,
    )


def _refusal(result: pb.CatalogResult, name: str) -> DynamoError:
    if result.outcome == pb.CATALOG_TABLE_NOT_FOUND:
        return resource_not_found(f"Requested resource not found: Table: {name} not found")
    if result.outcome == pb.CATALOG_CONFLICT:
        return still_in_use(result.table.state, name)
    if result.outcome == pb.CATALOG_TABLE_NOT_ACTIVE:
        if result.table.state == ACTIVE:
            return resource_in_use(
                "Attempt to change a resource which is still in use: Cannot delete table while indexes are being "
                "created, updated, or deleted."
            )
        return still_in_use(result.table.state, name)
    return internal_server_error()
