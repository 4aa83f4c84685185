"""Lists: clients append unique elements to lists, and read them.

Invariant: an acknowledged element is in the list once, one with an unknown outcome at most once, and a refused one
never. Every read returns a prefix of the final list. The history shows any violation.
"""

import itertools
import random
from collections.abc import Sequence

from runtime.json_type import Json
from testbed.histories.records import Action, Call, list_text
from testbed.workloads.port import Client, RequestOutcome, Table


class Lists:
    def __init__(self, client: Client, table: Table, keys: Sequence[str]) -> None:
        self._client = client
        self._table = table
        self._keys = keys
        self._numbers = itertools.count(1)

    async def request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice(self._keys), rng.random()
        if chance < 0.4:
            await self._read(worker, key, is_strong=chance < 0.25)
        else:
            await self._append(worker, key)

    async def finish(self) -> None:
        """Add a strong read of every list to the history."""
        for number, key in enumerate(self._keys):
            while not await self._read(number, key, is_strong=True):
                pass

    async def _append(self, worker: int, key: str) -> None:
        element = f"e{next(self._numbers)}"
        call = Call(key=key, action=Action.APPEND, invoked_at=self._client.now(), value=element, sees_new=True)
        request = {
            **self._table.address(key),
            "UpdateExpression": "SET l = list_append(if_not_exists(l, :none), :new)",
            "ExpressionAttributeValues": {":none": {"L": []}, ":new": {"L": [{"S": element}]}},
            "ReturnValues": "ALL_NEW",
        }
        response = await self._client.send(worker, "UpdateItem", request)
        if response.outcome is RequestOutcome.ERROR:
            raise self._client.violation(f"{call} returned {response.code}")
        if response.is_ok:
            call.returned_at, call.observed = self._client.now(), _list_in(response.body["Attributes"])
        if response.outcome is not RequestOutcome.REFUSED:
            self._client.record(worker, call, response)

    async def _read(self, worker: int, key: str, *, is_strong: bool) -> bool:
        call = Call(key=key, action=Action.READ, invoked_at=self._client.now(), is_strong=is_strong)
        response = await self._client.send(worker, "GetItem", {**self._table.address(key), "ConsistentRead": is_strong})
        if response.is_ok:
            call.returned_at, call.observed = self._client.now(), _list_in(response.body.get("Item", {}))
            self._client.record(worker, call, response)
        return response.is_ok


def _list_in(attributes: Json) -> str | None:
    return list_text(element["S"] for element in attributes.get("l", {}).get("L", ())) or None
