"""Tables: each worker repeatedly creates a table, writes to it, deletes it and creates another with the same name.

Invariants: a strong read never returns an item of a deleted table. Every router serves a table while it is ACTIVE, and
its acknowledged writes are present. No data of a deleted table remains on any disk.
"""

import asyncio
import random
from dataclasses import dataclass
from typing import Any

from node.storage import keyspace
from replication.ports import Family
from simulation.cluster.machine import newest_catalog
from simulation.workloads.base import Workload, is_active, key_schema, table_shape
from testbed.histories.records import Action, Call
from testbed.workloads.port import ClientResponse, RequestOutcome
from wire import catalog_pb2

KEYS = tuple(f"k{number}" for number in range(4))
# The number of requests that a worker sends to a table before deleting it.
STEPS_MIN, STEPS_MAX = 4, 10
# The poll interval for a table that is being created or deleted, scaled by `Knobs.pace`.
_POLL_S = 0.1
_NOT_FOUND = "ResourceNotFound"
_INDEX = {
    "IndexName": "by-text",
    "KeySchema": key_schema(("text",)),
    "Projection": {"ProjectionType": "KEYS_ONLY"},
}


def _is_active_with_id(response: ClientResponse, table_id: str) -> bool:
    return is_active(response) and response.body["Table"]["TableId"] == table_id


@dataclass(slots=True)
class _WorkerTable:
    name: str
    # The number of tables that have been created under this name. It is stored in every item.
    generation: int = 0
    is_active: bool = False
    steps_left: int = 0
    # Whether a write has an unknown outcome. A router could still apply it to a later table with the same name.
    has_open_writes: bool = False


