"""Parses each action of a transaction like the equivalent single-item operation.

Errors are reported in DynamoDB's order: invalid actions first, then missing tables, then actions that do not match
their table's schema. The last kind cancels the transaction.
"""

from collections.abc import Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import orjson

from dynamo.errors import DynamoError, transaction_canceled, validation
from dynamo.items import measured_item
from dynamo.limits import ITEM_BYTES_MAX
from dynamo.records import encode_record
from dynamo.requests.index_keys import check_index_keys
from dynamo.values import Item, encode_item, item_size
from dynamo.wording import ONE_ERROR, reworded
from router.operations.call import Call, Services, owner_of
from router.operations.cancellation import NO_REASON, fails_whole_request, reason_of
from router.operations.items import common_flags
from router.operations.parameters import Expressions, ParameterNames
from router.operations.tables import denied, find_active, split_table_name
from topology.catalog.tables import TableInfo
from wire import data_pb2

_TOKEN_BYTES: Final = 16


class _Kind(NamedTuple):
    """The wire operation and the expression parameters of one type of transaction action."""

    kind: data_pb2.OperationKind
    parameters: ParameterNames


_CONDITION: Final = ParameterNames(("ConditionExpression",), ())
_KINDS: Final = {
    "ConditionCheck": _Kind(data_pb2.CHECK, _CONDITION),
    "Put": _Kind(data_pb2.PUT, _CONDITION),
    "Update": _Kind(data_pb2.UPDATE, ParameterNames(("UpdateExpression", "ConditionExpression"), ())),
    "Delete": _Kind(data_pb2.DELETE, _CONDITION),
    "Get": _Kind(data_pb2.GET_STRONG, ParameterNames(("ProjectionExpression",), ())),
}


class Action:
    """A parsed transaction action that has not been checked against its table yet."""

    __slots__ = ("attributes", "expressions", "flags", "kind", "size", "table_name")

    def __init__(
        self,
        kind: data_pb2.OperationKind,
        table_name: str,
        attributes: Item,
        size: int,
        expressions: Expressions | None,
        flags: int,
    ) -> None:
        self.kind = kind
        self.table_name = table_name
        # The item of a Put, or the key of any other action, in canonical form.
        self.attributes = attributes
        self.size = size
        self.expressions = expressions
        self.flags = flags

    @property
    def payload_bytes(self) -> int:
        """The bytes that this action counts toward the size limit of a write transaction."""
        values = self.expressions.values if self.expressions is not None else None
        return self.size + (item_size(values) if values else 0)


class Part:
    """An action's wire operation, plus the data for its response. Omits the parsed item, which may be large."""

    __slots__ = ("key", "operation", "partition_key", "size", "table", "table_name")

    def __init__(
        self,
        operation: data_pb2.Operation,
        key: bytes,
        table: TableInfo,
        table_name: str,
        size: int,
        partition_key: Item,
    ) -> None:
        self.operation = operation
        self.key = key
        self.table = table
        self.table_name = table_name
        self.size = size
        self.partition_key = partition_key


def claim_token(call: Call, request: dict[str, Any], actions: object, resets: int = 0) -> data_pb2.TokenClaim | None:
    """Return the claim for the ClientRequestToken, scoped to the operation and caller, or None if there is no token.

    A retry with the same token must have the same `actions` and the same Return* options.
    """
    token = request.get("ClientRequestToken")
    if token is None:
        return None
    options = [request.get(name, "NONE") for name in ("ReturnConsumedCapacity", "ReturnItemCollectionMetrics")]
    operation = call.target.rpartition(b".")[2]
    key = b"%b/%b/%b" % (call.region.encode(), operation, token.encode())
    if owner := owner_of(call):
        key = b"%b\0%b" % (owner.encode(), key)
    if resets:
        # Tokens from before `trizone reset` stand for writes that no longer exist.
        key = b"%d\1%b" % (resets, key)
    return data_pb2.TokenClaim(
        key=_digest(key),
        digest=_digest(orjson.dumps([actions, options], option=orjson.OPT_SORT_KEYS)),
    )


def _digest(data: bytes) -> bytes:
    return blake2b(data, digest_size=_TOKEN_BYTES).digest()


