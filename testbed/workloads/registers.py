"""Registers: items that are put, deleted, compared and swapped, and read by GetItem and Query.

Every written value is unique. Invariant: the history of every key is linearizable, and an eventual read returns only a
value that had been written by then. The history shows any violation.
"""

import asyncio
import random
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import Any

from runtime.json_type import Json
from testbed.histories.records import Action, Call
from testbed.workloads.port import Client, ClientResponse, RequestOutcome, Table


def value_in(attributes: Json | None) -> str | None:
    return attributes["v"]["S"] if attributes else None


@dataclass(slots=True)
class Registers:
    client: Client
    table: Table
    keys: Sequence[str]
    _: KW_ONLY
    # The prefix of the written values.
    letter: str = "v"
    # Returns the other attributes of the item that holds a value.
    attributes_for: Callable[[str], Json] = lambda _value: {}
    # Whether every single put and delete returns the old item, instead of only some.
    always_sees_old: bool = False
    # The prefixes of the permanent errors that are not violations.
    expected_errors: tuple[str, ...] = ()
    # The last value that any worker saw for each key. Expecting it makes compare-and-set succeed often.
    last_values: dict[str, str] = field(default_factory=dict, init=False)
    _value_number: int = field(default=0, init=False)

    async def request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice(self.keys), rng.random()
        if chance < 0.4:
            await self._read(worker, key, rng)
        elif chance < 0.45:
            await self._query(worker, key, is_strong=rng.random() < 0.7)
        elif chance < 0.5:
            await self.write_batch(worker, rng.sample(self.keys, min(rng.randint(2, 4), len(self.keys))))
        elif chance < 0.56:
            await self.delete(worker, key, rng)
        else:
            await self.put(worker, key, rng)

    async def finish(self) -> None:
        """Add a strong read of every key to the history, so that a lost write is detected."""
        for number, key in enumerate(self.keys):
            while not await self.get(number, key, is_strong=True):
                pass

    def call(self, key: str, action: Action, **more: Any) -> Call:
        return Call(key=key, action=action, invoked_at=self.client.now(), **more)

    def check_not_rejected(self, response: ClientResponse, request: Json) -> None:
        if response.outcome is RequestOutcome.ERROR and not response.code.startswith(self.expected_errors):
            raise self.client.violation(f"{request} returned {response.code}")

    # ------------------------------------------------------------------ reads
    async def _read(self, worker: int, key: str, rng: random.Random) -> None:
        if rng.random() < 0.5:
            await asyncio.gather(*(self.get(worker + number, key, is_strong=True) for number in range(2)))
        else:
            await self.get(worker, key, is_strong=rng.random() < 0.6)

    async def get(self, worker: int, key: str, *, is_strong: bool) -> bool:
        call = self.call(key, Action.READ, is_strong=is_strong)
        request = {**self.table.address(key), "ConsistentRead": is_strong}
        response = await self.client.send(worker, "GetItem", request)
        self.check_not_rejected(response, request)
        if response.is_ok:
            self.record_read(worker, call, response, response.body.get("Item"))
        return response.is_ok

    async def _query(self, worker: int, key: str, *, is_strong: bool) -> None:
        """Query all registers that have the same partition key as `key`, and record a read of each."""
        name, collection = next(iter(self.table.key_of(key).items()))
        members = [one for one in self.keys if self.table.key_of(one)[name] == collection]
        calls = [self.call(one, Action.READ, is_strong=is_strong) for one in members]
        request = {
            "TableName": self.table.name,
            "KeyConditionExpression": f"{name} = :g",
            "ExpressionAttributeValues": {":g": collection},
            "ConsistentRead": is_strong,
        }
        response = await self.client.send(worker, "Query", request)
        self.check_not_rejected(response, request)
        if response.is_ok:
            for call in calls:
                # A page that was cut short says nothing about the registers that it lacks.
                if (item := self._find(call.key, response.body["Items"])) or "LastEvaluatedKey" not in response.body:
                    self.record_read(worker, call, response, item)

    def _find(self, key: str, items: Sequence[Json]) -> Json | None:
        return next((item for item in items if self.table.key_of(key).items() <= item.items()), None)

    def record_read(self, worker: int, call: Call, response: ClientResponse, item: Json | None) -> None:
        call.returned_at, call.observed = self.client.now(), value_in(item)
        self.client.record(worker, call, response)
        if call.observed is not None:
            self.last_values[call.key] = call.observed

    # ------------------------------------------------------------------ writes
    def next_value(self) -> str:
        self._value_number += 1
        return f"{self.letter}{self._value_number}"

    def item(self, key: str, value: str) -> Json:
        return {**self.table.key_of(key), "v": {"S": value}, **self.attributes_for(value)}

    async def put(self, worker: int, key: str, rng: random.Random) -> None:
        value, expected = self.next_value(), self.last_values.get(key)
        request: Json = {"TableName": self.table.name, "Item": self.item(key, value)}
        if expected is not None and rng.random() < 0.4:
            call = self.call(key, Action.SWAP_IF, value=value, expected=expected)
            request["ConditionExpression"] = "v = :expected"
            request["ExpressionAttributeValues"] = {":expected": {"S": expected}}
            request["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
        else:
            call = self.call(key, Action.PUT, value=value, sees_old=self.always_sees_old or rng.random() < 0.3)
            if call.sees_old:
                request["ReturnValues"] = "ALL_OLD"
        await self.write(worker, call, "PutItem", request)

    async def delete(self, worker: int, key: str, rng: random.Random) -> None:
        call = self.call(key, Action.DELETE, sees_old=self.always_sees_old or rng.random() < 0.5)
        request = {**self.table.address(key), "ReturnValues": "ALL_OLD" if call.sees_old else "NONE"}
        await self.write(worker, call, "DeleteItem", request)

    async def write(self, worker: int, call: Call, action: str, request: Json) -> bool:
        """Send and record a write to one register. Return whether it succeeded."""
        response = await self.client.send(worker, action, request)
        self.record_write(worker, call, response, request)
        return response.is_ok

    def record_write(self, worker: int, call: Call, response: ClientResponse, request: Json) -> None:
        self.check_not_rejected(response, request)
        if response.is_ok:
            call.returned_at, call.observed = self.client.now(), value_in(response.body.get("Attributes"))
            if call.value is not None:
                self.last_values[call.key] = call.value
        elif response.outcome is RequestOutcome.FAILED:
            call.returned_at, call.observed = self.client.now(), value_in(response.body.get("Item"))
            call.failed = True
        elif response.outcome is not RequestOutcome.UNKNOWN:
            return
        self.client.record(worker, call, response)

    async def write_batch(self, worker: int, keys: Sequence[str]) -> None:
        """Put several items in a batch. An item that is returned as unprocessed may still have been written."""
        calls = [self.call(key, Action.PUT, value=self.next_value()) for key in keys]
        puts = [{"PutRequest": {"Item": self.item(call.key, str(call.value))}} for call in calls]
        request = {"RequestItems": {self.table.name: puts}}
        response = await self.client.send(worker, "BatchWriteItem", request)
        self.check_not_rejected(response, request)
        if response.outcome in (RequestOutcome.REFUSED, RequestOutcome.ERROR):
            return
        left = response.body.get("UnprocessedItems", {}).get(self.table.name, [] if response.is_ok else puts)
        unknown = [put["PutRequest"]["Item"] for put in left]
        for call in calls:
            if self._find(call.key, unknown) is None:
                call.returned_at = self.client.now()
            self.client.record(worker, call, response)
