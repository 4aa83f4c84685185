"""Counters: some are incremented with ADD, others on the condition that they still have the value last seen.

Invariant: an acknowledged increment is counted once, one with an unknown outcome at most once, and a refused one never.
Of several conditional increments from the same value, at most one succeeds. The history shows any violation.
"""

import random
from collections.abc import Sequence

from runtime.json_type import Json
from testbed.histories.records import Action, Call
from testbed.workloads.port import Client, ClientResponse, RequestOutcome, Table


class Counters:
    def __init__(self, client: Client, table: Table, added: Sequence[str], conditional: Sequence[str] = ()) -> None:
        """The counters in `added` are incremented with ADD. A missing item counts as zero."""
        self._client = client
        self._table = table
        self._keys = (*added, *conditional)
        self._conditional = conditional
        self._last_seen: dict[str, str] = {}

    async def request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice(self._keys), rng.random()
        if chance < 0.35:
            await self._read(worker, key, is_strong=chance < 0.2)
        elif key in self._conditional:
            await self._compare_and_increment(worker, key)
        else:
            await self._add(worker, key)

    async def finish(self) -> None:
        """Add a strong read of every counter to the history."""
        for number, key in enumerate(self._keys):
            while not await self._read(number, key, is_strong=True):
                pass

    async def _read(self, worker: int, key: str, *, is_strong: bool) -> bool:
        call = Call(key=key, action=Action.READ, invoked_at=self._client.now(), is_strong=is_strong)
        response = await self._client.send(worker, "GetItem", {**self._table.address(key), "ConsistentRead": is_strong})
        if response.is_ok:
            self._observe(call, response.body.get("Item"))
            self._client.record(worker, call, response)
        return response.is_ok

    def _observe(self, call: Call, attributes: Json | None) -> None:
        call.returned_at = self._client.now()
        if attributes:
            call.observed = self._last_seen[call.key] = attributes["n"]["N"]

    async def _add(self, worker: int, key: str) -> None:
        call = Call(key=key, action=Action.ADD, invoked_at=self._client.now())
        update = {
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "UPDATED_NEW",
        }
        await self._update(worker, call, update)

    async def _compare_and_increment(self, worker: int, key: str) -> None:
        seen = self._last_seen.get(key)
        value = str(int(seen or "0") + 1)
        values, condition = {":next": {"N": value}}, "attribute_not_exists(n)"
        if seen is not None:
            values[":seen"], condition = {"N": seen}, "n = :seen"
        call = Call(key=key, action=Action.SWAP_IF, invoked_at=self._client.now(), expected=seen, value=value)
        update = {
            "UpdateExpression": "SET n = :next",
            "ConditionExpression": condition,
            "ExpressionAttributeValues": values,
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        if (await self._update(worker, call, update)).is_ok:
            self._last_seen[key] = value

    async def _update(self, worker: int, call: Call, update: Json) -> ClientResponse:
        response = await self._client.send(worker, "UpdateItem", self._table.address(call.key) | update)
        if response.outcome is RequestOutcome.ERROR:
            raise self._client.violation(f"{call} returned {response.code}")
        if response.is_ok:
            self._observe(call, response.body.get("Attributes"))
        elif response.outcome is RequestOutcome.FAILED:
            call.failed = True
            self._observe(call, response.body.get("Item"))
        if response.outcome is not RequestOutcome.REFUSED:
            self._client.record(worker, call, response)
        return response
