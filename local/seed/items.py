"""Validates the items of a seed as PutItem would, and collects them by table. Pure."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import key_text
from dynamo.records import record_json, same_item
from dynamo.values import decode_item
from local.seed.definitions import Definition
from local.seed.model import SeedTable
from local.seed.nodes import Node, Number, refusal
from services.imports.checks import ItemRules, Put
from services.imports.csv_items import CsvOptions
from services.imports.entries import Entry, InputFault, Place

# A seed is held in memory, so that it can be loaded again quickly.
ITEMS_MAX: Final = 200_000
ITEMS_BYTES_MAX: Final = 64 << 20
# Above DynamoDB's nesting limit, so that a too deeply nested item gets DynamoDB's error message.
_DEPTH_MAX: Final = 40


class Budget:
    """Tracks the remaining number and size of items that a seed may hold across all its tables."""

    def __init__(self, items_max: int = ITEMS_MAX, bytes_max: int = ITEMS_BYTES_MAX) -> None:
        self._reason = f"a seed can have at most {items_max} items and {bytes_max >> 20} MiB of DynamoDB JSON"
        self._items_left = items_max
        self._bytes_left = bytes_max

    def take(self, record: bytes, where: Callable[[], str]) -> None:
        """Charge one item to the budget. Raises CommandError if the seed becomes too large."""
        self._items_left -= 1
        self._bytes_left -= len(record)
        if self._items_left < 0 or self._bytes_left < 0:
            raise refusal(where(), self._reason, "load large files with `trizone import`")


class TableItems:
    """The items of one table. Its methods raise CommandError for invalid input."""

    def __init__(self, definition: Definition, budget: Budget) -> None:
        self.definition = definition
        self._budget = budget
        schema = definition.parsed.key_schema
        indexes = [
            IndexDefinition(
                0,
                one.name,
                one.kind,
                schema,
                one.partition,
                one.sort,
                None if one.projection == "ALL" else one.included,
                vector=one.vector,
            )
            for one in definition.parsed.indexes
        ]
        self.rules = ItemRules(schema, indexes)
        self._types = {
            one["AttributeName"]: one["AttributeType"] for one in definition.table.request["AttributeDefinitions"]
        }
        # Read the TTL column of a CSV file as a number, because TTL ignores strings.
        expiry = {definition.table.ttl_attribute: "N"} if definition.table.ttl_attribute else {}
        self.csv = CsvOptions(schema.names, expiry | self._types)
        # By item key: the record, and the file that it came from.
        self._records: dict[bytes, tuple[bytes, str]] = {}
        self._index_counts: Counter[str] = Counter()

    def add_json(self, node: Node) -> None:
        """Add an item in DynamoDB JSON or plain JSON."""
        if not isinstance(item := node.value, dict):
            raise node.refuse("expected an item, which is a JSON object")
        # A key cannot be a map, so a key that is an object means that the item is in DynamoDB JSON.
        keys = [item[name] for name in self.rules.schema.names if name in item]
        if keys and not isinstance(keys[0], dict):
            item = {name: self._plain_attribute(name, value) for name, value in item.items()}
        elif not keys and not {"Metadata", "Keys"} <= item.keys():
            # Records of an incremental export are excluded, because `rules` has a better message for them.
            missing = f"the item has no key attribute {self.rules.schema.partition.name!r}"
            raise node.refuse(f"table {self.definition.table.name!r}: {missing}; it has {', '.join(item) or 'nothing'}")
        checked = self.rules.check(Entry(Place(), {"Item": item}))
        if isinstance(checked, InputFault):
            name = next((name for name in item if checked.reason.startswith(f"attribute {name!r}:")), None)
            where = node.where if name is None else node[name].where
            raise refusal(where, f"table {self.definition.table.name!r}: {checked.reason}")
        self.add(checked, node.file, lambda: node.where)

    def _plain_attribute(self, name: str, value: Any) -> dict[str, Any]:
        # JSON has no binary type, so a binary key is written in base64.
        return {"B": value} if self._types.get(name) == "B" and type(value) is str else _typed(value, 0)

    def add(self, put: Put, file: str, where: Callable[[], str]) -> None:
        """Add an item that has passed `rules`. An identical duplicate is ignored."""
        self._budget.take(put.record, where)
        item = decode_item(record_json(put.record))
        if earlier := self._records.get(put.key):
            if same_item(earlier[0], put.record):
                return
            key, other = (
                key_text(self.rules.schema.key_of_item(item)),
                "this file" if earlier[1] == file else earlier[1],
            )
            reason = f"duplicate key {key}; a different item earlier in {other} has the same key"
            raise refusal(where(), f"table {self.definition.table.name!r}: {reason}")
        self._records[put.key] = put.record, file
        for index in self.rules.indexes:
            if index.vector is not None and index.vector.attribute not in item:
                continue
            if index.kind is IndexKind.GLOBAL and all(key.name in item for key in (*index.partition, *index.sort)):
                self._index_counts[index.name] += 1

    def table(self) -> SeedTable:
        records = tuple(record for record, _ in self._records.values())
        return replace(self.definition.table, records=records, index_counts=dict(self._index_counts))


def _typed(value: Any, depth: int) -> dict[str, Any]:
    """Convert a plain JSON value to DynamoDB JSON."""
    if isinstance(value, Number):
        return {"N": str(value)}
    if isinstance(value, str):
        return {"S": value}
    if isinstance(value, bool):
        return {"BOOL": value}
    if value is None or depth > _DEPTH_MAX:
        return {"NULL": True}
    if isinstance(value, list):
        return {"L": [_typed(element, depth + 1) for element in value]}
    return {"M": {name: _typed(member, depth + 1) for name, member in value.items()}}
