"""Generates the requests of one worker from a workload and a seed. No I/O.

Invariants: the seed determines all choices. An item is accessed only after its insert was acknowledged. Every write
except an insert increments the item's `rev`, so acknowledged writes can be counted in the table despite concurrent
writers (load.ledger).
"""

import re
from array import array
from bisect import bisect
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from random import Random
from typing import Any

from load.keys import CHOOSERS, Chooser, Hotspot, MovingHotspot
from load.transfers import AMOUNT_MAX, BALANCE, OPENING_BALANCE, balances_body, transfer_body
from load.values import Values, is_generated
from load.workload import Workload

REVISION = "rev"
# The size of the cache of revisions for conditional updates. The cache is cleared when it is full.
REVISIONS_MAX = 100_000
# The number of attempts to sample a second, different item for a transaction.
CHOICES_MAX = 50
CONDITION_FAILED = "ConditionalCheckFailedException"

Document = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Request:
    """One API call. `inserts` and `updates` hold the numbers of the items that it writes."""

    action: str
    body: dict[str, Any]
    inserts: Sequence[int] = ()
    updates: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class Operation:
    """The unit of measurement: one request, or the two requests of a read-modify-write."""

    kind: str
    requests: Sequence[Request]


class ItemNumbers:
    """The numbers of the items that a worker may access: the initial items, followed by its own inserts.

    Each worker inserts from a disjoint set of numbers, so no two workers write the same new item.
    """

    def __init__(self, records: int, worker: int, workers: int) -> None:
        self.records = records
        self._next = records + worker
        self._step = workers
        self._inserted = array("q")

    @property
    def count(self) -> int:
        return self.records + len(self._inserted)

    def at(self, position: int) -> int:
        """Return the number of the item at `position`, where 0 is the oldest item."""
        return position if position < self.records else self._inserted[position - self.records]

    def new(self) -> int:
        """Allocate an unused item number for an insert."""
        number = self._next
        self._next += self._step
        return number

    def add(self, number: int) -> None:
        self._inserted.append(number)


