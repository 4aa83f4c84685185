"""A layer is the difference between two states of a cluster's tables, and can be applied to any seed. Pure.

The clients of the control API keep their layers, so a layer outlives the cluster in which it was captured.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256

import orjson
from pydantic import BaseModel

from dynamo.records import record_json
from local.seed.definitions import define
from local.seed.items import Budget, TableItems
from local.seed.model import Replicas, Seed, SeedTable
from local.seed.nodes import Node, Number
from runtime.json_type import Json

# A table's region and name.
TableId = tuple[str, str]
# Items by their keys, both in DynamoDB JSON.
Items = dict[bytes, bytes]


class TableSettings(BaseModel):
    """The members of SeedTable that define a table."""

    request: Json
    ttl_attribute: str = ""
    recovery_days: int = 0
    replicas: Replicas = Replicas()


class TableChange(BaseModel):
    region: str
    name: str
    # None if the table was deleted. A seed's own settings take precedence unless the table is new or redefined.
    settings: TableSettings | None = None
    is_new: bool = False
    is_redefined: bool = False
    put: list[Json] = []
    deleted: list[Json] = []


Layer = list[TableChange]


@dataclass(frozen=True, slots=True)
class TableState:
    settings: TableSettings
    items: Items
    created_s: float = 0.0


def by_key(request: Json, items: Iterable[Json]) -> Items:
    """Index items or keys by primary key, using the key schema of a CreateTable request."""
    names = [element.get("AttributeName") for element in request["KeySchema"]]
    return {_text({name: item.get(name) for name in names}): _text(item) for item in items}


def items_of(table: SeedTable) -> Items:
    return by_key(table.request, (orjson.loads(record_json(record)) for record in table.records))


def difference(before: Mapping[TableId, TableState], after: Mapping[TableId, TableState], since_s: float) -> Layer:
    """Return the layer that turns `before` into `after`. A table created after `since_s` always counts as new."""
    layer = [TableChange(region=region, name=name) for region, name in before if (region, name) not in after]
    for (region, name), table in after.items():
        old = before.get((region, name)) if table.created_s <= since_s else None
        items = old.items if old else {}
        change = TableChange(
            region=region,
            name=name,
            settings=table.settings,
            is_new=old is None,
            is_redefined=old is None or old.settings != table.settings,
            put=[orjson.loads(item) for key, item in table.items.items() if items.get(key) != item],
            deleted=[orjson.loads(key) for key in items if key not in table.items],
        )
        if change.is_redefined or change.put or change.deleted:
            layer.append(change)
    return layer


def id_of(layer: Layer) -> str:
    return sha256(b"".join(change.model_dump_json().encode() for change in layer)).hexdigest()[:32]


def applied(seed: Seed, region: str, layers: Sequence[Layer]) -> Seed:
    """Return `seed`, placed in `region`, with the layers applied in order. Raises CommandError if it is invalid."""
    tables = {(region, table.name): replace(table, region=region) for table in seed.tables}
    changed: dict[TableId, Items] = {}
    for change in (change for layer in layers for change in layer):
        place = change.region, change.name
        old = None if change.is_new else tables.pop(place, None)
        if change.settings is None:
            changed.pop(place, None)
            continue
        table = tables[place] = old if old and not change.is_redefined else _table(change.settings, change.region)
        items = {} if old is None else changed[place] if place in changed else items_of(old)
        for key in by_key(table.request, change.deleted):
            items.pop(key, None)
        changed[place] = items | by_key(table.request, change.put)
    budget = Budget()
    return Seed(tuple(_filled(one, changed[at], budget) if at in changed else one for at, one in tables.items()))


def node_of(value: object) -> Node:
    """Wrap a JSON value in a Node, which is the input type of the seed readers."""
    return Node(json.loads(json.dumps(value), parse_int=Number, parse_float=Number), "captured tables", lambda _: 1)


def _table(settings: TableSettings, region: str) -> SeedTable:
    table = define(node_of(settings.request), ttl_attribute=settings.ttl_attribute, replicas=settings.replicas).table
    return replace(table, region=region, recovery_days=settings.recovery_days)


def _filled(table: SeedTable, items: Items, budget: Budget) -> SeedTable:
    collected = TableItems(replace(define(node_of(table.request)), table=table), budget)
    for item in items.values():
        collected.add_json(node_of(orjson.loads(item)))
    return collected.table()


def _text(value: Json) -> bytes:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS)
