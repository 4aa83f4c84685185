"""Lists: clients append to lists, and every read must return a prefix of the final list.

Invariant: an acknowledged element is in the list once, one with an unknown outcome at most once, and a refused one
never. A strong read contains every element whose append was acknowledged before the read began.
"""

import math
import random
from dataclasses import dataclass
from typing import Any

from simulation.cluster.client import RequestOutcome
from simulation.workloads.base import Workload, concurrently

LISTS = tuple(f"l{number}" for number in range(3))
BURSTS = (1, 1, 2, 4)


@dataclass(slots=True)
class _Append:
    key: str
    element: str
    invoked_at: float
    # Infinite if the outcome is unknown: the append may take effect at any later time.
    returned_at: float = math.inf


@dataclass(slots=True)
class _Read:
    key: str
    elements: list[str]
    invoked_at: float
    returned_at: float
    is_strong: bool


class Lists(Workload):
    name = "lists"
    table = "lists"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._appends: list[_Append] = []
        self._reads: list[_Read] = []
        self._number = 0
        self._final: dict[str, list[str]] = {}

    async def setup(self) -> None:
        await self.make_table(self.table, ("k",))

    async def step(self, worker: int, rng: random.Random) -> None:
        await concurrently(self._request(worker, rng) for _ in range(rng.choice(BURSTS)))

    async def _request(self, worker: int, rng: random.Random) -> None:
        key, chance = rng.choice(LISTS), rng.random()
        if chance < 0.4:
            await self._read(worker, key, is_strong=chance < 0.25)
        else:
            await self._append(worker, key)

    async def _append(self, worker: int, key: str) -> None:
        self._number += 1
        append = _Append(key, f"e{self._number}", self.clients.now)
        request = {
            "TableName": self.table,
            "Key": {"k": {"S": key}},
            "UpdateExpression": "SET l = list_append(if_not_exists(l, :none), :new)",
            "ExpressionAttributeValues": {":none": {"L": []}, ":new": {"L": [{"S": append.element}]}},
            "ReturnValues": "ALL_NEW",
        }
        response = await self.send(worker, "UpdateItem", request)
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{append} returned {response.code}")
        if response.outcome is RequestOutcome.REFUSED:
            return
        self._appends.append(append)
        if response.is_ok:
            append.returned_at = self.clients.now
            elements = _elements_in(response.body["Attributes"])
            self._reads.append(_Read(key, elements, append.invoked_at, append.returned_at, is_strong=True))

    async def _read(self, worker: int, key: str, *, is_strong: bool) -> list[str] | None:
        began = self.clients.now
        request = {"TableName": self.table, "Key": {"k": {"S": key}}, "ConsistentRead": is_strong}
        response = await self.send(worker, "GetItem", request)
        if not response.is_ok:
            return None
        elements = _elements_in(response.body.get("Item", {}))
        self._reads.append(_Read(key, elements, began, self.clients.now, is_strong))
        return elements

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        for number, key in enumerate(LISTS):
            elements = None
            while elements is None:
                elements = await self._read(number, key, is_strong=True)
            self._final[key] = elements

    def check(self) -> None:
        for key, elements in self._final.items():
            appends = {append.element: append for append in self._appends if append.key == key}
            if len(set(elements)) != len(elements) or not set(elements) <= appends.keys():
                raise self.violation(f"list {key} has an element that was never appended, or one twice: {elements}")
            lost = [one for one in appends.values() if one.returned_at < math.inf and one.element not in elements]
            if lost:
                raise self.violation(f"list {key} lost {lost}")
            self._check_order(key, [appends[element] for element in elements])
        for read in self._reads:
            self._check_read(read)

    def _check_order(self, key: str, appends: list[_Append]) -> None:
        """Check real-time order: if one append was acknowledged before another was sent, it must come first."""
        first_return = math.inf
        for append in reversed(appends):
            if append.invoked_at > first_return:
                raise self.violation(f"list {key}: {append} precedes an append that was acknowledged before it")
            first_return = min(first_return, append.returned_at)

    def _check_read(self, read: _Read) -> None:
        final = self._final[read.key]
        if read.elements != final[: len(read.elements)]:
            raise self.violation(f"{read} is not a prefix of {final}")
        invoked = {append.element: append.invoked_at for append in self._appends if append.key == read.key}
        if any(invoked[element] > read.returned_at for element in read.elements):
            raise self.violation(f"{read} shows an element that was appended later")
        if read.is_strong:
            acknowledged = {
                append.element
                for append in self._appends
                if append.key == read.key and append.returned_at < read.invoked_at
            }
            if not acknowledged <= set(read.elements):
                raise self.violation(f"{read} is not linearizable: it lacks {acknowledged - set(read.elements)}")


def _elements_in(attributes: dict[str, Any]) -> list[str]:
    return [element["S"] for element in attributes.get("l", {}).get("L", ())]
