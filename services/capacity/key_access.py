"""Authorizes access to the hot keys of a table or global index, and to the items in the request log.

Invariant: a caller sees keys only if its policies allow a Scan of those keys for every possible partition key value.
"""

from access.callers import Caller, Need
from dynamo.arns import table_arn
from dynamo.indexes import IndexDefinition
from router.access.authorizer import Authorizer
from topology.catalog.tables import TableInfo


def require_keys(authorizer: Authorizer, caller: Caller, table: TableInfo, index: IndexDefinition | None) -> None:
    """Raises DynamoError unless `caller` may scan the key attributes of all items.

    Call this only after a strong read of the catalog.
    """
    arn = table_arn(table.region, table.name) + ("" if index is None else f"/index/{index.name}")
    conditions = {
        "dynamodb:select": ("SPECIFIC_ATTRIBUTES",),
        "dynamodb:attributes": table.key_schema.names if index is None else index.key_names,
    }
    _require_scan(
        authorizer, caller, table, Need("dynamodb:Scan", arn, conditions), len(index.partition) if index else 1
    )


def require_items(authorizer: Authorizer, caller: Caller, table: TableInfo) -> None:
    """Raises DynamoError unless the caller may scan all attributes of all items."""
    need = Need("dynamodb:Scan", table_arn(table.region, table.name), {"dynamodb:select": ("ALL_ATTRIBUTES",)})
    _require_scan(authorizer, caller, table, need, 1)


def _require_scan(authorizer: Authorizer, caller: Caller, table: TableInfo, need: Need, partition_keys: int) -> None:
    # Check every possible partition key: a Scan would bypass conditions on keys, but a report can expose any key.
    places = ("first", "second", "third", "fourth")[:partition_keys]
    open_keys = frozenset(("dynamodb:leadingkeys", *(f"dynamodb:{one}partitionkeyvalues" for one in places)))
    authorizer.require(caller, [Need(need.action, need.resource, need.context, open_keys)])
    if table.key is not None:
        authorizer.require_key(caller, ["kms:Decrypt"], table.key.arn, table.name)
