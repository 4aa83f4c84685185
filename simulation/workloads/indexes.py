"""Indexes: registers in a table with local and global indexes, while further indexes are added and dropped.

Invariant: the rows of an index are determined by the items and the index definition alone (simulation.base.index_rows).
When an index is reported as backfilled, it may lack only rows whose writes are still in flight to it.
"""

import asyncio
import random
from typing import Any

from node.machine.state import PartitionState
from simulation.base.index_rows import differences_in, missing_entries, pending_entries
from simulation.workloads.base import key_schema
from simulation.workloads.registers import Registers
from testbed.histories.records import Action, Call
from testbed.workloads.port import ClientResponse
from testbed.workloads.registers import value_in
from wire import catalog_pb2

# Seconds, scaled by `Knobs.pace`. ADDED_AFTER_S is measured from the start of the writes.
ADDED_AFTER_S = (0.5, 4.0)
DROPPED_AFTER_S = (0.0, 0.3)
# The last index is added just before the writes stop, so that no later write hides a row that its backfill missed.
ADDED_LAST_BEFORE_S = (0.0, 0.03)
CHECK_INTERVAL_S = 0.05
BY_VALUE = "by-value"


def _added_index(name: str) -> dict[str, Any]:
    """Return the definition of an index whose entries are updated in place, because their keys never change."""
    projection = {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["v"]}
    return {"IndexName": name, "KeySchema": key_schema(("k", "g")), "Projection": projection}


def string_attributes(*names: str) -> list[dict[str, str]]:
    return [{"AttributeName": name, "AttributeType": "S"} for name in names]


