"""Looks up the table that a request names.

A table is reported as missing only after a catalog read that began after the request arrived. An ARN of another account
never resolves to a local table.
"""

from dynamo.arns import TABLE_ARN_PATTERN, account_of, canonical_arn, own_account, root_arn
from dynamo.errors import DynamoError, kms_error, resource_not_found, validation
from router.operations.call import Call, NeedsCatalog, Services, operation_of
from topology.catalog.tables import SYSTEM_REGION as SYSTEM_REGION
from topology.catalog.tables import TableInfo, TablesByName
from wire import catalog_pb2 as pb


def one_account() -> str:
    """Return the hint that is appended to errors about another account's ARN."""
    return f"Trizone has only one account: use {own_account()} in ARNs, or create the cluster with --account-id"


def split_table_name(given: str, region: str) -> tuple[str, str]:
    """Return (region, table name) for a TableName parameter, which may be an ARN.

    Raises ValidationException if it starts with "arn:" but is not a table ARN.
    """
    if not given.startswith("arn:"):
        return region, given
    arn = TABLE_ARN_PATTERN.fullmatch(given)
    if arn and (arn["region"] != SYSTEM_REGION or region == SYSTEM_REGION):
        return arn["region"] or region, arn["name"]
    raise validation(f"Invalid TableArn: {given}")


def own_arn(call: Call, arn: str) -> str:
    """Return the canonical form of an ARN in a request. Raises AccessDeniedException if it names another account.

    An application that tests cross-account access must not silently reach a local resource of the same name.
    """
    if account_of(arn) not in ("", own_account()):
        action = f"dynamodb:{operation_of(call)}"
        raise DynamoError(
            "AccessDeniedException",
            f"User: {root_arn()} is not authorized to perform: {action} on resource: {arn} "
            f"because no resource-based policy allows the {action} action. {one_account()}",
        )
    return canonical_arn(arn)


def locate_table(call: Call, given: str) -> tuple[str, str]:
    """Return (region, table name). Raises ValidationException, or AccessDeniedException for another account's ARN."""
    place = split_table_name(given, call.region)
    own_arn(call, given)
    return place


def find_active(services: Services, call: Call, given: str) -> TableInfo | None:
    """Return the table for an item read or write, or None if the catalog copy has no such active table. Hot path.

    Also attributes the request to the table in the metrics. Raises the errors of `locate_table` and `check_access`.
    Tables with an unusable KMS key are not in `tables.active`, so only the slow path has to check the key.
    """
    tables = services.copy.tables
    table = tables.active.get((call.region, given))
    if table is None:
        table = _find(tables, call, *locate_table(call, given))
        if table is None or not table.is_active:
            return None
        check_access(call, table)
    subject = call.subject
    if table.table_id not in subject.table_ids:
        subject.table_ids += (table.table_id,)
    return table


def _find(tables: TablesByName, call: Call, region: str, name: str) -> TableInfo | None:
    """Look up a table. If only other regions have a table of this name, note them for the request log."""
    table = tables.find(region, name)
    if table is None and call.catalog_confirmed and (notes := call.subject.notes) is not None and not notes.hint:
        others = sorted(place[0] for place in tables.by_name if place[1] == name and place[0] != SYSTEM_REGION)
        if others:
            notes.hint = f"table {name} is in {' and '.join(others)}, not in {region}"
    return table


def key_error(table: TableInfo) -> DynamoError | None:
    """Return the error for accessing the data of a table whose KMS key is unusable, or None for any other table."""
    if (problem := table.key_problem) is None:
        return None
    if problem.archival != pb.NOT_ARCHIVED:
        return resource_not_found(
            f"Requested resource not found: Table: {table.name} is archived, because its KMS key was inaccessible"
        )
    return kms_error(problem.code, problem.message)


def check_key(table: TableInfo) -> None:
    """Raise the table's `key_error`, if it has one."""
    if error := key_error(table):
        raise error


def check_access(call: Call, table: TableInfo) -> None:
    """Raise the table's `key_error` if its KMS key is unusable.

    Until a strong catalog read has run, raise NeedsCatalog instead, because another router may have enabled the key.
    """
    if error := key_error(table):
        raise denied(call, error)


def denied(call: Call, error: DynamoError | None = None) -> Exception:
    """Return the exception to raise for an error that may be due to a stale copy of the catalog.

    It is NeedsCatalog until a strong catalog read has run, and then `error` (default: ResourceNotFoundException).
    """
    if call.catalog_confirmed:
        return error or resource_not_found()
    return NeedsCatalog()


def find_any(services: Services, call: Call, given: str, not_found: DynamoError | None = None) -> TableInfo:
    """Return a table in any state, for control-plane operations.

    Raises NeedsCatalog or, after a strong catalog read, ResourceNotFoundException (or `not_found`). Raises
    AccessDeniedException for another account's ARN.
    """
    region, name = locate_table(call, given)
    table = _find(services.copy.tables, call, region, name)
    if table is None:
        error = not_found or resource_not_found(f"Requested resource not found: Table: {name} not found")
        raise denied(call, error)
    return table
