"""DescribeTable and ListTables, served from the router's copy of the catalog."""

from typing import Any

import orjson

from dynamo.limits import LIST_TABLES_PAGE_MAX
from router.operations.call import Call, Counts, NeedsCatalog, Services
from router.operations.table_description import describe
from router.operations.tables import find_any
from runtime.pages import page_after
from wire import catalog_pb2 as pb


def describe_table(services: Services, call: Call, request: dict[str, Any]) -> None:
    table = find_any(services, call, request["TableName"])

    def counted(counts: Counts) -> None:
        call.succeed(orjson.dumps({"Table": describe(table, services.clock.wall_ms(), counts=counts)}))

    if table.archival != pb.NOT_ARCHIVED:
        counted({})
    elif table.is_active:
        services.table_counts.refresh(table, lambda counts: services.run_guarded(call, lambda: counted(counts)))
    else:
        counted(services.table_counts.known(table.table_id))


def list_tables(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Respond with one page of sorted table names. ExclusiveStartTableName does not have to exist."""
    if services.copy.version == 0 and not call.catalog_confirmed:
        # This router has not loaded the catalog yet, so its empty copy does not mean that there are no tables.
        raise NeedsCatalog
    names = services.copy.tables.names(call.region)
    start = request.get("ExclusiveStartTableName")
    page, has_more = page_after(names, str, start, request.get("Limit", LIST_TABLES_PAGE_MAX))
    response: dict[str, Any] = {"TableNames": page}
    if page and has_more:
        response["LastEvaluatedTableName"] = page[-1]
    call.succeed(orjson.dumps(response))