def read_action(call: Call, name: str, given: dict[str, Any]) -> Action:
    """Parse an action of type `name`, such as "Put". Raises ValidationException for table-independent errors."""
    kind, parameters = _KINDS[name]
    # Fast path: most actions have only a table name and an item or key.
    has_options = len(given) > 2
    try:
        # Unlike other requests, an action may have placeholders without an expression.
        has_expressions = has_options and not given.keys().isdisjoint(parameters.expressions)
        if has_expressions:
            parameters.check_combination(given)
        attributes, size = measured_item(given["Item"] if name == "Put" else given["Key"])
        if size > ITEM_BYTES_MAX:
            raise validation("Item size has exceeded the maximum allowed size")
        expressions = Expressions(given, len(call.body)) if has_expressions else None
        if expressions is not None:
            # Key attributes are checked later, because updating one cancels the transaction.
            expressions.check()
    except DynamoError as error:
        raise reworded(error, call.target) from None
    if expressions is not None:
        expressions.check_update_size(call)
    return Action(kind, given["TableName"], attributes, size, expressions, common_flags(given) if has_options else 0)


def find_tables(services: Services, call: Call, actions: Sequence[Action]) -> list[TableInfo]:
    """Return each action's table. Raises DynamoError, or NeedsCatalog before a strong catalog read."""
    tables = []
    for number, action in enumerate(actions, 1):
        if split_table_name(action.table_name, call.region)[0] != call.region:
            name = next(name for name, known in _KINDS.items() if known.kind == action.kind)
            path = f"transactItems.{number}.member.{name[0].lower()}{name[1:]}.tableName"
            rule = "failed to satisfy constraint: Invalid AWS region"
            raise validation(f"{ONE_ERROR}Value '{action.table_name}' at '{path}' {rule}")
        table = find_active(services, call, action.table_name)
        if table is None:
            raise denied(call)
        check_supports_transactions(table)
        tables.append(table)
    return tables


def check_supports_transactions(table: TableInfo) -> None:
    """Raises ValidationException for a replica of a strongly consistent global table."""
    if table.global_table is not None and table.global_table.is_strong:
        raise validation("Transactions are not supported for global tables with MultiRegionConsistency set to STRONG")


def make_parts(
    services: Services, actions: Sequence[Action], tables: Sequence[TableInfo], flags: int = 0
) -> list[Part]:
    """Check each action against its table and address it to its partition.

    Raises TransactionCanceledException, with a reason only for the first action that does not match its table's schema.
    Raises ValidationException if two actions target the same item.
    """
    parts: list[Part] = []
    for position, action in enumerate(actions):
        try:
            parts.append(make_part(services, action, tables[position], position, flags))
        except DynamoError as error:
            if fails_whole_request(error):
                raise
            reasons = [NO_REASON] * len(actions)
            reasons[position] = reason_of(error)
            raise transaction_canceled(reasons) from error
    check_distinct(parts)
    return parts


def make_part(services: Services, action: Action, table: TableInfo, position: int, flags: int = 0) -> Part:
    """Address an action to its partition. Raises ValidationException if it does not match the table's schema."""
    schema, attributes, expressions = table.key_schema, action.attributes, action.expressions
    record = b""
    if action.kind == data_pb2.PUT:
        key = schema.item_key_of_item(attributes)
        if table.indexes:
            check_index_keys(table.indexes, attributes, action.size)
        record = encode_record(attributes, action.size)
    else:
        key = schema.item_key_of_key(attributes)
        if action.kind == data_pb2.UPDATE:
            record = encode_item(attributes)
    if expressions is not None:
        expressions.check_keys(schema.names)
        expressions.check_paths(table)
    partition_map = services.copy.partition_map
    assert partition_map is not None, "a table and the map come from the same catalog"
    operation = data_pb2.Operation(
        id=position,
        partition=partition_map.locate(key[:16]),
        kind=action.kind,
        table_id=table.table_id,
        key=key,
    )
    # Skip empty fields, because setting a protobuf field takes time even if the value is empty.
    if record:
        operation.item = record
    if expressions is not None:
        operation.expressions = expressions.encode()
    if action.flags or flags:
        operation.flags = action.flags | flags
    name = schema.partition.name
    return Part(operation, key, table, action.table_name, action.size, {name: attributes[name]})


def check_distinct(parts: Sequence[Part]) -> None:
    """Reject two actions on the same item, even if one uses the table's name and the other its ARN."""
    if len({(part.table.table_id, part.key) for part in parts}) < len(parts):
        raise validation("Transaction request cannot include multiple operations on one item")
