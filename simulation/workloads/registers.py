"""Registers: items that are put, deleted, compared and swapped, and read by GetItem and Query.

The table has a sort key, and registers with the same partition key form one item collection. Invariant: the history of
every key is linearizable, and an eventual read returns only a value that had been written by then.
"""

import math
import random
from typing import Any

from simulation.cluster.client import ClientResponse, RequestOutcome
from simulation.workloads.base import Workload, concurrently
from testbed.histories.records import Action, Call

# Chosen so that their hashes fall into both partitions.
COLLECTIONS = ("g0", "g1", "g2")
REGISTERS_PER_COLLECTION = 3
KEYS = tuple(f"{group}r{number}" for group in COLLECTIONS for number in range(REGISTERS_PER_COLLECTION))
# Makes consecutive values differ in size.
_PADDING_STEP = 977
BURSTS = (1, 2, 4, 8)


def key_of(key: str) -> dict[str, Any]:
    return {"g": {"S": key[:2]}, "k": {"S": key}}


def value_in(attributes: dict[str, Any] | None) -> str | None:
    if not attributes:
        return None
    value: str = attributes["v"]["S"]
    return value


class Registers(Workload):
    name = "registers"
    table = "registers"
    # The prefix of this workload's values. `checks` identifies commits by value, so prefixes must be unique in a run.
    letter = "v"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.calls: list[Call] = []
        self.eventual: list[Call] = []
        self._value_number = 0
        self._last_values: dict[str, str] = {}

    async def setup(self) -> None:
        await self.make_table(self.table, ("g", "k"))

    async def step(self, worker: int, rng: random.Random) -> None:
        await concurrently(self._request(worker, rng) for _ in range(rng.choice(BURSTS)))

    async def _request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice(KEYS), rng.random()
        if chance < 0.4:
            await self._read(worker, key, rng)
        elif chance < 0.45:
            await self._query(worker, key[:2], is_strong=rng.random() < 0.7)
        elif chance < 0.5:
            await self._write_batch(worker, rng.sample(KEYS, rng.randint(2, 4)))
        elif chance < 0.56:
            await self._delete(worker, key, sees_old=rng.random() < 0.5)
        else:
            await self._put(worker, key, rng)

    # ------------------------------------------------------------------ reads
    async def _read(self, worker: int, key: str, rng: random.Random) -> None:
        if rng.random() < 0.5:
            await concurrently(self._get(worker + number, key, is_strong=True) for number in range(2))
        else:
            await self._get(worker, key, is_strong=rng.random() < 0.6)

    async def _get(self, worker: int, key: str, *, is_strong: bool) -> bool:
        call = self._call(key, Action.READ)
        request = {"TableName": self.table, "Key": key_of(key), "ConsistentRead": is_strong}
        response = await self.send(worker, "GetItem", request)
        if response.is_ok:
            self._record_read(call, value_in(response.body.get("Item")), is_strong=is_strong)
        else:
            self.check_not_rejected(response, request)
        return response.is_ok

    async def _query(self, worker: int, group: str, *, is_strong: bool) -> None:
        """Query all registers of a collection in one page, and record a read of each."""
        calls = [self._call(key, Action.READ) for key in KEYS if key[:2] == group]
        request = {
            "TableName": self.table,
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": {"S": group}},
            "ConsistentRead": is_strong,
        }
        response = await self.send(worker, "Query", request)
        if not response.is_ok:
            self.check_not_rejected(response, request)
            return
        found = {item["k"]["S"]: item for item in response.body["Items"]}
        for call in calls:
            self._record_read(call, value_in(found.get(call.key)), is_strong=is_strong)

    def _record_read(self, call: Call, value: str | None, *, is_strong: bool) -> None:
        call.returned_at, call.observed, call.is_strong = self.clients.now, value, is_strong
        (self.calls if is_strong else self.eventual).append(call)
        if value is not None:
            self._last_values[call.key] = value

    # ------------------------------------------------------------------ writes
    def _call(self, key: str, action: Action, **more: Any) -> Call:
        return Call(key=key, action=action, invoked_at=self.clients.now, **more)

    def next_value(self) -> str:
        self._value_number += 1
        return f"{self.letter}{self._value_number}"

    def item(self, key: str, value: str) -> dict[str, Any]:
        """Return the item of a register. The length of its padding is derived from the value."""
        item = {**key_of(key), "v": {"S": value}}
        padding = int(value[1:]) * _PADDING_STEP % (self.context.knobs.padding_bytes + 1)
        return {**item, "padding": {"S": "x" * padding}} if padding else item

    async def _put(self, worker: int, key: str, rng: random.Random) -> None:
        value, expected = self.next_value(), self._last_values.get(key)
        request: dict[str, Any] = {"TableName": self.table, "Item": self.item(key, value)}
        if expected is not None and rng.random() < 0.4:
            call = self._call(key, Action.SWAP_IF, value=value, expected=expected)
            request["ConditionExpression"] = "v = :expected"
            request["ExpressionAttributeValues"] = {":expected": {"S": expected}}
            request["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
        else:
            call = self._call(key, Action.PUT, value=value, sees_old=rng.random() < 0.3)
            if call.sees_old:
                request["ReturnValues"] = "ALL_OLD"
        self._record_write(call, await self.send(worker, "PutItem", request), request)

    async def _delete(self, worker: int, key: str, *, sees_old: bool) -> None:
        call = self._call(key, Action.DELETE, sees_old=sees_old)
        request = {"TableName": self.table, "Key": key_of(key), "ReturnValues": "ALL_OLD" if sees_old else "NONE"}
        self._record_write(call, await self.send(worker, "DeleteItem", request), request)

    def _record_write(self, call: Call, response: ClientResponse, request: dict[str, Any]) -> None:
        match response.outcome:
            case RequestOutcome.OK:
                call.returned_at = self.clients.now
                call.observed = value_in(response.body.get("Attributes"))
                if call.value is not None:
                    self._last_values[call.key] = call.value
            case RequestOutcome.FAILED:
                call.returned_at, call.failed = self.clients.now, True
                call.observed = value_in(response.body.get("Item"))
            case RequestOutcome.REFUSED:
                return
            case RequestOutcome.UNKNOWN:
                pass
            case RequestOutcome.ERROR:
                self.check_not_rejected(response, request)
                return
        self.calls.append(call)

    async def _write_batch(self, worker: int, keys: list[str]) -> None:
        """Put several items in a batch. An item that is returned as unprocessed may still have been written."""
        calls = {key: self._call(key, Action.PUT, value=self.next_value()) for key in keys}
        puts = [{"PutRequest": {"Item": self.item(key, str(call.value))}} for key, call in calls.items()]
        request = {"RequestItems": {self.table: puts}}
        response = await self.send(worker, "BatchWriteItem", request)
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.outcome is RequestOutcome.ERROR:
            self.check_not_rejected(response, request)
            return
        left = response.body.get("UnprocessedItems", {}).get(self.table, puts if not response.is_ok else [])
        unknown = {put["PutRequest"]["Item"]["k"]["S"] for put in left}
        for key, call in calls.items():
            if key not in unknown:
                call.returned_at = self.clients.now
            self.calls.append(call)

    def check_not_rejected(self, response: ClientResponse, request: dict[str, Any]) -> None:
        """Raise Violation if a request failed with a permanent error, which is unexpected while the table exists."""
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{request} returned {response.code}")

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        """Add a strong read of every key to the history, so that a lost write is detected."""
        for number, key in enumerate(KEYS):
            while not await self._get(number, key, is_strong=True):
                pass

    def check(self) -> None:
        """Check that each key is linearizable, and that eventual reads return only committed values."""
        self.check_linearizable(self.calls)
        written: dict[str, dict[str | None, float]] = {}
        for call in self.calls:
            if call.value is not None and not call.failed:
                written.setdefault(call.key, {})[call.value] = call.invoked_at
        for read in self.eventual:
            since = written.get(read.key, {}).get(read.observed)
            if read.observed is not None and (since is None or since > read.returned_at):
                raise self.violation(f"an eventual read shows a value that had not been written: {read}")
            if read.observed is not None:
                # The history alone would miss this, because an uncommitted write just has an unknown outcome.
                committed_at = self.context.checks.committed_at.get(read.observed.encode(), math.inf)
                if committed_at > read.returned_at:
                    raise self.violation(f"an eventual read shows a value that was not committed by then: {read}")
