"""Parses the arguments of a data request, as far as that is possible without key schemas and attribute lists.

The result lists the schemas and lists that the caller must look up, and keeps what the reply needs, such as
projections.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from dax.protocol.cbor import decode_scanned, expect, name_of, optional
from dax.protocol.errors import ProtocolError
from dax.protocol.expressions import CONDITION, FILTER, KEY_CONDITION, PROJECTION, UPDATE
from dax.protocol.items import EMPTY_LIST_ID, list_id_of
from dax.protocol.limits import ACTIONS_MAX
from dax.protocol.methods import Method
from dax.protocol.options import START_KEY, parameter, read_options
from dax.protocol.reader import Frame

_OPTIONAL_EXPRESSIONS: Final[tuple[str, ...]] = (CONDITION, FILTER, PROJECTION, UPDATE)
_TRANSACTION_ACTIONS: Final = {2: "Put", 7: "Delete", 9: "Update", 12: "ConditionCheck"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Part:
    """The part of a request for one table: a whole simple request, one table of a batch, or one transaction action."""

    table: str
    # Key bytes, each with the bytes of the item to put or None. Query and Scan have none.
    entries: list[tuple[bytes, bytes | None]] = field(default_factory=list)
    # Compiled expressions by parameter name.
    expressions: dict[str, bytes] = field(default_factory=dict)
    start_key: bytes | None = None
    # Other members of this part of the JSON request.
    members: dict[str, Any] = field(default_factory=dict)
    # In a transaction, the name of the action.
    action: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A data request whose keys, items and expressions are still bytes."""

    method: Method
    parts: list[Part]
    # Top-level members of the JSON request.
    members: dict[str, Any]
    # The tables and the attribute lists that `requests.json_request` needs.
    table_names: tuple[str, ...]
    list_ids: frozenset[int]


def decode_call(frame: Frame, user_agent: str = "") -> Call:
    """The call in the frame of a data method. Raises ProtocolError or DynamoError."""
    method = frame.method
    *arguments, sent_options = decode_scanned(frame.payload)
    members = read_options(method, sent_options, user_agent)
    read_parts = _PART_READERS.get(method)
    parts = read_parts(arguments) if read_parts else [_only_part(method, arguments, members)]
    list_ids = {list_id_of(item) for part in parts for _, item in part.entries if item is not None}
    return Call(
        method=method,
        parts=parts,
        members=members,
        table_names=tuple(dict.fromkeys([part.table for part in parts])),
        list_ids=frozenset(list_ids - {EMPTY_LIST_ID}),
    )


def _only_part(method: Method, arguments: list[Any], members: dict[str, Any]) -> Part:
    """Build the Part of a single-table request. Moves the still encoded parameters out of `members`."""
    expressions = {name: members.pop(name) for name in _OPTIONAL_EXPRESSIONS if name in members}
    entries: list[tuple[bytes, bytes | None]] = []
    if method is Method.QUERY:
        expressions.update(_expression(KEY_CONDITION, arguments[1]))
    elif method is not Method.SCAN:
        item = expect(arguments[2], bytes, "an item") if method is Method.PUT_ITEM else None
        entries.append(_entry(arguments[1], item))
    start_key = members.pop(START_KEY, None)
    return Part(table=_table(arguments[0]), entries=entries, expressions=expressions, start_key=start_key)


def _batch_get_parts(arguments: list[Any]) -> list[Part]:
    tables = _tables(arguments[0])
    if any(len(request) != 3 for request in tables.values()):
        raise ProtocolError("a table of BatchGetItem must have a consistency, a projection and keys")
    _check_count(sum([len(expect(keys, list, "the keys")) for _, _, keys in tables.values()]))
    return [
        Part(
            table=table,
            entries=[_entry(key, None) for key in keys],
            expressions=_expression(PROJECTION, projection),
            members=parameter("ConsistentRead", is_consistent),
        )
        for table, (is_consistent, projection, keys) in tables.items()
    ]


def _batch_write_parts(arguments: list[Any]) -> list[Part]:
    tables = _tables(arguments[0])
    if any(len(writes) % 2 for writes in tables.values()):
        raise ProtocolError("a table of BatchWriteItem must have an item or null after each key")
    _check_count(sum([len(writes) // 2 for writes in tables.values()]))
    return [
        Part(table=table, entries=[_entry(writes[at], writes[at + 1]) for at in range(0, len(writes), 2)])
        for table, writes in tables.items()
    ]


def _transact_get_parts(arguments: list[Any]) -> list[Part]:
    return [
        Part(
            table=_table(table),
            entries=[_entry(key, None)],
            expressions=_expression(PROJECTION, projection),
            action="Get",
        )
        for table, key, projection in _rows(arguments)
    ]


def _transact_write_parts(arguments: list[Any]) -> list[Part]:
    parts = []
    for operation, table, key, item, _, on_failure, condition, update in _rows(arguments):
        action = _TRANSACTION_ACTIONS.get(expect(operation, int, "the operation of an action"))
        if action is None:
            raise ProtocolError("a transaction has an unknown operation")
        parts.append(
            Part(
                table=_table(table),
                entries=[_entry(key, expect(item, bytes, "an item") if action == "Put" else None)],
                expressions=_expression(CONDITION, condition)
                | _expression(UPDATE, update if action == "Update" else None),
                members=parameter("ReturnValuesOnConditionCheckFailure", on_failure),
                action=action,
            )
        )
    return parts


def _rows(columns: list[Any]) -> list[tuple[Any, ...]]:
    """Transpose a transaction's arguments, one array per field, into one row per action. A null array is all nulls."""
    count = len(expect(columns[0], list, "an argument of a transaction"))
    _check_count(count)
    filled = [[None] * count if column is None else column for column in columns]
    if any(len(expect(column, list, "an argument of a transaction")) != count for column in filled):
        raise ProtocolError("the arguments of a transaction differ in length")
    return list(zip(*filled, strict=True))


def _tables(item: object) -> dict[str, list[Any]]:
    tables = expect(item, dict, "the tables of a batch")
    _check_count(len(tables))
    return {_table(name): expect(request, list, "a table of a batch") for name, request in tables.items()}


def _check_count(count: int) -> None:
    if count > ACTIONS_MAX:
        raise ProtocolError(f"a batch or transaction has more than {ACTIONS_MAX} entries")


def _table(item: object) -> str:
    return name_of(item, "a table name")


def _entry(key: object, item: object) -> tuple[bytes, bytes | None]:
    return expect(key, bytes, "a key"), optional(item, bytes, "an item")


def _expression(name: str, item: object) -> dict[str, bytes]:
    return {} if item is None else {name: expect(item, bytes, name)}


_PART_READERS: Final[dict[Method, Callable[[list[Any]], list[Part]]]] = {
    Method.BATCH_GET_ITEM: _batch_get_parts,
    Method.BATCH_WRITE_ITEM: _batch_write_parts,
    Method.TRANSACT_GET_ITEMS: _transact_get_parts,
    Method.TRANSACT_WRITE_ITEMS: _transact_write_parts,
}
