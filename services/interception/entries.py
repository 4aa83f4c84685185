"""Turns a record of the request log into an entry, as docs/testing/requests.md describes it. Pure, and never raises."""

from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Any, Final

import orjson

from dynamo.errors import DynamoError
from dynamo.expiry import is_expired
from dynamo.expressions import parse_update
from dynamo.expressions.nodes import AddAction, Arithmetic, Call, Operand, Path, SetAction
from dynamo.json_pieces import loads_any_size
from router.operations.time_to_live import SETTING as TIME_TO_LIVE
from runtime.json_type import Json
from runtime.texts import printable
from services.interception import facts
from services.interception.log import Record
from services.interception.parts import TEXT_CHARACTERS_MAX, Part, as_list, as_object, as_text, parts_of
from topology.catalog.tables import TableInfo

# The limit for values. The limit for keys fits the longest sort or partition key in base64.
_VALUE_CHARACTERS_MAX: Final = 100
_KEY_CHARACTERS_MAX: Final = 2732
_MEMBERS_MAX: Final = 25
_DEPTH_MAX: Final = 8
_RETURNED_KEYS_MAX: Final = 100
# The limit for the part of `text` that lists tables, keys and expressions.
_TEXT_CHARACTERS_MAX: Final = 300
_PREFIXES: Final = {
    "key_condition": "WHERE ",
    "search_condition": "WHERE ",
    "update": "",
    "condition": "IF ",
    "filter": "FILTER ",
    "statement": "",
}


def entry_of(record: Record, number: int, router: str) -> Json:
    """Build the entry for the record at position `number` in the log of `router`."""
    operation, notes = record.operation, record.notes
    request, decoded = as_object(_decoded(record.body)), _decoded(record.response)
    response, parts = as_object(decoded), parts_of(operation, request)
    tables = {table.name: table for table in record.tables}
    known = facts.facts_of(operation, request)
    items = _items(response, parts)
    returned = response.get("Count") or len(as_list(response.get("Records"))) or len(items)
    if operation == facts.INVOKE_FUNCTION:
        faults = ("duplicate",) if record.may_repeat else ()
        known = replace(known, shape=facts.delivery_shape(record.calling_line), faults=faults)
        returned = notes.items_read
    unprocessed = {"RequestItems": response.get("UnprocessedKeys") or response.get("UnprocessedItems")}
    entry = {
        "number": number,
        "router": router,
        "region": printable(record.region),
        "time_ms": record.time_ms,
        "duration_ms": round(record.duration_ms, 3),
        "operation": operation,
        "tables": list(known.tables or tables),
        "index": known.index,
        "is_write": known.is_write,
        "keys": _keys(operation, request, tables),
        "expressions": _expressions(parts),
        "values": _shortened(_values(parts), _VALUE_CHARACTERS_MAX),
        "consistent": known.consistent,
        "limit": limit if type(limit := request.get("Limit", request.get("TopK"))) is int else None,
        "start_key": _shortened(request.get("ExclusiveStartKey"), _KEY_CHARACTERS_MAX) or _token(request),
        "last_key": response.get("LastEvaluatedKey") or _token(response),
        "outcome": record.outcome,
        "reasons": [reason["Code"] for reason in as_list(decoded)],
        "hint": printable(notes.hint),
        "items_read": max(notes.items_read, returned),
        "items_returned": returned,
        "returned_keys": _returned_keys(items, tables),
        "unprocessed": _keys(operation, unprocessed, tables),
        "capacity_units": notes.units,
        "invocation_id": record.invocation_id,
        "attempt": record.attempt,
        "caller": record.calling_line,
        "fault": record.fault,
        "stored": None if notes.stored is None else as_object(_decoded(notes.stored)),
        "returns_stored": any(part.members.get("ReturnValuesOnConditionCheckFailure") == "ALL_OLD" for part in parts),
        "changed": record.changed,
        "increments": any(_increments(part, tables.get(part.table)) for part in parts),
        "expired": sum(_is_expired(item, tables.get(name), record.time_ms) for name, item in items),
        "digest": record.digest,
        "shape": known.shape,
        "faults": list(known.faults),
        "truncated": record.body is None or record.response is None,
    }
    return entry | {"text": _text(entry)}


def has_known_tables(record: Record) -> bool:
    """Whether the request used tables, and all tables that it names are in `record.tables`."""
    if record.notes.hint:
        return False
    known = {(table.region, table.name) for table in record.tables}
    parts = [] if record.body is None else parts_of(record.operation, as_object(_decoded(record.body)))
    return bool(known) and all((part.region or record.region, part.table) in known for part in parts)


def _decoded(data: bytes | None) -> object:
    try:
        return loads_any_size(data) if data else None
    except orjson.JSONDecodeError:
        return None


def _shortened(value: object, characters_max: int, depth: int = _DEPTH_MAX) -> object:
    if isinstance(value, str):
        return value if len(value) <= characters_max else f"{value[:characters_max]}..."
    if not isinstance(value, dict | list):
        return value
    if not depth:
        return "..."
    if isinstance(value, list):
        return [_shortened(one, characters_max, depth - 1) for one in value[:_MEMBERS_MAX]]
    return {name: _shortened(one, characters_max, depth - 1) for name, one in islice(value.items(), _MEMBERS_MAX)}


def _token(members: Json) -> str | None:
    return as_text(members.get("NextToken")) or None


def _keys(operation: str, request: Json, tables: dict[str, TableInfo]) -> list[Json]:
    found = facts.keys_of(operation, request, tables.get)
    return [{"table": table.name, "key": _shortened(key, _KEY_CHARACTERS_MAX)} for table, key in found]


