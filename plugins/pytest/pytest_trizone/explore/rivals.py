"""Finds the pairs of different calls in which one could undo the other's change to an item. Pure."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from itertools import permutations
from typing import Any, Final, NamedTuple

from ..callers import Call, Origin
from ..races.outcomes import TIME, without_time
from ..request_log import Json, Request
from .dataflow import actions_of
from .injections import Rival, is_update
from .runs import Run, attributes_in, identities

# The number of different changes that are paired for one item, and for one table
CHANGES_PER_ITEM_MAX: Final = 6
CHANGES_PER_TABLE_MAX: Final = 40
_NOT_SENT_AGAIN: Final = ("TableName", "Key", "ReturnValues", "ReturnValuesOnConditionCheckFailure")


class Change(NamedTuple):
    """An update or a delete of an item, or a put of one that the call has read."""

    test: str
    call: Call
    write: Request
    origin: Origin
    # As in Rival
    position: int
    entry: int
    parameters: dict[str, Any]
    item: str
    # Whether the call has read the item before
    has_read: bool
    # The attributes that it is known to change, apart from times, and all those that a put stores
    changed: frozenset[str]
    stored: frozenset[str]

    def as_rival_of(self, other: Change) -> Rival:
        number, parameters = self.call.number if self.test == other.test else 0, json.dumps(self.parameters)
        place = self.write.region, other.position, other.entry
        return Rival(self.call.function, number, *place, parameters, self.origin.http_request)


class Rivals:
    """Collects the changes of a suite's tests."""

    def __init__(self) -> None:
        self._pairs: dict[object, tuple[Change, Change]] = {}
        # The changes of all tests, by item or table, and then by the lines that lead to the write and what it changes
        self._by_item: dict[str, dict[object, Change]] = defaultdict(dict)
        self._by_table: dict[str, dict[object, Change]] = defaultdict(dict)

    def add(self, test: str, run: Run, calls: Iterable[tuple[Call, list[Request]]]) -> None:
        own: dict[str, dict[object, Change]] = defaultdict(dict)
        differences = _differences_of_puts(run)
        for change in (change for call in calls for change in _changes_in(test, run, *call, differences)):
            table, kind = change.write.keys[change.entry]["table"], (change.origin.lines, change.changed)
            for changes, key, count_max in (
                (own[change.item], change.call, CHANGES_PER_ITEM_MAX),
                (self._by_item[change.item], change.origin.lines, CHANGES_PER_ITEM_MAX),
                (self._by_table[table], kind, CHANGES_PER_TABLE_MAX),
            ):
                if len(changes) < count_max:
                    changes.setdefault(key, change)
        self._pair(own.values())

    def pairs(self) -> list[tuple[Change, Change]]:
        """Return each change that depends on a read, with a change that it could undo. Pairs of one test come first."""
        self._pair([*self._by_item.values(), *self._by_table.values()])
        return list(self._pairs.values())

    def _pair(self, by_item: Iterable[dict[object, Change]]) -> None:
        for change, other in (pair for changes in by_item for pair in permutations(changes.values(), 2)):
            if _can_undo(change, other):
                self._pairs.setdefault((change.origin.lines, other.write.caller, other.write.shape), (change, other))


def _can_undo(change: Change, other: Change) -> bool:
    is_same_test = change.test == other.test
    if not change.has_read or change.parameters == other.parameters or (is_same_test and change.call == other.call):
        return False
    if change.item != other.item or not (is_same_test or is_update(other.parameters)):
        # The other call could make its change to this item too, whose put then stores the old value again.
        return bool(other.changed & change.stored - change.changed)
    if is_update(other.parameters):
        return "Item" in change.parameters or bool(_updated(change.write) & _updated(other.write))
    return "Item" in change.parameters


def _updated(write: Request) -> frozenset[str]:
    return frozenset(attributes_in(write, "update", " *=| +:"))


def _differences_of_puts(run: Run) -> dict[tuple[str, str], Json]:
    """Return the attributes that each put has changed, by request and item. The others may differ in a rerun."""
    stored: dict[str, Json] = {}
    differences: dict[tuple[str, str], Json] = {}
    for write in (request for request in run.requests if request.is_write and request.outcome == "ok"):
        for item, action in actions_of(run, write):
            if new := action.get("Item"):
                old, stored[item] = stored.get(item, {}), new
                differences[write.invocation_id, item] = {name: new[name] for name in new if new[name] != old.get(name)}
    return differences


def _changes_in(
    test: str, run: Run, call: Call, requests: list[Request], differences: Mapping[tuple[str, str], Json]
) -> Iterator[Change]:
    read: set[str] = set()
    for position, request in enumerate(requests):
        if not request.is_write:
            read |= identities(request.returned_keys or (request.keys if request.items_returned else ()))
        elif request.outcome == "ok":
            for entry, (item, action) in enumerate(actions_of(run, request)):
                if not (is_update(action) or ("Item" in action and item in read) or request.operation == "DeleteItem"):
                    continue
                sent = {name: value for name, value in action.items() if name not in _NOT_SENT_AGAIN}
                changed = _updated(request) if is_update(action) else frozenset()
                if "Item" in action:
                    new = sent["Item"] = differences[request.invocation_id, item]
                    # If even the key is new, the item's old attributes are unknown.
                    if new.keys().isdisjoint(request.keys[entry]["key"]):
                        changed = frozenset(name for name, value in new.items() if without_time(str(value)) != TIME)
                place = test, call, request, run.origin(request), position, entry
                yield Change(*place, sent, item, item in read, changed, frozenset(action.get("Item", ())))