class Indexes(Registers):
    name = "indexes"
    table = "indexed"
    letter = "w"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # The indexes that must exist at the end, and the tasks that add and drop indexes.
        self._added_names: set[str] = set()
        self._changes: list[asyncio.Task[None]] = []
        # Every index that the catalog has ever listed for the table, by id, and the ids of those seen backfilled.
        self._seen_indexes: dict[int, catalog_pb2.Index] = {}
        self._filled: set[int] = set()
        self._found_at_end: dict[str, str] = {}

    async def setup(self) -> None:
        """Create a table with a local index, and a global index whose entries move between partitions."""
        local = {
            "IndexName": "by-value-local",
            "KeySchema": key_schema(("g", "v")),
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
        moving = {"IndexName": BY_VALUE, "KeySchema": key_schema(("v",)), "Projection": {"ProjectionType": "ALL"}}
        await self.make_table(
            self.table,
            ("g", "k"),
            AttributeDefinitions=string_attributes("g", "k", "v"),
            LocalSecondaryIndexes=[local],
            GlobalSecondaryIndexes=[moving],
        )

    # ------------------------------------------------------------------ adding and dropping indexes
    def start(self) -> None:
        super().start()
        self._poll()
        if self.context.knobs.adds_index:
            self._begin(self._change_indexes())

    def writes_end_in(self, seconds: float) -> None:
        """Schedule one more index to be added just before the writes stop."""
        if self.context.knobs.adds_index:
            early_s = self._scaled(ADDED_LAST_BEFORE_S)
            self._begin(self._add("by-key-last", max(0.0, seconds - early_s)))

    def _begin(self, change: Any) -> None:
        self._changes.append(asyncio.get_running_loop().create_task(change))

    def _scaled(self, bounds: tuple[float, float]) -> float:
        return self.rng.uniform(*bounds) * self.context.knobs.pace

    async def _change_indexes(self) -> None:
        await self._add("by-key", self._scaled(ADDED_AFTER_S))
        if self.context.knobs.drops_index:
            await asyncio.sleep(self._scaled(DROPPED_AFTER_S))
            self._added_names.discard("by-key")
            await self._update(self.index_update("Delete", "by-key"), "ResourceNotFound")
            # Replace it with an identical index, which receives the same writes as the dropped one.
            await self._add("by-key-again", 0.0)

    async def _add(self, name: str, after_s: float) -> None:
        await asyncio.sleep(after_s)
        self._added_names.add(name)
        await self._update(self.index_update("Create", name), "already exist")

    def index_update(self, action: str, name: str) -> dict[str, Any]:
        """Return the members of the UpdateTable request that creates or deletes an index."""
        update = {action: _added_index(name) if action == "Create" else {"IndexName": name}}
        return {"AttributeDefinitions": string_attributes("g", "k", "v"), "GlobalSecondaryIndexUpdates": [update]}

    async def _update(self, change: dict[str, Any], done_already: str) -> None:
        """Retry an index update until it succeeds. The error `done_already` means that an earlier attempt succeeded."""
        request = {"TableName": self.table, **change}

        def is_accepted(response: ClientResponse) -> bool:
            return response.is_ok or done_already in response.code

        await self.send_until("UpdateTable", request, is_accepted)

    async def step(self, worker: int, rng: random.Random) -> None:
        if rng.random() < 0.1:
            await self._query_index(worker, rng)
        else:
            await super().step(worker, rng)

    async def _query_index(self, worker: int, rng: random.Random) -> None:
        if not self.registers.last_values:
            return
        value = rng.choice(sorted(self.registers.last_values.values()))
        request = {
            "TableName": self.table,
            "IndexName": BY_VALUE,
            "KeyConditionExpression": "v = :v",
            "ExpressionAttributeValues": {":v": {"S": value}},
        }
        began = self.clients.now
        response = await self.send(worker, "Query", request)
        self.registers.check_not_rejected(response, request)
        for item in response.body.get("Items", ()):
            call = Call(key=item["k"]["S"], action=Action.READ, invoked_at=began, is_strong=False)
            call.returned_at, call.observed = self.clients.now, value_in(item)
            self.eventual.append(call)

    # ------------------------------------------------------------------ checking a finished backfill
    def _poll(self) -> None:
        """Periodically check each newly backfilled index. It may lack only rows whose writes are still in flight."""
        states = self._newest_states()
        table = self._newest_table()
        if states is not None and table is not None:
            for index in table.indexes:
                self._seen_indexes.setdefault(index.index_id, index)
                self._check_filled(index, table, states)
        self.clients.later(CHECK_INTERVAL_S * self.context.knobs.pace, self._poll)

    def _check_filled(
        self, index: catalog_pb2.Index, table: catalog_pb2.Table, states: dict[int, PartitionState]
    ) -> None:
        index_id = index.index_id
        if index_id in self._filled or index.name not in self._added_names:
            return
        if not all(state.is_backfilled(index_id) for state in states.values()):
            return
        self._filled.add(index_id)
        in_flight = pending_entries(states.values(), index_id)
        lacking = [key for key in missing_entries(index, states, table) if key not in in_flight]
        if lacking:
            raise self.violation(f"index {index.name!r} is filled and differs from the items: {lacking[:5]}")

    def _newest_table(self) -> catalog_pb2.Table | None:
        catalogs = [process.host.manager.catalog.whole() for process in self.context.processes()]
        known = [catalog for catalog in catalogs if catalog is not None]
        newest = max(known, key=lambda catalog: catalog.version, default=None)
        tables = newest.tables if newest is not None else ()
        return next((table for table in tables if table.name == self.table), None)

    def _newest_states(self) -> dict[int, PartitionState] | None:
        """Return the leader's state of each partition, or None if any leader might be stale."""
        hosts = [process.host for process in self.context.processes()]
        if len(hosts) < len(self.context.machines):
            return None
        states = {}
        for group_id in (*self.context.knobs.groups, *self.context.checks.ranges.children):
            holders = [host.replicas[group_id] for host in hosts if group_id in host.replicas]
            newest = max(holders, key=lambda one: (one.group.term, one.group.is_ready_leader), default=None)
            if newest is None or not newest.group.is_ready_leader:
                return None
            states[group_id] = newest.state
        return states

    # ------------------------------------------------------------------ final checks
    def pending_work(self) -> str:
        if not all(task.done() for task in self._changes):
            return "an index update has not been accepted"
        table = self._newest_table()
        if table is None:
            return "the indexed table is not there"
        by_name = {index.name: index for index in table.indexes}
        for name in sorted(self._added_names):
            if name not in by_name:
                return f"index {name} is not there"
        for index in table.indexes:
            if index.state != catalog_pb2.INDEX_ACTIVE:
                return f"index {index.name} is in state {index.state}"
        for process in self.context.processes():
            for group_id, partition in process.host.replicas.items():
                backlog = partition.index_backlog
                if backlog:
                    return f"group {group_id} on {process.node_id} has {backlog} changes to feed"
        return ""

    async def finish(self) -> None:
        """Read every register, and scan the global index as a client would."""
        await super().finish()
        self._found_at_end = {item["k"]["S"]: item["v"]["S"] for item in await self.scan(IndexName=BY_VALUE)}

    async def scan(self, **members: Any) -> list[dict[str, Any]]:
        request, items = {"TableName": self.table, **members}, []
        while True:
            response = await self.send_until("Scan", request, lambda response: response.is_ok)
            items += response.body["Items"]
            if "LastEvaluatedKey" not in response.body:
                return items
            request["ExclusiveStartKey"] = response.body["LastEvaluatedKey"]

    def check(self) -> None:
        """Check that every index matches the items exactly. One replica per partition suffices, since all are equal."""
        table = self._newest_table()
        assert table is not None, "at rest it is there"
        differences = differences_in(table, self.context.states())
        if differences:
            raise self.violation("; ".join(differences))
        gone = self._seen_indexes.keys() - {index.index_id for index in table.indexes}
        for process in self.context.processes():
            for state in process.data_states().values():
                for index_id in sorted(gone):
                    left = list(state.rows_after(index_id, b""))
                    if left:
                        raise self.violation(f"{process.node_id} holds rows of a dropped index: {left[:5]}")
        super().check()
        # The last read of each key is the one that `finish` made.
        last = {call.key: call.observed for call in self.calls if call.action is Action.READ}
        expected = {key: value for key, value in last.items() if value is not None}
        if self._found_at_end != expected:
            raise self.violation(f"a scan of the index shows {self._found_at_end}, the table {expected}")