def _returned_keys(items: list[tuple[str, Json]], tables: dict[str, TableInfo]) -> list[Json]:
    """Return the primary keys of the first items of a response, unless a projection has left them out."""
    return [
        {"table": table, "key": _shortened({name: item[name] for name in names}, _KEY_CHARACTERS_MAX)}
        for table, item in items[:_RETURNED_KEYS_MAX]
        if (names := tables[table].key_schema.names if table in tables else ()) and item.keys() >= set(names)
    ]


def _expressions(parts: list[Part]) -> dict[str, str]:
    texts: dict[str, dict[str, None]] = {}
    for part in parts:
        for kind, text in facts.expressions_of(part).items():
            texts.setdefault(kind, {})[text] = None
    return {kind: "; ".join(distinct) for kind, distinct in texts.items()}


def _values(parts: list[Part]) -> list[Any] | Json:
    parameters = [value for part in parts for value in as_list(part.members.get("Parameters"))]
    given = (as_object(part.members.get("ExpressionAttributeValues")) for part in parts)
    return parameters or {name: value for values in given for name, value in values.items()}


def _items(response: Json, parts: list[Part]) -> list[tuple[str, Json]]:
    """Return the items in a read's response, each with the name of its table."""
    responses, table = response.get("Responses"), parts[0].table if parts else ""
    if "SearchResults" in response:
        return [(table, one["Item"]) for one in response["SearchResults"]]
    if isinstance(responses, dict):
        return [(name.rpartition("/")[2], item) for name, items in responses.items() for item in items]
    if isinstance(responses, list):
        tables = [part.table for part in parts] or [""] * len(responses)
        return [(name, one["Item"]) for name, one in zip(tables, responses, strict=False) if "Item" in as_object(one)]
    return [(table, item) for item in ([response["Item"]] if "Item" in response else as_list(response.get("Items")))]


def _is_expired(item: Json, table: TableInfo | None, time_ms: int) -> bool:
    setting = {} if table is None else table.settings.get(TIME_TO_LIVE, {})
    return bool(setting.get("Enabled")) and is_expired(item, setting["AttributeName"], time_ms // 1000)


def _increments(part: Part, table: TableInfo | None) -> bool:
    """Whether the part adds to a number or appends to a list."""
    members = part.members if table is None else facts.native_members(part, table)
    names, values = (as_object(members.get(f"ExpressionAttribute{kind}")) for kind in ("Names", "Values"))

    def resolved(path: Path) -> list[object]:
        return [names.get(one, one) if isinstance(one, str) else one for one in path.elements]

    def reads(operand: Operand | Arithmetic, path: Path) -> bool:
        if isinstance(operand, Arithmetic):
            return reads(operand.left, path) or reads(operand.right, path)
        if isinstance(operand, Call):
            return any(reads(argument, path) for argument in operand.arguments)
        return isinstance(operand, Path) and resolved(operand) == resolved(path)

    with suppress(DynamoError):
        text = as_text(members.get("UpdateExpression"))[:TEXT_CHARACTERS_MAX]
        for action in parse_update(text).nodes if text else ():
            if isinstance(action, AddAction) and "N" in as_object(values.get(action.value.placeholder)):
                return True
            if isinstance(action, SetAction) and _is_sum(action.value) and reads(action.value, action.path):
                return True
    legacy = map(as_object, as_object(members.get("AttributeUpdates")).values())
    return any(one.get("Action") == "ADD" and as_object(one.get("Value")).keys() & {"N", "L"} for one in legacy)


def _is_sum(value: Operand | Arithmetic) -> bool:
    return isinstance(value, Arithmetic) or (isinstance(value, Call) and value.function == "list_append")


def _text(entry: Json) -> str:
    keys, index, units = entry["keys"], entry["index"], entry["capacity_units"]
    about = [", ".join(entry["tables"]) + (f"/{index}" if index else "")]
    about.append(_key_text(keys[0]["key"]) if len(keys) == 1 else f"{len(keys)} keys" if keys else "")
    about += [_PREFIXES[kind] + text for kind, text in entry["expressions"].items() if kind in _PREFIXES]
    words = [entry["operation"], str(_shortened(" ".join(filter(None, about)), _TEXT_CHARACTERS_MAX)), "->"]
    counts = entry["outcome"] == "ok" and (entry["consistent"] is not None or entry["items_read"])
    optional = (
        (entry["reasons"], f"({', '.join(entry['reasons'])})"),
        (entry["hint"], f"({entry['hint']})"),
        (entry["fault"], f"[{entry['fault']}]"),
        (counts, f"{entry['items_returned']}/{entry['items_read']} items"),
        (entry["last_key"], "(more pages)"),
        (entry["unprocessed"], f"({len(entry['unprocessed'])} unprocessed)"),
        (entry["truncated"], "(too large to keep)"),
        (entry["attempt"] > 1, f"(attempt {entry['attempt']})"),
        (units, f"{units:g} {'WCU' if entry['is_write'] else 'RCU'}"),
        (True, f"{entry['duration_ms']:.1f} ms"),
        (entry["caller"], f"({entry['caller']})"),
    )
    return printable(" ".join(filter(None, [*words, entry["outcome"], *(text for shown, text in optional if shown)])))


def _key_text(key: Json) -> str:
    members = []
    for name, typed in key.items():
        kind, value = next(iter(as_object(typed).items()), ("", typed))
        members.append(f"{name}: {value if kind == 'N' else orjson.dumps(value).decode()}")
    return "{" + ", ".join(members) + "}"
