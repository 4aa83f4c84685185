"""The clients of one replica. They run from before the replica is added until after it is removed.

Invariant: at any moment, all regions write the same few keys. They then move on to new keys and rarely return to the
old ones, so that a later write does not overwrite the evidence of a bug.
"""

import random
import string
from typing import Any

from simulation.base.table import key_item
from simulation.regions.region import TABLE, Region
from simulation.workloads.base import WORKERS, key_schema, table_shape
from simulation.workloads.registers import Registers
from testbed.histories.records import Action
from testbed.workloads.port import RequestOutcome

_HOT_KEYS = 4
_NEW_KEY_S = 1.5
_COLD_PROBABILITY = 0.08


def _key(number: int) -> str:
    return f"g{number % 10}r{number}"


class Writers(Registers):
    """The workload of one replica. A region that rejoins the table gets a new instance."""

    table = TABLE
    bursts = (1, 1, 1, 3)

    def __init__(self, region: Region, number: int, *, is_strong: bool) -> None:
        self.letter = string.ascii_letters[number]
        self.name = f"{region.name}/{self.letter}"
        super().__init__(region.context, WORKERS / region.context.knobs.request_rate)
        # Replicas are added and removed during the run.
        self.registers.expected_errors = ("ResourceNotFound",)
        self.region = region
        self._is_strong = is_strong

    async def setup(self) -> None:
        """Create the table in this region only, usually with an index."""
        index = {"IndexName": "by-value", "KeySchema": key_schema(("v",)), "Projection": {"ProjectionType": "ALL"}}
        more: dict[str, Any] = {}
        if self.rng.random() < 0.7:
            more["AttributeDefinitions"] = table_shape(("g", "k", "v"))["AttributeDefinitions"]
            more["GlobalSecondaryIndexes"] = [index]
            if not self._is_strong and self.rng.random() < 0.3:
                shape = {"KeySchema": key_schema(("g", "v")), "Projection": {"ProjectionType": "KEYS_ONLY"}}
                more["LocalSecondaryIndexes"] = [{"IndexName": "by-value-local", **shape}]
        await self.make_table(TABLE, ("g", "k"), **more)

    async def request(self, worker: int, rng: random.Random) -> None:
        hot = int(self.clients.now / _NEW_KEY_S)
        numbers = range(0 if rng.random() < _COLD_PROBABILITY else hot, hot + _HOT_KEYS)
        key, *others = map(_key, rng.sample(numbers, 3))
        chance = rng.random()
        if chance < 0.25:
            await self.registers.get(worker, key, is_strong=rng.random() < 0.8)
        elif chance < 0.45:
            await self.registers.put(worker, key, rng)
        elif chance < 0.65:
            await self.registers.delete(worker, key, rng)
        elif chance < 0.7:
            await self.registers.write_batch(worker, [key, *others])
        elif chance < 0.78:
            await self._set(worker, "Update", key, self.registers.next_value())
        elif self._is_strong:
            # Strong tables have no transactions, and repeated values would make the linearizability check expensive.
            await self.registers.get(worker, key, is_strong=True)
        elif chance < 0.92:
            await self._set(worker, rng.choice(("Put", "Update")), key, self._same_value(key))
        else:
            await self._transact(worker, key, *others)

    def _same_value(self, key: str) -> str:
        return self.registers.last_values.get(key) or self.registers.next_value()

    def _change(self, kind: str, key: str, value: str | None) -> dict[str, Any]:
        if value is None:
            return {"TableName": TABLE, "Key": key_item(key)}
        if kind == "Put":
            return {"TableName": TABLE, "Item": self.registers.item(key, value)}
        update = {"UpdateExpression": "SET v = :v", "ExpressionAttributeValues": {":v": {"S": value}}}
        return {"TableName": TABLE, "Key": key_item(key), **update}

    async def _set(self, worker: int, kind: str, key: str, value: str) -> bool:
        call, request = self.registers.call(key, Action.PUT, value=value), self._change(kind, key, value)
        return await self.registers.write(worker, call, f"{kind}Item", request)

    async def _transact(self, worker: int, put: str, updated: str, deleted: str) -> None:
        changes = (
            ("Put", put, self.registers.next_value()),
            ("Update", updated, self._same_value(updated)),
            ("Delete", deleted, None),
        )
        calls = [
            self.registers.call(key, Action.PUT if value else Action.DELETE, value=value) for _, key, value in changes
        ]
        request = {"TransactItems": [{change[0]: self._change(*change)} for change in changes]}
        response = await self.send(worker, "TransactWriteItems", request)
        if response.outcome is not RequestOutcome.FAILED:
            for call in calls:
                self.registers.record_write(worker, call, response, request)

    async def write_and_read(self) -> None:
        while not await self._set(0, "Put", _key(0), self.registers.next_value()):
            await self.pause()
        await self.read(_key(0))

    async def read(self, key: str) -> None:
        """Retry a strong read of `key` until it succeeds."""
        while not await self.registers.get(0, key, is_strong=True):
            await self.pause()
