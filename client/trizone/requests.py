"""The typed operations, which convert Python arguments to DynamoDB requests and responses to Python values.

These functions do no I/O. Both clients (trizone.aio, trizone.sync) are built from them, so they take the same
arguments. The `#` is optional in the keys of `names`, and the `:` is optional in the keys of `values`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic, Literal, SupportsFloat, TypeVar

from trizone.caller import Kind
from trizone.values import Item, decode_item, encode, encode_item
from trizone.vectors import Match, VectorIndex, vector

if TYPE_CHECKING:
    from trizone.actions import Action

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])
Key = Mapping[str, Any]
KeyType = Literal["S", "N", "B"]
StreamView = Literal["KEYS_ONLY", "NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES"]
Values = Mapping[str, Any] | None
Names = Mapping[str, str] | None


@dataclass(frozen=True, slots=True)
class Prepared(Generic[T]):
    """A request that is ready to send, and the function that decodes its response."""

    operation: str
    request: dict[str, Any]
    kind: Kind
    read: Callable[[dict[str, Any]], T]


@dataclass(frozen=True, slots=True)
class PreparedRange:
    """A Query or Scan that may span many pages and, for a Scan, several parallel segments."""

    operation: str
    request: dict[str, Any]
    limit: int | None
    segments: int = 1


def described_by(build: Callable[..., Any]) -> Callable[[F], F]:
    """Return a decorator that gives a method the name, docstring and signature of `build`, for `help`."""

    def describe(method: F) -> F:
        function: Any = method
        function.__name__, function.__doc__ = build.__name__, build.__doc__
        own = inspect.Parameter("self", inspect.Parameter.POSITIONAL_ONLY)
        signature = inspect.signature(build)
        function.__signature__ = signature.replace(
            parameters=[own, *signature.parameters.values()], return_annotation=inspect.Signature.empty
        )
        return method

    return describe


def _expressions(request: dict[str, Any], names: Names, values: Values, **texts: str | None) -> dict[str, Any]:
    request.update({name: text for name, text in texts.items() if text is not None})
    if names:
        request["ExpressionAttributeNames"] = {_with_prefix("#", name): given for name, given in names.items()}
    if values:
        request["ExpressionAttributeValues"] = {
            _with_prefix(":", name): encode(value) for name, value in values.items()
        }
    return request


def _with_prefix(prefix: str, name: str) -> str:
    return name if name.startswith(prefix) else prefix + name


def _item(body: dict[str, Any]) -> Item | None:
    encoded = body.get("Item")
    return decode_item(encoded) if encoded is not None else None


def _attributes(body: dict[str, Any]) -> Item | None:
    encoded = body.get("Attributes")
    return decode_item(encoded) if encoded is not None else None


def _no_result(_: dict[str, Any]) -> None:
    return None


# --- items ------------------------------------------------------------------------------------------------------------


def get_item(
    table: str, key: Key, *, consistent: bool = False, projection: str | None = None, names: Names = None
) -> Prepared[Item | None]:
    """Return the item with this key, or None if it does not exist.

    With `consistent`, the read returns the latest value. By default it returns the value on the nearest replica.
    """
    request: dict[str, Any] = {"TableName": table, "Key": encode_item(key)}
    if consistent:
        request["ConsistentRead"] = True
    _expressions(request, names, None, ProjectionExpression=projection)
    return Prepared("GetItem", request, Kind.READ if consistent else Kind.EVENTUAL_READ, _item)


def put_item(
    table: str,
    item: Mapping[str, Any],
    *,
    condition: str | None = None,
    names: Names = None,
    values: Values = None,
    returns: Literal["NONE", "ALL_OLD"] = "NONE",
) -> Prepared[Item | None]:
    """Create or replace an item. Return the previous item if `returns` is "ALL_OLD".

    Raises ConditionalCheckFailedException, with the existing item as `item`, if `condition` is false.
    """
    request = {"TableName": table, "Item": encode_item(item)}
    return _write("PutItem", request, returns, condition, names, values)


def update_item(
    table: str,
    key: Key,
    update: str,
    *,
    condition: str | None = None,
    names: Names = None,
    values: Values = None,
    returns: Literal["NONE", "ALL_OLD", "ALL_NEW", "UPDATED_OLD", "UPDATED_NEW"] = "NONE",
) -> Prepared[Item | None]:
    """Apply an update expression, such as `ADD plays :one`. Return the attributes selected by `returns`.

    Raises ConditionalCheckFailedException, with the existing item as `item`, if `condition` is false.
    """
    request = {"TableName": table, "Key": encode_item(key), "UpdateExpression": update}
    return _write("UpdateItem", request, returns, condition, names, values)


def delete_item(
    table: str,
    key: Key,
    *,
    condition: str | None = None,
    names: Names = None,
    values: Values = None,
    returns: Literal["NONE", "ALL_OLD"] = "NONE",
) -> Prepared[Item | None]:
    """Delete an item if it exists. Return the deleted item if `returns` is "ALL_OLD".

    Raises ConditionalCheckFailedException, with the existing item as `item`, if `condition` is false.
    """
    return _write("DeleteItem", {"TableName": table, "Key": encode_item(key)}, returns, condition, names, values)


def _write(
    operation: str, request: dict[str, Any], returns: str, condition: str | None, names: Names, values: Values
) -> Prepared[Item | None]:
    if returns != "NONE":
        request["ReturnValues"] = returns
    if condition is not None:
        request["ConditionExpression"] = condition
        request["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
    _expressions(request, names, values)
    return Prepared(operation, request, Kind.WRITE, _attributes)


# --- transactions -----------------------------------------------------------------------------------------------------


def transact_write(actions: Iterable[Action], *, token: str | None = None) -> Prepared[None]:
    """Apply up to 100 actions (see trizone.actions) atomically. Each must refer to a different item.

    A transaction that is repeated with the same `token` within ten minutes is applied only once. If you pass no token,
    the client generates one for its own retries.

    Raises TransactionCanceledException, whose `reasons` are in the order of the actions.
    """
    request: dict[str, Any] = {"TransactItems": [{action.name: action.request} for action in actions]}
    return Prepared("TransactWriteItems", _with_token(request, token), Kind.TRANSACTION, _no_result)


def transact_get(keys: Iterable[tuple[str, Key]]) -> Prepared[list[Item | None]]:
    """Read a consistent snapshot of up to 100 items, given as (table, key) pairs. Missing items are None."""
    gets = [{"Get": {"TableName": table, "Key": encode_item(key)}} for table, key in keys]
    return Prepared("TransactGetItems", {"TransactItems": gets}, Kind.READ, _responses)


def execute_transaction(
    statements: Iterable[str | tuple[str, Sequence[Any]]], *, token: str | None = None
) -> Prepared[list[Item | None]]:
    """Run up to 100 PartiQL statements as one transaction, and return the items that they read.

    The statements must be either all reads or all writes. Pass a statement with parameters as a pair:
    `("DELETE FROM Seats WHERE id = ?", [5])`. Tokens and errors work as in `transact_write`.
    """
    given = [(one, ()) if isinstance(one, str) else one for one in statements]
    request: dict[str, Any] = {
        "TransactStatements": [
            {"Statement": text} | ({"Parameters": [encode(value) for value in values]} if values else {})
            for text, values in given
        ]
    }
    return Prepared("ExecuteTransaction", _with_token(request, token), Kind.TRANSACTION, _responses)


def _with_token(request: dict[str, Any], token: str | None) -> dict[str, Any]:
    return request if token is None else request | {"ClientRequestToken": token}


def _responses(body: dict[str, Any]) -> list[Item | None]:
    return [_item(response) for response in body["Responses"]]


# --- ranges -----------------------------------------------------------------------------------------------------------


def query(
    table: str,
    condition: str,
    *,
    names: Names = None,
    values: Values = None,
    index: str | None = None,
    filter: str | None = None,
    projection: str | None = None,
    forward: bool = True,
    consistent: bool = False,
    limit: int | None = None,
    page_size: int | None = None,
    start: Key | None = None,
) -> PreparedRange:
    """Yield the items with one partition key, in sort key order.

    Example: `db.query("Music", "artist = :a", values={"a": "Nina"})`

    `limit` is the maximum number of items to return, and `page_size` is the number to read per request. To resume after
    a page, pass its `last_key` as `start`.
    """
    request = _range(table, index, consistent, page_size, start)
    if not forward:
        request["ScanIndexForward"] = False
    texts = {"KeyConditionExpression": condition, "FilterExpression": filter, "ProjectionExpression": projection}
    return PreparedRange("Query", _expressions(request, names, values, **texts), limit)


def scan(
    table: str,
    *,
    names: Names = None,
    values: Values = None,
    index: str | None = None,
    filter: str | None = None,
    projection: str | None = None,
    consistent: bool = False,
    limit: int | None = None,
    page_size: int | None = None,
    start: Key | None = None,
    segments: int = 1,
) -> PreparedRange:
    """Yield all items of a table or an index, in no particular order.

    `segments` is the number of segments to read in parallel. `limit`, `page_size` and `start` work as in `query`, but
    `start` requires a single segment.
    """
    if segments > 1 and start is not None:
        raise ValueError("a parallel scan has no single resume key; omit `start` or use segments=1")
    request = _range(table, index, consistent, page_size, start)
    texts = {"FilterExpression": filter, "ProjectionExpression": projection}
    return PreparedRange("Scan", _expressions(request, names, values, **texts), limit, segments)


def _range(table: str, index: str | None, consistent: bool, page_size: int | None, start: Key | None) -> dict[str, Any]:
    request: dict[str, Any] = {"TableName": table}
    if index is not None:
        request["IndexName"] = index
    if consistent:
        request["ConsistentRead"] = True
    if page_size is not None:
        request["Limit"] = page_size
    if start is not None:
        request["ExclusiveStartKey"] = encode_item(start)
    return request


def search_vectors(
    table: str,
    index: str,
    target: Iterable[SupportsFloat],
    *,
    top_k: int = 10,
    condition: str | None = None,
    names: Names = None,
    values: Values = None,
    projection: str | None = None,
) -> Prepared[list[Match]]:
    """Return the `top_k` items of a vector index that are closest to `target`, with their scores, best first.

    `condition` is a SearchConditionExpression, such as "tenant = :t AND price < :p". Items include their vector only
    if `projection` names it. Searches are eventually consistent.
    """
    request = {"TableName": table, "IndexName": index, "SearchVector": encode(vector(target))["L"], "TopK": top_k}
    _expressions(request, names, values, SearchConditionExpression=condition, ProjectionExpression=projection)
    return Prepared("SearchVectors", request, Kind.READ, _matches)


def _matches(body: dict[str, Any]) -> list[Match]:
    return [Match(decode_item(result["Item"]), result["Score"]) for result in body["SearchResults"]]


# --- tables -----------------------------------------------------------------------------------------------------------


def create_table(
    table: str,
    partition_key: str,
    sort_key: str | None = None,
    *,
    types: Mapping[str, KeyType] | None = None,
    stream: StreamView | None = None,
    vector_indexes: Iterable[VectorIndex] = (),
) -> Prepared[None]:
    """Create a table. Call `wait_active` to wait until it accepts items.

    Keys and filter attributes are strings unless `types` gives another type. `stream` enables a stream with that view
    type. For secondary indexes and other settings, use `call("CreateTable", {...})`.
    """
    keys = {partition_key: "HASH"} | ({sort_key: "RANGE"} if sort_key is not None else {})
    indexes = [index.definition() for index in vector_indexes]
    searched = {one["AttributeName"] for index in indexes for one in index.get("SearchSchema", ())}
    request: dict[str, Any] = {
        "TableName": table,
        "KeySchema": [{"AttributeName": name, "KeyType": role} for name, role in keys.items()],
        "AttributeDefinitions": [
            {"AttributeName": name, "AttributeType": (types or {}).get(name, "S")}
            for name in [*keys, *sorted(searched - keys.keys())]
        ],
        "BillingMode": "PAY_PER_REQUEST",
    }
    if indexes:
        request["VectorIndexes"] = indexes
    if stream is not None:
        request["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": stream}
    return Prepared("CreateTable", request, Kind.OTHER, _no_result)


def delete_table(table: str) -> Prepared[None]:
    """Delete a table and all its items."""
    return Prepared("DeleteTable", {"TableName": table}, Kind.OTHER, _no_result)


def describe_table(table: str) -> Prepared[dict[str, Any]]:
    """Return the table's description from DescribeTable, as DynamoDB JSON."""

    def described(body: dict[str, Any]) -> dict[str, Any]:
        found: dict[str, Any] = body["Table"]
        return found

    return Prepared("DescribeTable", {"TableName": table}, Kind.READ, described)


def list_tables(*, start: str | None = None, limit: int | None = None) -> Prepared[Sequence[str]]:
    """Return up to 100 table names in sorted order. With `start`, return only the names after that one."""
    request: dict[str, Any] = {}
    if start is not None:
        request["ExclusiveStartTableName"] = start
    if limit is not None:
        request["Limit"] = limit
    return Prepared("ListTables", request, Kind.READ, lambda body: list(body["TableNames"]))
