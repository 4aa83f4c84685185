"""Grow-only sets. Every element is added once, and must be present at the end if it was acknowledged.

This detects any lost write, even if no read observed it. testbed.histories.sets checks the history.
"""

import random

from chaos.clients.log import CallOutcome
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import BACKOFF_S, RandomClients, final_item, key_of
from testbed.histories.records import Action, Call, list_text

# Start a new item after this many elements, because items are limited to 400 KB and each addition rewrites the item.
ELEMENTS_PER_ITEM = 300


class Sets(RandomClients):
    def __init__(self, session: Session, *, seed: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "sets", clients, think_ms)
        self._keys = session.choose_keys("set", clients)
        # The keys to which an element was, or may have been, added.
        self._used: set[str] = set()

    async def setup(self) -> None:
        """Do nothing, because the first addition creates each item."""

    async def _run(self, number: int, rng: random.Random) -> None:
        session = self._session
        bases = [key for position, key in enumerate(self._keys) if position % len(self._randoms) == number]
        count = 0
        while not session.stopping.is_set():
            element = f"{number}.{count}"
            base = bases[count % len(bases)]
            key = f"{base}-{count // (ELEMENTS_PER_ITEM * len(bases))}"
            count += 1
            request = {
                "Key": key_of(key),
                "UpdateExpression": "ADD elements :e",
                "ExpressionAttributeValues": {":e": {"SS": [element]}},
            }
            result = await session.call("UpdateItem", key, request, kind="write", client=number)
            if result.outcome is not CallOutcome.FAILED:
                call = Call(
                    key=key, action=Action.INSERT, invoked_at=result.began_s, value=element, client=f"set-{number}"
                )
                if result.outcome is CallOutcome.OK:
                    call.returned_at = result.ended_s
                self._used.add(key)
                session.log.calls.append(call)
            await session.pause(
                rng.uniform(0.5, 1.5) * self._think_s if result.outcome is CallOutcome.OK else BACKOFF_S
            )

    async def check(self) -> list[Verdict]:
        """Add a final read of every set to the history, which chaos.verdicts checks."""
        for key in sorted(self._used):
            item = await final_item(self._session, key)
            found = item.get("elements", {}).get("SS", ()) if item else ()
            moment = self._session.now_s()
            self._session.log.calls.append(
                Call(
                    key=key,
                    action=Action.READ,
                    invoked_at=moment,
                    returned_at=moment,
                    observed=list_text(sorted(found)) if item else None,
                )
            )
        return []
