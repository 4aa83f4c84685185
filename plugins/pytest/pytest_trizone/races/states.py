"""Compares the items that different runs of a call have left in the tables. Pure.

A state is broken down into facts: the value of each attribute, the size of each list, set and map, and the number of
new items in each table. A fact that differs between two identical runs, such as a generated id, is ignored.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Any, Final, NamedTuple

from ..request_log import Json
from .outcomes import TIME, Path, without_time

ITEM_CHARACTERS_MAX: Final = 200
Value = Decimal | str


class ItemId(NamedTuple):
    region: str
    table: str
    # The result of `key_text`, or "" for the table as a whole.
    key: str


class Fact(NamedTuple):
    item: ItemId
    # The attribute. If it is empty, the fact is that the item exists, or the number of new items in the table.
    path: Path = ()


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


def key_text(key: Json) -> str:
    """Return the same text for a key in an SDK's response and for that key in the request log."""
    return json.dumps(key, sort_keys=True, default=_base64)


@dataclass(frozen=True)
class State:
    """The items before a run, and the run's changes to them. None stands for a deleted item."""

    before: Mapping[ItemId, Json]
    changes: Mapping[ItemId, Json | None]

    def item(self, item_id: ItemId) -> Json | None:
        return self.changes.get(item_id, self.before.get(item_id))

    def new_items(self, table: ItemId) -> list[ItemId]:
        return [item_id for item_id in self.changes if item_id[:2] == table[:2] and item_id not in self.before]

    @cached_property
    def changed(self) -> dict[Fact, tuple[Value | None, Value | None]]:
        """The old and the new value of each fact of the changed items."""
        facts: dict[Fact, tuple[Value | None, Value | None]] = {}
        for item_id, item in self.changes.items():
            old, new = _values_of(self.before.get(item_id)), _values_of(item)
            facts |= {Fact(item_id, path): (old.get(path), new.get(path)) for path in old | new}
        for table in {item_id._replace(key="") for item_id in self.changes}:
            facts[Fact(table)] = Decimal(0), Decimal(len(self.new_items(table)))
        return facts

    def value(self, fact: Fact) -> Value | None:
        return self.changed[fact][1] if fact in self.changed else self.old_value(fact)

    def old_value(self, fact: Fact) -> Value | None:
        if fact in self.changed:
            return self.changed[fact][0]
        return _values_of(self.before.get(fact.item)).get(fact.path) if fact.item.key else Decimal(0)

    def differences(self, references: Sequence[State]) -> list[Fact]:
        """Return the facts on which the references agree with each other, but not with this state."""
        return [
            fact
            for fact in references[0].changed | self.changed
            if len(expected := {reference.value(fact) for reference in references}) == 1
            and self.value(fact) not in expected
            # An item or a map entry that only this state has may have a generated key, so it is only counted.
            and (expected != {None} or self.old_value(fact) is not None)
        ]

    def describe(self, fact: Fact, other: State | None = None) -> str:
        """Show the item of a fact, beginning with its key and the fact's attribute.

        For a table, show its new items, beginning with those that `other` lacks.
        """
        if not fact.item.key:
            new = sorted(self.new_items(fact.item), key=lambda item_id: other is not None and item_id in other.changes)
            items = [self.describe(Fact(item_id)).partition(" ")[2] for item_id in new]
            listed = shortened(" ".join(items), ITEM_CHARACTERS_MAX)
            return f"{len(items)} new in {fact.item.table}{': ' * bool(items)}{listed}"
        key, item = json.loads(fact.item.key), self.item(fact.item)
        if item is None:
            return f"{fact.item.table} has no item {_text({'M': key})}"
        attributes = {name: item[name] for name in (*key, *fact.path[:1], *sorted(item)) if name in item}
        return f"{fact.item.table} {shortened(_text({'M': attributes}), ITEM_CHARACTERS_MAX)}"


def shortened(text: str, characters_max: int) -> str:
    return text if len(text) <= characters_max else f"{text[: characters_max - 3]}..."


def _values_of(item: Json | None) -> dict[Path, Value]:
    return {} if item is None else dict(_values({"M": item}, ())) | {(): "exists"}


def _values(attribute: Json, path: Path) -> Iterator[tuple[Path, Value]]:
    ((kind, value),) = attribute.items()
    if kind in ("M", "L", "SS", "NS", "BS"):
        yield path, Decimal(len(value))
        if kind != "M":
            members = value if kind == "L" else sorted(value)
            yield (*path, "[]"), without_time(_text({kind: members}))
        for name, member in value.items() if kind == "M" else ():
            yield from _values(member, (*path, name))
    else:
        text = without_time(str(value))
        yield path, Decimal(text) if kind == "N" and text != TIME else text


def _text(attribute: Json) -> str:
    kind: str
    value: Any
    ((kind, value),) = attribute.items()
    if kind == "M":
        return "{" + ", ".join(f"{name}: {_text(member)}" for name, member in value.items()) + "}"
    if kind in ("L", "SS", "NS", "BS"):
        return "[" + ", ".join(_text(member if kind == "L" else {kind[0]: member}) for member in value) + "]"
    return (
        value if kind == "N" else "null" if kind == "NULL" else json.dumps(value, ensure_ascii=False, default=_base64)
    )
