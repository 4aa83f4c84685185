"""Derives a request's tables, keys, shape and applicable faults without running it. Pure."""

import re
import zlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from dynamo.errors import DynamoError
from dynamo.partiql import Delete, Exists, Insert, Select, UpdateStatement, bind, plan_action, plan_get
from dynamo.partiql.lexer import TokenKind, tokenize
from dynamo.values import Item
from runtime.json_type import Json
from services.interception.parts import TEXT_CHARACTERS_MAX, Part, as_list, as_object, as_text, parts_of
from topology.base.faults import KINDS
from topology.catalog.tables import TableInfo

# The operation under which the delivery of a batch to a stream function is logged.
INVOKE_FUNCTION: Final = "InvokeFunction"

ITEM_WRITES: Final = ("PutItem", "UpdateItem", "DeleteItem")
PAGED: Final = ("Query", "Scan", "ExecuteStatement")
INDEX_READS: Final = (*PAGED, "SearchVectors")
WRITES: Final = (*ITEM_WRITES, "BatchWriteItem", "TransactWriteItems")
READS: Final = frozenset(("GetItem", "BatchGetItem", "Query", "Scan", "SearchVectors", "TransactGetItems"))
_TRANSACTIONS: Final = frozenset(("TransactGetItems", "TransactWriteItems", "ExecuteTransaction"))
# For each kind of expression, its request field followed by the legacy fields that it replaces.
_EXPRESSIONS: Final = {
    "key_condition": ("KeyConditionExpression", "KeyConditions"),
    "search_condition": ("SearchConditionExpression",),
    "update": ("UpdateExpression", "AttributeUpdates"),
    "condition": ("ConditionExpression", "Expected"),
    "filter": ("FilterExpression", "QueryFilter", "ScanFilter"),
    "projection": ("ProjectionExpression", "AttributesToGet"),
    "statement": ("Statement",),
}
_NAME: Final = re.compile(r"#\w+")
_VALUE: Final = re.compile(r":\w+")
_TOKEN: Final = re.compile(r"\w+|[^\w\s,()]+")
_LITERALS: Final = frozenset((TokenKind.STRING, TokenKind.NUMBER, TokenKind.ION, TokenKind.PARAMETER, TokenKind.SYMBOL))


@dataclass(frozen=True, slots=True)
class RequestFacts:
    tables: tuple[str, ...]
    index: str
    is_write: bool
    # A digest that is equal for requests that differ only in their tables, keys, values, batch sizes or start keys.
    shape: str
    # The kinds of fault that can apply.
    faults: tuple[str, ...]
    # None if the request is not a read of items.
    consistent: bool | None = None


def digest_of(data: bytes) -> str:
    return f"{zlib.crc32(data):08x}"


def delivery_shape(function: str) -> str:
    return digest_of(ascii((INVOKE_FUNCTION, function)).encode())


def facts_of(operation: str, request: Json) -> RequestFacts:
    """Analyze a request. Never raises, even if the request is invalid."""
    parts = parts_of(operation, request)
    tables = tuple(dict.fromkeys(part.table for part in parts if part.table))
    index = next((part.index for part in parts if part.index), "")
    is_write = operation in WRITES or any(
        isinstance(part.statement, Insert | UpdateStatement | Delete) for part in parts
    )
    consistent = None
    if operation in READS or (not is_write and any(isinstance(part.statement, Select) for part in parts)):
        consistent = operation in _TRANSACTIONS or all(part.members.get("ConsistentRead") is True for part in parts)
    applies = {
        "lost-response": is_write,
        "stale-read": consistent is False and not index,
        "index-lag": consistent is False and bool(index),
        "short-page": consistent is not None and operation in PAGED and request.get("Limit") != 1,
        "unprocessed": operation in ("BatchGetItem", "BatchWriteItem") and len(parts) > 1,
        "reorder": operation == "BatchGetItem" and len(parts) > len(tables),
        "conflict": operation in (*_TRANSACTIONS, *ITEM_WRITES) or (is_write and operation == "ExecuteStatement"),
        "duplicate": False,
    }
    words = sorted({word for part in parts for word in _words(part)})
    shape = digest_of(ascii((operation, index, consistent, request.get("Limit") is not None, words)).encode())
    return RequestFacts(
        tables, index, is_write, shape, tuple(kind for kind in KINDS if applies.get(kind, True)), consistent
    )


def expressions_of(part: Part) -> dict[str, str]:
    """Return a part's expressions by kind, with attribute names in place of their placeholders."""
    names = as_object(part.members.get("ExpressionAttributeNames"))
    found = {}
    for kind, (member, *legacy) in _EXPRESSIONS.items():
        if text := as_text(part.members.get(member))[:TEXT_CHARACTERS_MAX]:
            found[kind] = _NAME.sub(lambda name: as_text(names.get(name[0]))[:255] or name[0], text) if names else text
        elif given := next((part.members[name] for name in legacy if part.members.get(name)), None):
            found[kind] = _legacy_text(kind, given)
    # Truncate again, because an attribute name can be much longer than its placeholder.
    return {kind: text[:TEXT_CHARACTERS_MAX] for kind, text in found.items()}


def _legacy_text(kind: str, given: object) -> str:
    terms = [as_text(name) for name in as_list(given)]
    for name, value in as_object(given).items():
        term = as_object(value)
        if kind == "update":
            terms.append(f"{as_text(term.get('Action')) or 'PUT'} {name}")
        else:
            default = "NULL" if term.get("Exists") is False else "EQ"
            terms.append(f"{name} {as_text(term.get('ComparisonOperator')) or default}")
    return ", ".join(terms)


def _words(part: Part) -> set[str]:
    """Return the words and operators of a part's expressions, without values and table names."""
    if part.statement is not None:
        tokens = [token for token in tokenize(part.statement.text) if token.kind not in _LITERALS]
        return {token.text for token in tokens} - {part.statement.table, "true", "false", "null", "-"}
    texts = [(kind, text) for kind, text in expressions_of(part).items() if kind != "statement"]
    return {f"{kind} {word}" for kind, text in texts for word in _TOKEN.findall(_VALUE.sub(" ", text))}


def keys_of(
    operation: str, request: Json, find_table: Callable[[str], TableInfo | None]
) -> list[tuple[TableInfo, Item]]:
    """Return the primary keys that a request names, skipping parts whose table or key cannot be determined."""
    found = []
    for part in parts_of(operation, request):
        if part.table and (table := find_table(part.table)) is not None:
            members, names = native_members(part, table), table.key_schema.names
            attributes = as_object(members.get("Key") or members.get("Item"))
            if all(name in attributes for name in names):
                found.append((table, {name: attributes[name] for name in names}))
    return found


def native_members(part: Part, table: TableInfo) -> Json:
    """Return a part's request fields. A single-item PartiQL statement is converted to the equivalent native request."""
    statement = part.statement
    if statement is None:
        return part.members
    with suppress(DynamoError):
        values = bind(statement, as_list(part.members.get("Parameters")))
        if isinstance(statement, Insert | UpdateStatement | Delete | Exists):
            return plan_action(statement, values, table.key_schema).request
        if isinstance(statement, Select) and statement.index is None:
            return plan_get(statement, values, table.key_schema) or {}
    return {}