class Tables(Workload):
    name = "tables"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._owned: dict[int, _WorkerTable] = {}
        self._number = 0

    async def setup(self) -> None:
        """Do nothing: the workers create their own tables."""

    def _new(self, worker: int) -> _WorkerTable:
        """Return a table with an unused name, because a delayed request for the old name could still run."""
        self._number += 1
        return _WorkerTable(f"table-{worker}-{self._number}")

    async def step(self, worker: int, rng: random.Random) -> None:
        owned = self._owned.setdefault(worker, self._new(worker))
        if not owned.is_active:
            await self._create(worker, owned, rng)
        elif owned.steps_left == 0:
            await self._drop(worker, owned)
        else:
            owned.steps_left -= 1
            await self._use(worker, owned, rng)

    # ------------------------------------------------------------------ creating and deleting tables
    async def _create(self, worker: int, owned: _WorkerTable, rng: random.Random) -> None:
        request = {"TableName": owned.name, **table_shape(("k",))}
        if rng.random() < 0.3:
            request["AttributeDefinitions"].append({"AttributeName": "text", "AttributeType": "S"})
            request["GlobalSecondaryIndexes"] = [_INDEX]
        response = await self.send(worker, "CreateTable", request)
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.outcome is RequestOutcome.UNKNOWN:
            self._owned[worker] = self._new(worker)
            return
        if not response.is_ok:
            raise self.violation(f"table {owned.name} is not there, but CreateTable returned {response.code}")
        table_id = response.body["TableDescription"]["TableId"]
        # A router with a stale catalog may still describe the previous table with this name.
        while not _is_active_with_id(await self.send(worker, "DescribeTable", {"TableName": owned.name}), table_id):
            if not self.is_working:
                return
            await asyncio.sleep(_POLL_S * self.context.knobs.pace)
        owned.is_active = True
        owned.generation += 1
        owned.steps_left = rng.randint(STEPS_MIN, STEPS_MAX)

    async def _drop(self, worker: int, owned: _WorkerTable) -> None:
        response = await self.send(worker, "DeleteTable", {"TableName": owned.name})
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.outcome is RequestOutcome.UNKNOWN:
            self._owned[worker] = self._new(worker)
            return
        self._check_served(owned, response)
        owned.is_active = False
        while True:
            response = await self.send(worker, "DescribeTable", {"TableName": owned.name})
            if _NOT_FOUND in response.code:
                if owned.has_open_writes:
                    self._owned[worker] = self._new(worker)
                return
            if not self.is_working:
                self._owned[worker] = self._new(worker)
                return
            await asyncio.sleep(_POLL_S * self.context.knobs.pace)

    # ------------------------------------------------------------------ item requests
    async def _use(self, worker: int, owned: _WorkerTable, rng: random.Random) -> None:
        key, chance = rng.choice(KEYS), rng.random()
        if chance < 0.4:
            await self._put(worker, owned, [key])
        elif chance < 0.5:
            await self._put(worker, owned, rng.sample(KEYS, 3))
        elif chance < 0.6:
            await self._delete(worker, owned, key)
        elif chance < 0.8:
            await self._get(worker, owned, key, is_strong=rng.random() < 0.7)
        else:
            await self._scan(worker, owned, is_strong=rng.random() < 0.7)

    def _check_served(self, owned: _WorkerTable, response: ClientResponse) -> None:
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"table {owned.name} is ACTIVE, but a request returned {response.code}")

    def _call(self, owned: _WorkerTable, key: str, action: Action, value: str | None = None) -> Call:
        name = f"{owned.name}/{owned.generation}/{key}"
        return Call(key=name, action=action, invoked_at=self.clients.now, value=value)

    async def _put(self, worker: int, owned: _WorkerTable, keys: list[str]) -> None:
        self._number += 1
        text = f"{owned.generation}.{self._number}"
        items = {key: {"k": {"S": key}, "text": {"S": text}} for key in keys}
        calls = {key: self._call(owned, key, Action.PUT, text) for key in keys}
        if len(keys) == 1:
            response = await self.send(worker, "PutItem", {"TableName": owned.name, "Item": items[keys[0]]})
        else:
            puts = [{"PutRequest": {"Item": item}} for item in items.values()]
            response = await self.send(worker, "BatchWriteItem", {"RequestItems": {owned.name: puts}})
        left = response.body.get("UnprocessedItems", {}).get(owned.name, [])
        unknown = {put["PutRequest"]["Item"]["k"]["S"] for put in left}
        for key in keys:
            self._record_write(owned, calls[key], response, is_known=key not in unknown)

    async def _delete(self, worker: int, owned: _WorkerTable, key: str) -> None:
        call = self._call(owned, key, Action.DELETE)
        request = {"TableName": owned.name, "Key": {"k": {"S": key}}}
        self._record_write(owned, call, await self.send(worker, "DeleteItem", request), is_known=True)

    def _record_write(self, owned: _WorkerTable, call: Call, response: ClientResponse, *, is_known: bool) -> None:
        self._check_served(owned, response)
        if response.outcome is not RequestOutcome.REFUSED:
            if response.is_ok and is_known:
                call.returned_at = self.clients.now
            else:
                owned.has_open_writes = True
            self.calls.append(call)

    async def _get(self, worker: int, owned: _WorkerTable, key: str, *, is_strong: bool) -> None:
        call = self._call(owned, key, Action.READ)
        request = {"TableName": owned.name, "Key": {"k": {"S": key}}, "ConsistentRead": is_strong}
        response = await self.send(worker, "GetItem", request)
        self._check_served(owned, response)
        if response.is_ok:
            self._record_read(owned, call, response.body.get("Item"), is_strong=is_strong)

    async def _scan(self, worker: int, owned: _WorkerTable, *, is_strong: bool) -> None:
        calls = [(key, self._call(owned, key, Action.READ)) for key in KEYS]
        response = await self.send(worker, "Scan", {"TableName": owned.name, "ConsistentRead": is_strong})
        self._check_served(owned, response)
        if response.is_ok:
            found = {item["k"]["S"]: item for item in response.body["Items"]}
            for key, call in calls:
                self._record_read(owned, call, found.get(key), is_strong=is_strong)

    def _record_read(self, owned: _WorkerTable, call: Call, item: dict[str, Any] | None, *, is_strong: bool) -> None:
        call.returned_at = self.clients.now
        call.observed = item["text"]["S"] if item is not None else None
        generation = int(call.observed.partition(".")[0]) if call.observed is not None else owned.generation
        # An eventual read may see an older table if the router and the replica both missed its deletion.
        if generation > owned.generation or (is_strong and generation < owned.generation):
            raise self.violation(f"{owned.name} (generation {owned.generation}) shows another table's item: {call}")
        if is_strong:
            self.calls.append(call)

    # ------------------------------------------------------------------ final checks
    def _catalog(self) -> catalog_pb2.Catalog:
        catalog = newest_catalog(self.context.machines.values())
        assert catalog is not None, "a cluster without a catalog would have made no tables"
        return catalog

    def pending_work(self) -> str:
        for table in self._catalog().tables:
            if table.state != catalog_pb2.TABLE_ACTIVE:
                return f"table {table.name} is in state {table.state}"
        return ""

    async def finish(self) -> None:
        """Read every key of each remaining table strongly, and scan the table for items of other tables."""
        for worker, owned in self._owned.items():
            if not owned.is_active:
                continue
            for key in KEYS:
                request = {"TableName": owned.name, "Key": {"k": {"S": key}}, "ConsistentRead": True}
                call = self._call(owned, key, Action.READ)
                response = await self.send_until(
                    "GetItem", request, lambda one: one.outcome is not RequestOutcome.REFUSED
                )
                self._check_served(owned, response)
                if response.is_ok:
                    self._record_read(owned, call, response.body.get("Item"), is_strong=True)
            await self._scan(worker, owned, is_strong=False)

    def check(self) -> None:
        self.check_linearizable(self.calls)
        catalog = self._catalog()
        existing = {table.table_id for table in catalog.tables}
        existing.update(index.index_id for table in catalog.tables for index in table.indexes)
        for process in self.context.processes():
            # Trying every id would take minutes, because a recovery of the catalog skips a million of them.
            rows = process.machine.store.scan(Family.DATA, b"", b"\xff")
            stored = keyspace.table_ids_of([key[keyspace.PREFIX_BYTES :] for key, _ in rows])
            gone = sorted(table_id for table_id in stored - existing if 0 < table_id < catalog.next_table_id)
            for state in process.data_states().values():
                for table_id in gone:
                    left = list(state.rows_after(table_id, b""))
                    if left:
                        raise self.violation(f"{process.node_id} holds rows of table {table_id}, which is gone: {left}")
