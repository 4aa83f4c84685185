"""Vectors: the indexes workload, on a table that also has vector indexes and some fixed items, which never change.

The indexes that it adds and drops are vector indexes. Scores are recomputed here, without the production code.
Invariants: a search returns distinct, committed items that meet its conditions, best first. It misses no fixed item
once every replica has synced their entries, and no item at all once the cluster is quiescent. Every cached block
equals a scan of its range.
"""

import math
import random
from array import array
from collections.abc import Callable
from typing import Any, NamedTuple

from dynamo.values import Item
from node.machine.state import PartitionState
from runtime.hybrid_clock import HybridClock
from runtime.json_type import Json
from simulation.base.index_rows import stale_blocks
from simulation.base.table import key_item
from simulation.safety.disk_contents import DiskContents
from simulation.safety.plaintext import VECTOR_MARKER
from simulation.workloads.base import concurrently
from simulation.workloads.indexes import Indexes, string_attributes
from testbed.histories.records import Action

# The distance function and HASH attribute of each index. All indexes have the inline filters "color" and "stars".
_INITIAL = {"nearest": ("EUCLIDEAN", ""), "by-tenant": ("COSINE", "tenant")}
_ADDED = {"by-key": ("DOT_PRODUCT", ""), "by-key-again": ("DOT_PRODUCT", "tenant"), "by-key-last": ("COSINE", "")}
_INDEXES = _INITIAL | _ADDED
_CHOICES = {"tenant": ("t0", "t1"), "color": ("red", "blue")}
_DEFINITIONS = [*string_attributes(*_CHOICES), {"AttributeName": "stars", "AttributeType": "N"}]
# The last number is a 3 when it is rounded to a double.
_STARS = ("1", "2", "3", "10", "3.00000000000000000001")
_FILTER_VALUES: Item = {":red": {"S": "red"}, ":two": {"N": "2"}, ":three": {"N": "3"}}
# Whether each filter matches an item with this color and these stars. A missing attribute is None.
_FILTERS: dict[str, Callable[[str | None, str | None], bool]] = {
    "color <> :red": lambda color, _: color != "red",
    "stars BETWEEN :two AND :three": lambda _, stars: stars in ("2", "3", _STARS[-1]),
    "NOT stars > :three": lambda _, stars: stars != "10",
    "(color IN (:red) OR stars < :two)": lambda color, stars: color == "red" or stars == "1",
    "(attribute_not_exists(color) OR stars >= :three)": lambda color, stars: not color or stars in _STARS[2:],
}
_NOT_SEARCHABLE = ("does not have the specified index", "Cannot search backfilling")
_TOLERANCE = 1e-9


class Search(NamedTuple):
    name: str
    vector: list[Json]
    top_k: int
    conditions: Item
    # A key of _FILTERS, which must hold in addition to the equalities in `conditions`.
    filter: str | None = None

    def members(self) -> Json:
        members = {"IndexName": self.name, "SearchVector": self.vector, "TopK": self.top_k}
        terms = [f"{name} = :{name}" for name in self.conditions] + ([self.filter] if self.filter else [])
        if text := " AND ".join(terms):
            values = _FILTER_VALUES | {f":{name}": value for name, value in self.conditions.items()}
            members["SearchConditionExpression"] = text
            members["ExpressionAttributeValues"] = {key: value for key, value in values.items() if key in text}
        return members

    def matches(self, item: Item) -> bool:
        if self.filter and not _FILTERS[self.filter](item.get("color", {}).get("S"), item.get("stars", {}).get("N")):
            return False
        return "e" in item and all(item.get(name) == value for name, value in self.conditions.items())

    def score(self, item: Item) -> float:
        left, right = (array("f", (float(one["N"]) for one in vector)) for vector in (self.vector, item["e"]["L"]))
        dot = math.fsum(x * y for x, y in zip(left, right, strict=True))
        cosine = dot / (math.hypot(*left) * math.hypot(*right))
        return {"EUCLIDEAN": math.dist(left, right), "COSINE": 1 - cosine, "DOT_PRODUCT": dot}[_INDEXES[self.name][0]]

    def problem_in(self, results: list[Json], possible: list[Item], required: list[Item]) -> str:
        """Describe what is wrong with the results. The index holds all `required` items, and only `possible` ones."""
        sign = -1 if _INDEXES[self.name][0] == "DOT_PRODUCT" else 1
        ranks, keys = [sign * one["Score"] for one in results], [one["Item"]["k"]["S"] for one in results]
        if len(set(keys)) < len(keys):
            return "repeats an item"
        if ranks != sorted(ranks) or len(results) > self.top_k:
            return "is out of order or too long"
        for one in results:
            item = next((item for item in possible if self.matches(item) and one["Item"] == _projected(item)), None)
            if item is None or abs(self.score(item) - one["Score"]) > _TOLERANCE:
                return f"has the wrong result {one}"
        worst = ranks[-1] - _TOLERANCE if len(results) == self.top_k else math.inf
        better = {item["k"]["S"] for item in required if self.matches(item) and sign * self.score(item) < worst}
        return f"misses {sorted(missed)}" if (missed := better.difference(keys)) else ""


def _projected(item: Item) -> Item:
    return {name: value for name, value in item.items() if name not in ("e", "padding")}


def _draw_vector(rng: random.Random) -> list[Json]:
    """Few vectors are possible, so equal scores are common."""
    return [{"N": str(element)} for element in (*rng.choices((-2, -0.1, 0, 1, 3.3), k=2), *VECTOR_MARKER)]


