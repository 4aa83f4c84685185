"""Compare-and-set registers. Several clients share a few keys, and every written value is unique.

chaos.verdicts checks each key's history for linearizability (testbed.histories.linearizability).
"""

import random
from collections.abc import Mapping
from typing import Any

from chaos.clients.log import CallOutcome
from chaos.clients.session import CallResult, Session
from chaos.result import Verdict
from chaos.workloads.base import BACKOFF_S, RandomClients, final_item, key_of, read
from testbed.histories.records import Action, Call

# The fraction of requests of each type. The rest are strongly consistent reads.
PUT_SHARE = 0.25
SWAP_SHARE = 0.25
DELETE_SHARE = 0.05


class Registers(RandomClients):
    def __init__(self, session: Session, *, seed: int, keys_each: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "registers", clients, think_ms)
        self.keys = session.choose_keys("register", keys_each)
        # The last value that any client saw for each key. Expecting it makes compare-and-set succeed often.
        self._known: dict[str, str | None] = dict.fromkeys(self.keys)

    async def setup(self) -> None:
        """Do nothing, because registers start out empty."""

    async def check(self) -> list[Verdict]:
        """Add a final read of every key to the history, which chaos.verdicts checks."""
        for key in self.keys:
            item = await final_item(self._session, key)
            moment = self._session.now_s()
            self._record(
                Call(key=key, action=Action.READ, invoked_at=moment, returned_at=moment, observed=_value(item))
            )
        return []

    async def _run(self, number: int, rng: random.Random) -> None:
        count = 0
        while not self._session.stopping.is_set():
            key = rng.choice(self.keys)
            count += 1
            call = self._choose(rng, key, f"{number}.{count}")
            call.client = f"register-{number}"
            result = await self._perform(call, number)
            call.invoked_at = result.began_s
            self._settle(call, result)
            await self._session.pause(
                rng.uniform(0.5, 1.5) * self._think_s if result.outcome is CallOutcome.OK else BACKOFF_S
            )

    def _choose(self, rng: random.Random, key: str, value: str) -> Call:
        share = rng.random()
        expected = self._known[key]
        if share < PUT_SHARE:
            return Call(key=key, action=Action.PUT, invoked_at=0.0, value=value, sees_old=True)
        if share < PUT_SHARE + SWAP_SHARE and expected is not None:
            return Call(key=key, action=Action.SWAP_IF, invoked_at=0.0, value=value, expected=expected)
        if share < PUT_SHARE + SWAP_SHARE + DELETE_SHARE:
            return Call(key=key, action=Action.DELETE, invoked_at=0.0, sees_old=True)
        return Call(key=key, action=Action.READ, invoked_at=0.0)

    async def _perform(self, call: Call, client: int) -> CallResult:
        session, key = self._session, call.key
        if call.action is Action.READ:
            return await read(session, key, client=client)
        if call.action is Action.PUT:
            request: dict[str, Any] = {"Item": {**key_of(key), "v": {"S": call.value}}, "ReturnValues": "ALL_OLD"}
            return await session.call("PutItem", key, request, kind="write", client=client)
        if call.action is Action.DELETE:
            request = {"Key": key_of(key), "ReturnValues": "ALL_OLD"}
            return await session.call("DeleteItem", key, request, kind="write", client=client)
        request = {
            "Key": key_of(key),
            "UpdateExpression": "SET v = :new",
            "ConditionExpression": "v = :old",
            "ExpressionAttributeValues": {":new": {"S": call.value}, ":old": {"S": call.expected}},
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        return await session.call("UpdateItem", key, request, kind="write", client=client)

    def _settle(self, call: Call, result: CallResult) -> None:
        """Add the call to the history with its result, unless it definitely had no effect and observed nothing."""
        if result.outcome is CallOutcome.FAILED:
            return
        if result.outcome is CallOutcome.OK:
            call.returned_at = result.ended_s
            call.failed = result.condition_failed
            call.router_az, call.served_by = result.router_az, result.served_by
            if call.action is Action.READ or call.failed:
                call.observed = self._known[call.key] = _value(result.item)
            else:
                call.observed = _value(result.document.get("Attributes")) if call.sees_old else None
                self._known[call.key] = call.value
        elif call.action is Action.READ:
            return
        self._record(call)

    def _record(self, call: Call) -> None:
        self._session.log.calls.append(call)


def _value(item: Mapping[str, Any] | None) -> str | None:
    return str(item["v"]["S"]) if item else None
