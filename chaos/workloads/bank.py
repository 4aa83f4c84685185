"""A bank in a single item: clients transfer money between its attributes, and every read must show the same total.

An eventually consistent read may be stale, but must never show half a transfer. testbed.histories.totals checks the
reads.
"""

import random
from collections.abc import Mapping
from typing import Any

from chaos.clients.log import CallOutcome
from chaos.clients.session import CallResult, Session
from chaos.result import Verdict
from chaos.workloads.base import BACKOFF_S, RandomClients, final_item, key_of, put_with_retries, read
from testbed.histories.records import Action, Call, totals_text

ACCOUNTS = 8
OPENING_BALANCE = 100
TOTAL = ACCOUNTS * OPENING_BALANCE
READ_SHARE = 0.4
AMOUNT_MAX = 20


class Bank(RandomClients):
    def __init__(self, session: Session, *, seed: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "bank", clients, think_ms)
        self._keys = session.choose_keys("bank", 1)

    async def setup(self) -> None:
        for key in self._keys:
            self._session.log.totals[key] = TOTAL
            await put_with_retries(self._session, key, {f"a{n}": {"N": str(OPENING_BALANCE)} for n in range(ACCOUNTS)})

    async def _run(self, number: int, rng: random.Random) -> None:
        session = self._session
        while not session.stopping.is_set():
            key = rng.choice(self._keys)
            if rng.random() < READ_SHARE:
                strong = rng.random() < 0.5
                result = await read(session, key, client=number, strong=strong)
                if result.outcome is CallOutcome.OK:
                    self._record(key, result, strong=strong, client=f"bank-{number}")
            else:
                result = await session.call("UpdateItem", key, self._transfer(rng, key), kind="write", client=number)
            await session.pause(
                rng.uniform(0.5, 1.5) * self._think_s if result.outcome is CallOutcome.OK else BACKOFF_S
            )

    def _record(self, key: str, result: CallResult, *, strong: bool, client: str) -> None:
        self._session.log.calls.append(
            Call(
                key=key,
                action=Action.READ,
                invoked_at=result.began_s,
                returned_at=result.ended_s,
                observed=observed(result.item),
                is_strong=strong,
                client=client,
                router_az=result.router_az,
                served_by=result.served_by,
            )
        )

    @staticmethod
    def _transfer(rng: random.Random, key: str) -> Mapping[str, Any]:
        source, destination = rng.sample(range(ACCOUNTS), 2)
        return {
            "Key": key_of(key),
            "UpdateExpression": f"SET a{source} = a{source} - :x, a{destination} = a{destination} + :x",
            "ConditionExpression": f"a{source} >= :x",
            "ExpressionAttributeValues": {":x": {"N": str(rng.randint(1, AMOUNT_MAX))}},
        }

    async def check(self) -> list[Verdict]:
        """Add a final read of every bank to the history, which chaos.verdicts checks."""
        for key in self._keys:
            item = await final_item(self._session, key)
            moment = self._session.now_s()
            self._session.log.calls.append(
                Call(key=key, action=Action.READ, invoked_at=moment, returned_at=moment, observed=observed(item))
            )
        return []


def observed(item: Mapping[str, Any] | None) -> str | None:
    """Encode a bank's balances for testbed.histories.totals. Return None if the item is missing."""
    if not item:
        return None
    return totals_text({name: int(value["N"]) for name, value in item.items() if name != "pk"})