def _draw_attributes(rng: random.Random) -> Item:
    strings = {name: {"S": rng.choice(values)} for name, values in _CHOICES.items()}
    return {"e": {"L": _draw_vector(rng)}, "stars": {"N": rng.choice(_STARS)}, **strings}


def _draw_search(name: str, rng: random.Random) -> Search:
    names = filter(None, (_INDEXES[name][1], rng.choice(("", "color"))))
    conditions: Item = {one: {"S": rng.choice(_CHOICES[one])} for one in names}
    condition = rng.choice(list(_FILTERS)) if rng.random() < 0.4 else None
    return Search(name, _draw_vector(rng), rng.choice((1, 4, 100)), conditions, condition)


def _definition(name: str) -> Json:
    distance, hashed = _INDEXES[name]
    roles = {hashed: "HASH", "color": "INLINE_FILTER", "stars": "INLINE_FILTER"}
    return {
        "IndexName": name,
        "VectorAttribute": {"AttributeName": "e"},
        "Dimensions": 4,
        "DistanceFunction": distance,
        "Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["v"] if hashed else ["v", "tenant"]},
        "SearchSchema": [{"AttributeName": one, "SearchSchemaElementType": role} for one, role in roles.items() if one],
    }


class Vectors(Indexes):
    name = table = "vectors"
    letter = "u"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.searches = 0
        self.fixed = [key_item(f"f{number}") | _draw_attributes(self.rng) for number in range(10)]
        # The indexes that have served a search, and those whose fixed items have reached every replica.
        self._searchable = set(_INITIAL)
        self._settled: set[str] = set()

    async def make_table(self, name: str, keys: tuple[str, ...], **more: Any) -> None:
        more["AttributeDefinitions"] += _DEFINITIONS
        await super().make_table(name, keys, VectorIndexes=[_definition(one) for one in _INITIAL], **more)
        await concurrently(self.send_until_ok("r1", "PutItem", {"TableName": name, "Item": one}) for one in self.fixed)

    def index_update(self, action: str, name: str) -> Json:
        update = {action: _definition(name) if action == "Create" else {"IndexName": name}}
        return {"AttributeDefinitions": _DEFINITIONS, "VectorIndexUpdates": [update]}

    def attributes_for(self, value: str) -> Item:
        """Derive the vector, tenant, color and stars from the value. Each of them is sometimes missing."""
        rng = random.Random(value)
        present = {name: one for name, one in _draw_attributes(rng).items() if rng.random() < 0.85}
        return super().attributes_for(value) | present

    async def step(self, worker: int, rng: random.Random) -> None:
        if rng.random() < 0.6:
            await self.search(worker, _draw_search(rng.choice([*_INITIAL, *sorted(self._added_names)]), rng))
        else:
            await super().step(worker, rng)

    async def search(self, worker: int, search: Search, scanned: list[Item] | None = None) -> bool:
        """Send and check a search, and return whether it succeeded. `scanned` has all items of a quiescent table."""
        name, request = search.name, {"TableName": self.table, **search.members()}
        was_searchable = name in self._searchable
        required = self.fixed if was_searchable and self._is_settled(name) else []
        response = await self.send(worker, "SearchVectors", request)
        self.check_caches()
        if not response.is_ok:
            must_exist = was_searchable and name in (*_INITIAL, *self._added_names)
            if must_exist or not any(text in response.code for text in _NOT_SEARCHABLE):
                self.registers.check_not_rejected(response, request)
            return False
        self.searches += 1
        self._searchable.add(name)
        results, possible = response.body["SearchResults"], list(self.fixed)
        for item in (one["Item"] for one in results if "v" in one["Item"]):
            call = self.registers.call(item["k"]["S"], Action.READ, is_strong=False)
            self.registers.record_read(worker, call, response, item)
            possible.append(self.registers.item(item["k"]["S"], item["v"]["S"]))
        if problem := search.problem_in(results, scanned or possible, scanned or required):
            raise self.violation(f"a search {problem}: {request} returned {results}")
        return True

    def check_caches(self) -> None:
        for process in self.context.processes():
            for group_id, state in process.data_states().items():
                if stale := stale_blocks(state):
                    raise self.violation(f"cached vectors of group {group_id} differ from a scan at {stale}")

    def index_id(self, name: str) -> int:
        table = self._newest_table()
        return next((index.index_id for index in (table.indexes if table else ()) if index.name == name), 0)

    def _is_settled(self, name: str) -> bool:
        """Whether every replica has synced the entries of the fixed items, which have no attribute "v"."""
        if name not in self._settled and (index_id := self.index_id(name)):
            held: dict[int, set[bytes]] = {}
            for machine in self.context.machines.values():
                disk = DiskContents(machine, machine.store.crash())
                for group_id in disk.logs:
                    rows = PartitionState(disk.store, group_id, HybridClock(machine.clock)).rows_after(index_id, b"")
                    keys = {key for key, value in rows if b'"v":' not in value}
                    held[group_id] = held.get(group_id, keys) & keys
            if len(set().union(*held.values())) == len(self.fixed):
                self._settled.add(name)
        return name in self._settled

    async def finish(self) -> None:
        """Compare searches of every index with a scan of the table."""
        await super().finish()
        scanned = await self.scan(ConsistentRead=True)

        async def compare(worker: int, name: str) -> None:
            while not await self.search(worker, _draw_search(name, self.rng), scanned):
                await self.pause()

        await concurrently(compare(*pair) for pair in enumerate(sorted([*_INITIAL, *self._added_names] * 4)))
