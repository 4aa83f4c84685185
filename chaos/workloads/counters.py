"""Counters with unconditional increments. An increment is not idempotent, so one that is applied twice is detected.

Each key's history is checked for linearizability (no sum may be returned twice) and for its bounds
(testbed.histories.totals).
"""

import random

from chaos.clients.log import CallOutcome
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import BACKOFF_S, RandomClients, final_item, key_of
from testbed.histories.records import Action, Call


class Counters(RandomClients):
    def __init__(self, session: Session, *, seed: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "counters", clients, think_ms)
        self.keys = session.choose_keys("counter", 1)

    async def setup(self) -> None:
        """Do nothing, because a missing item counts as 0."""

    async def _run(self, number: int, rng: random.Random) -> None:
        session = self._session
        while not session.stopping.is_set():
            key = rng.choice(self.keys)
            request = {
                "Key": key_of(key),
                "UpdateExpression": "ADD n :one",
                "ExpressionAttributeValues": {":one": {"N": "1"}},
                "ReturnValues": "UPDATED_NEW",
            }
            result = await session.call("UpdateItem", key, request, kind="write", client=number)
            if result.outcome is not CallOutcome.FAILED:
                call = Call(key=key, action=Action.ADD, invoked_at=result.began_s, client=f"counter-{number}")
                if result.outcome is CallOutcome.OK:
                    call.returned_at = result.ended_s
                    call.observed = str(result.document["Attributes"]["n"]["N"])
                    call.router_az, call.served_by = result.router_az, result.served_by
                session.log.calls.append(call)
            await session.pause(
                rng.uniform(0.5, 1.5) * self._think_s if result.outcome is CallOutcome.OK else BACKOFF_S
            )

    async def check(self) -> list[Verdict]:
        """Add a final read of every counter to the history, which chaos.verdicts checks."""
        for key in self.keys:
            item = await final_item(self._session, key)
            moment = self._session.now_s()
            self._session.log.calls.append(
                Call(
                    key=key,
                    action=Action.READ,
                    invoked_at=moment,
                    returned_at=moment,
                    observed=str(int(item["n"]["N"])) if item else None,
                )
            )
        return []
