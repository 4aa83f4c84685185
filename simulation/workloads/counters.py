"""Counters: some are incremented with ADD, others on the condition that they still have the value last seen.

Invariant: an acknowledged increment is counted once, one with an unknown outcome at most once, and a refused one never.
Of several conditional increments from the same value, at most one succeeds.
"""

import random
from typing import Any

from simulation.cluster.client import ClientResponse, RequestOutcome
from simulation.workloads.base import Workload, concurrently
from testbed.histories.records import Action, Call

ADD_KEYS = tuple(f"a{number}" for number in range(3))
CONDITIONAL_KEYS = tuple(f"c{number}" for number in range(3))
BURSTS = (1, 1, 2, 4)


def _number_in(attributes: dict[str, Any] | None) -> str | None:
    if not attributes:
        return None
    number: str = attributes["n"]["N"]
    return number


class Counters(Workload):
    name = "counters"
    table = "counters"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._calls: list[Call] = []
        self._eventual: list[Call] = []
        self._last_seen: dict[str, str] = {}

    async def setup(self) -> None:
        await self.make_table(self.table, ("k",))

    async def step(self, worker: int, rng: random.Random) -> None:
        await concurrently(self._request(worker, rng) for _ in range(rng.choice(BURSTS)))

    async def _request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice((*ADD_KEYS, *CONDITIONAL_KEYS)), rng.random()
        if chance < 0.35:
            await self._read(worker, key, is_strong=chance < 0.2)
        elif key in ADD_KEYS:
            await self._add(worker, key)
        else:
            await self._compare_and_increment(worker, key)

    def _call(self, key: str, action: Action, **more: Any) -> Call:
        return Call(key=key, action=action, invoked_at=self.clients.now, **more)

    async def _read(self, worker: int, key: str, *, is_strong: bool) -> bool:
        call = self._call(key, Action.READ, is_strong=is_strong)
        request = {"TableName": self.table, "Key": {"k": {"S": key}}, "ConsistentRead": is_strong}
        response = await self.send(worker, "GetItem", request)
        if response.is_ok:
            self._record_observed(call, _number_in(response.body.get("Item")))
            (self._calls if is_strong else self._eventual).append(call)
        return response.is_ok

    def _record_observed(self, call: Call, number: str | None) -> None:
        call.returned_at, call.observed = self.clients.now, number
        if number is not None:
            self._last_seen[call.key] = number

    async def _add(self, worker: int, key: str) -> None:
        call = self._call(key, Action.ADD)
        request = {
            "TableName": self.table,
            "Key": {"k": {"S": key}},
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "UPDATED_NEW",
        }
        self._record_write(call, await self.send(worker, "UpdateItem", request))

    async def _compare_and_increment(self, worker: int, key: str) -> None:
        """Increment a counter if it still has the value last seen. A missing item counts as zero."""
        seen = self._last_seen.get(key)
        values = {":next": {"N": str(int(seen or "0") + 1)}}
        condition = "attribute_not_exists(n)"
        if seen is not None:
            values[":seen"], condition = {"N": seen}, "n = :seen"
        call = self._call(key, Action.SWAP_IF, expected=seen, value=values[":next"]["N"])
        request = {
            "TableName": self.table,
            "Key": {"k": {"S": key}},
            "UpdateExpression": "SET n = :next",
            "ConditionExpression": condition,
            "ExpressionAttributeValues": values,
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        self._record_write(call, await self.send(worker, "UpdateItem", request))

    def _record_write(self, call: Call, response: ClientResponse) -> None:
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{call} returned {response.code}")
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.is_ok:
            self._record_observed(call, _number_in(response.body.get("Attributes")))
            if call.action is Action.SWAP_IF:
                self._last_seen[call.key] = str(call.value)
        elif response.outcome is RequestOutcome.FAILED:
            call.failed = True
            self._record_observed(call, _number_in(response.body.get("Item")))
        self._calls.append(call)

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        for number, key in enumerate((*ADD_KEYS, *CONDITIONAL_KEYS)):
            while not await self._read(number, key, is_strong=True):
                pass

    def check(self) -> None:
        """Check that each counter is linearizable, and that no eventual read exceeds the increments sent so far."""
        self.check_linearizable(self._calls)
        for read in self._eventual:
            if read.observed is None:
                continue
            attempted = [
                call
                for call in self._calls
                if call.key == read.key
                and call.action is not Action.READ
                and not call.failed
                and call.invoked_at <= read.returned_at
            ]
            if int(read.observed) > len(attempted):
                raise self.violation(f"an eventual read shows more than {len(attempted)} additions: {read}")