class Table:
    """The schema of the workload's table, and the mapping between item numbers and keys."""

    def __init__(self, name: str, workload: Workload) -> None:
        self.name = name
        # The attributes that every item has in addition to its key and revision.
        self.fields = [f"field{number}" for number in range(workload.fields.count)]
        self._capacity = workload.table
        self._has_sort_key = workload.items_per_partition > 1
        self._partitions = -(-workload.records // workload.items_per_partition)

    def key(self, number: int) -> dict[str, Any]:
        if not self._has_sort_key:
            return {"pk": {"S": f"user{number}"}}
        sort, partition = divmod(number, self._partitions)
        return {"pk": {"S": f"user{partition}"}, "sk": {"N": str(sort)}}

    def number(self, item: Document) -> int:
        partition = int(item["pk"]["S"].removeprefix("user"))
        return int(item["sk"]["N"]) * self._partitions + partition if self._has_sort_key else partition

    def create_request(self) -> dict[str, Any]:
        keys = [("pk", "S", "HASH"), ("sk", "N", "RANGE")][: 2 if self._has_sort_key else 1]
        return {
            "TableName": self.name,
            "KeySchema": [{"AttributeName": name, "KeyType": role} for name, _, role in keys],
            "AttributeDefinitions": [{"AttributeName": name, "AttributeType": kind} for name, kind, _ in keys],
            **self._capacity.create_members(),
        }


def is_load_item(item: Document) -> bool:
    """Whether a load test wrote this item, with any workload and seed, and nothing else has added to it."""
    fields = {name: value for name, value in item.items() if name not in ("pk", "sk", BALANCE, REVISION)}
    is_filler = all(
        re.fullmatch("field[0-9]+", name) and is_generated(one.get("S", "")) for name, one in fields.items()
    )
    return bool(fields) and is_filler and REVISION in item


class Generator:
    def __init__(self, workload: Workload, table: Table, values: Values, seed: int, worker: int, workers: int) -> None:
        self.numbers = ItemNumbers(workload.records, worker, workers)
        self._workload = workload
        self._table = table
        self._values = values
        self._random = Random(f"operations {seed} {worker}")
        self._keys_random = Random(f"keys {seed} {worker}")
        self._chooser = _chooser(workload, self._keys_random)
        self._revisions: dict[int, str] = {}
        makers = {
            "read": self._read,
            "update": self._update,
            "insert": self._insert,
            "read_modify_write": self._read_modify_write,
            "query": self._query,
            "conditional_update": self._conditional_update,
            "batch_get": self._batch_get,
            "batch_write": self._batch_write,
            "transfer": self._transfer,
            "transact_get": self._transact_get,
        }
        self._kinds = [(kind, makers[kind]) for kind in workload.weights]
        self._bounds = list(accumulate(workload.weights.values()))

    def vary_hot_items(self, hot_items: Callable[[], float]) -> None:
        """Switch to a hotspot distribution that calls `hot_items` for the current hot fraction at each choice."""
        operations = self._workload.keys.hot_operations
        self._chooser = MovingHotspot(self._keys_random, hot_items, operations=operations)

    def next(self) -> Operation:
        sample = self._random.random() * self._bounds[-1]
        kind, make = self._kinds[min(bisect(self._bounds, sample), len(self._kinds) - 1)]
        return Operation(kind, make())

    def on_success(self, request: Request, response: Document) -> None:
        """Record the items that a successful request inserted, and any revision that it returned."""
        for number in acknowledged_inserts(request, response, self._table):
            self.numbers.add(number)
        if "Attributes" in response:
            self._cache_revision(request.updates[0], response["Attributes"])

    def on_failure(self, request: Request, code: str, response: Document) -> None:
        """Update the cached revision from a failed condition check, which returns the current item."""
        if code == CONDITION_FAILED and request.updates:
            self._cache_revision(request.updates[0], response.get("Item") or {})

    def _cache_revision(self, number: int, attributes: Document) -> None:
        if len(self._revisions) >= REVISIONS_MAX:
            self._revisions.clear()
        if REVISION in attributes:
            self._revisions[number] = attributes[REVISION]["N"]

    def load(self, numbers: Iterator[int], *, once: bool) -> Iterator[Request]:
        """Yield the requests that write the initial items: batches or, with `once`, puts that never overwrite."""
        if once:
            for number in numbers:
                yield self._put(number, once=True)
            return
        batch: list[int] = []
        for number in numbers:
            batch.append(number)
            if len(batch) == self._workload.batch_write_items:
                yield self._batch_put(batch)
                batch = []
        if batch:
            yield self._batch_put(batch)

    # --- the operations ---------------------------------------------------------------------------------------------

    def _choose(self) -> int:
        return self.numbers.at(self._chooser.choose(self.numbers.count))

    def _key_members(self, number: int) -> dict[str, Any]:
        return {"TableName": self._table.name, "Key": self._table.key(number)}

    def _consistent(self) -> dict[str, Any]:
        share = self._workload.consistent
        return {"ConsistentRead": True} if share and self._random.random() < share else {}

    def _read_of(self, number: int) -> Request:
        return Request("GetItem", self._key_members(number) | self._consistent())

    def _update_of(self, number: int) -> Request:
        # Every update increments `rev`, which lets verification count the updates.
        body = self._key_members(number) | {
            "UpdateExpression": f"SET {self._random.choice(self._table.fields)} = :v ADD {REVISION} :one",
            "ExpressionAttributeValues": {":v": {"S": self._values.make(number)}, ":one": {"N": "1"}},
        }
        return Request("UpdateItem", body, updates=(number,))

    def _read(self) -> Sequence[Request]:
        return (self._read_of(self._choose()),)

    def _update(self) -> Sequence[Request]:
        return (self._update_of(self._choose()),)

    def _read_modify_write(self) -> Sequence[Request]:
        number = self._choose()
        return self._read_of(number), self._update_of(number)

    def _insert(self) -> Sequence[Request]:
        return (self._put(self.numbers.new(), once=False),)

    def _conditional_update(self) -> Sequence[Request]:
        """Build an update with optimistic locking, which fails if the item changed since this worker last saw it."""
        number = self._choose()
        request = self._update_of(number)
        body = {**request.body, "ReturnValues": "UPDATED_NEW", "ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
        seen = self._revisions.get(number)
        body["ConditionExpression"] = "attribute_exists(pk)" if seen is None else f"{REVISION} = :seen"
        if seen is not None:
            body["ExpressionAttributeValues"] = body["ExpressionAttributeValues"] | {":seen": {"N": seen}}
        return (Request("UpdateItem", body, updates=(number,)),)

    def _query(self) -> Sequence[Request]:
        key = self._table.key(self._choose())
        body = {
            "TableName": self._table.name,
            "KeyConditionExpression": "pk = :p AND sk >= :s",
            "ExpressionAttributeValues": {":p": key["pk"], ":s": key["sk"]},
            "Limit": 1 + int(self._random.random() * self._workload.query_items),
        }
        return (Request("Query", body | self._consistent()),)

    def _batch_get(self) -> Sequence[Request]:
        # Use a set, because DynamoDB rejects a request with duplicate keys.
        numbers = {self._choose() for _ in range(self._workload.batch_get_items)}
        keys = {"Keys": [self._table.key(number) for number in numbers]}
        return (Request("BatchGetItem", {"RequestItems": {self._table.name: keys | self._consistent()}}),)

    def _batch_write(self) -> Sequence[Request]:
        return (self._batch_put([self.numbers.new() for _ in range(self._workload.batch_write_items)]),)

    def _choose_two(self) -> tuple[int, int]:
        first = self._choose()
        for _ in range(CHOICES_MAX):
            if (second := self._choose()) != first:
                return first, second
        # The distribution has only one hot item, so take any other.
        return first, next(number for number in map(self.numbers.at, (0, 1)) if number != first)

    def _transfer(self) -> Sequence[Request]:
        payer, payee = self._choose_two()
        amount = 1 + int(self._random.random() * AMOUNT_MAX)
        body = transfer_body(self._table.name, self._table.key(payer), self._table.key(payee), amount)
        return (Request("TransactWriteItems", body, updates=(payer, payee)),)

    def _transact_get(self) -> Sequence[Request]:
        keys = tuple(self._table.key(number) for number in self._choose_two())
        return (Request("TransactGetItems", balances_body(self._table.name, keys)),)

    def _item(self, number: int) -> dict[str, Any]:
        fields = {name: {"S": self._values.make(number)} for name in self._table.fields}
        balance = {BALANCE: {"N": str(OPENING_BALANCE)}} if self._workload.has_accounts else {}
        return self._table.key(number) | fields | balance | {REVISION: {"N": "0"}}

    def _put(self, number: int, *, once: bool) -> Request:
        body = {"TableName": self._table.name, "Item": self._item(number)}
        if once:
            body["ConditionExpression"] = "attribute_not_exists(pk)"
        return Request("PutItem", body, inserts=(number,))

    def _batch_put(self, numbers: Sequence[int]) -> Request:
        puts = [{"PutRequest": {"Item": self._item(number)}} for number in numbers]
        return Request("BatchWriteItem", {"RequestItems": {self._table.name: puts}}, inserts=tuple(numbers))


def acknowledged_inserts(request: Request, response: Document, table: Table) -> Sequence[int]:
    """Return the numbers of the items that the response confirms as inserted. A batch may succeed partially."""
    left = (response.get("UnprocessedItems") or {}).get(table.name)
    if not left:
        return request.inserts
    undone = {table.number(one["PutRequest"]["Item"]) for one in left}
    return [number for number in request.inserts if number not in undone]


def _chooser(workload: Workload, random: Random) -> Chooser:
    keys = workload.keys
    if keys.distribution == "hotspot":
        return Hotspot(random, items=keys.hot_items, operations=keys.hot_operations)
    if keys.distribution == "hotkey":
        # A hotspot always has at least one item.
        return Hotspot(random, items=0.0, operations=keys.hot_operations)
    return CHOOSERS[keys.distribution](random)
