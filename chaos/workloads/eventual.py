"""Eventually consistent readers in every AZ, which measure staleness and record which node served each read.

Each reader reads the registers through its own AZ's router, one request at a time. The reads are added to the history,
where testbed.histories.sessions checks them.
"""

import random
from collections.abc import Sequence

from chaos.clients.log import CallOutcome
from chaos.clients.session import Session
from chaos.result import Verdict
from chaos.workloads.base import BACKOFF_S, RandomClients, read
from testbed.histories.records import Action, Call


class EventualReaders(RandomClients):
    """Readers that each use one router, for as long as it accepts connections."""

    def __init__(
        self, session: Session, keys: Sequence[str], zones: dict[str, str], *, seed: int, each: int, think_ms: float
    ) -> None:
        """`zones` maps node names to AZs, and `each` is the number of readers per router."""
        super().__init__(session, seed, "eventual", each * len(session.pools), think_ms)
        self._keys = keys
        self._zones = zones

    async def setup(self) -> None:
        """Do nothing, because the `registers` workload writes the items."""

    async def check(self) -> list[Verdict]:
        """Return no verdicts, because chaos.verdicts checks the reads as part of the history."""
        return []

    async def _run(self, number: int, rng: random.Random) -> None:
        session = self._session
        while not session.stopping.is_set():
            key = rng.choice(self._keys)
            result = await read(session, key, client=number, strong=False)
            if result.outcome is CallOutcome.OK:
                item = result.item
                session.log.calls.append(
                    Call(
                        key=key,
                        action=Action.READ,
                        invoked_at=result.began_s,
                        returned_at=result.ended_s,
                        observed=str(item["v"]["S"]) if item else None,
                        client=f"eventual-{number}",
                        is_strong=False,
                        router_az=result.router_az,
                        served_by=result.served_by,
                        served_az=self._zones.get(result.served_by, ""),
                    )
                )
            await session.pause(
                rng.uniform(0.5, 1.5) * self._think_s if result.outcome is CallOutcome.OK else BACKOFF_S
            )
