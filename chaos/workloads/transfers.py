"""Banks whose accounts lie in all partitions: money moves between two of them in one transaction.

TransactGetItems of a whole bank must always show its total: every one is judged by testbed.histories.totals. A transfer
has a token. When nobody knows what became of it, it is sent again under this token through the next router, until that
says that it has happened: each account counts its transfers, so that one which happened twice, or never, is found.
"""

from __future__ import annotations

import asyncio
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from chaos.clients.log import CallOutcome
from chaos.clients.session import TABLE, CallResult, Session
from chaos.result import Verdict
from chaos.workloads.base import (
    BACKOFF_S,
    FINAL_READ_ATTEMPTS,
    FINAL_READ_PAUSE_S,
    RandomClients,
    WorkloadError,
    key_of,
    put_with_retries,
    verdict,
)
from runtime.plurals import counted
from testbed.histories.records import Action, Call, totals_text

OPENING_BALANCE = 100
AMOUNT_MAX = 20
READ_SHARE = 0.3
# A router or a node that is away comes back, or another takes over, long before.
RETRY_TIMEOUT_S = 12.0


@dataclass(slots=True)
class Ledger:
    """What clients know of one account."""

    transfers: int = 0
    balance: int = OPENING_BALANCE
    # Transfers of which nobody could say whether they had happened.
    unknown: int = 0
    in_flight: int = 0


@dataclass(slots=True)
class Transfer:
    """One, from its first request to the last."""

    source: str
    destination: str
    amount: int
    token: str
    is_in_doubt: bool = False
    request: Mapping[str, Any] = field(init=False)

    def __post_init__(self) -> None:
        self.request = {
            "ClientRequestToken": self.token,
            "TransactItems": [
                _update(self.source, "-", self.amount, "balance >= :x"),
                _update(self.destination, "+", self.amount, "attribute_exists(balance)"),
            ],
        }


class Transfers(RandomClients):
    """Clients that move money and look at whole banks."""

    def __init__(self, session: Session, *, seed: int, banks: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "transfers", clients, think_ms)
        accounts: dict[int, list[str]] = {}
        for key in session.choose_keys("account", banks):
            accounts.setdefault(session.partition(key), []).append(key)
        # One account of each bank in each partition.
        self.banks = list(zip(*accounts.values(), strict=True))
        self._ledgers = {key: Ledger() for bank in self.banks for key in bank}
        self._seed = seed
        self._counts: Counter[str] = Counter()

    async def setup(self) -> None:
        """Open the accounts."""
        for number, bank in enumerate(self.banks):
            self._session.log.totals[f"bank {number}"] = len(bank) * OPENING_BALANCE
            for key in bank:
                await put_with_retries(
                    self._session, key, {"balance": {"N": str(OPENING_BALANCE)}, "transfers": {"N": "0"}}
                )

    def acknowledged(self) -> dict[str, int]:
        """How many transfers each account has had by now at least."""
        return {key: known.transfers for key, known in self._ledgers.items()}

    def possible(self) -> dict[str, int]:
        """And how many at most."""
        return {key: known.transfers + known.unknown + known.in_flight for key, known in self._ledgers.items()}

    async def _run(self, number: int, rng: random.Random) -> None:
        session, count = self._session, 0
        while not session.stopping.is_set():
            bank = rng.randrange(len(self.banks))
            if rng.random() < READ_SHARE:
                result = await self._read_bank(bank, number)
            else:
                count += 1
                source, destination = rng.sample(self.banks[bank], 2)
                token = f"{self._seed}-{number}-{count}"
                for key in (source, destination):
                    self._ledgers[key].in_flight += 1
                result = await self._perform(Transfer(source, destination, rng.randint(1, AMOUNT_MAX), token), number)
                for key in (source, destination):
                    self._ledgers[key].in_flight -= 1
            await session.pause(rng.uniform(0.5, 1.5) * self._think_s if result.ok else BACKOFF_S)

    async def _perform(self, transfer: Transfer, client: int) -> CallResult:
        """Until it is known what became of it, or RETRY_TIMEOUT_S have passed."""
        session, began_s, attempt = self._session, self._session.now_s(), 0
        while True:
            # Each attempt goes through another router.
            result = await session.call(
                "TransactWriteItems", transfer.source, transfer.request, kind="transfer", client=client + attempt
            )
            attempt += 1
            if result.ok:
                self._settle(transfer)
                return result
            transfer.is_in_doubt = transfer.is_in_doubt or result.outcome is CallOutcome.UNKNOWN
            # A refusal says nothing of an attempt before it that may be under way still.
            if not transfer.is_in_doubt:
                return result
            if session.now_s() - began_s > RETRY_TIMEOUT_S:
                self._counts["unknown"] += 1
                for key in (transfer.source, transfer.destination):
                    self._ledgers[key].unknown += 1
                return result
            await session.pause(BACKOFF_S)

    def _settle(self, transfer: Transfer) -> None:
        self._counts["done"] += 1
        self._counts["repeated"] += transfer.is_in_doubt
        for key, amount in ((transfer.source, -transfer.amount), (transfer.destination, transfer.amount)):
            self._ledgers[key].transfers += 1
            self._ledgers[key].balance += amount

    async def _read_bank(self, bank: int, client: int) -> CallResult:
        """All accounts of a bank as of one moment."""
        keys = self.banks[bank]
        request = {"TransactItems": [{"Get": {"TableName": TABLE, "Key": key_of(key)}} for key in keys]}
        result = await self._session.call("TransactGetItems", keys[0], request, kind="total", client=client)
        if result.ok:
            call = Call(
                key=f"bank {bank}",
                action=Action.READ,
                invoked_at=result.began_s,
                returned_at=result.ended_s,
                observed=totals_text({key: balance for key, (balance, _) in _accounts(keys, result).items()}),
                client=f"transfer-{client}",
                router_az=result.router_az,
            )
            self._session.log.calls.append(call)
        return result

    async def check(self) -> list[Verdict]:
        """The last state of every bank joins the history; every account is compared with what clients were told."""
        problems = []
        for number in range(len(self.banks)):
            for key, (balance, transfers) in (await self._final(number)).items():
                problems += account_problems(key, self._ledgers[key], balance, transfers)
        counts = self._counts
        detail = f"{counted(counts['done'], 'transfer')} in {counted(len(self.banks), 'bank')}; {counts['repeated']}"
        detail += f" retried with the same token after an unknown outcome, {counts['unknown']} stayed unknown"
        return [verdict("transfers happen once", problems, detail)]

    async def _final(self, bank: int) -> dict[str, tuple[int, int]]:
        for attempt in range(FINAL_READ_ATTEMPTS):
            result = await self._read_bank(bank, attempt)
            if result.ok:
                return _accounts(self.banks[bank], result)
            # Stopping: `Session.pause` would return at once.
            await asyncio.sleep(FINAL_READ_PAUSE_S)
        raise WorkloadError(f"cannot read bank {bank} after all faults were healed")


def account_problems(key: str, known: Ledger, balance: int, transfers: int) -> list[str]:
    """What is wrong with one account at the end. Pure."""
    if transfers < known.transfers:
        return [f"{key} has {transfers} transfers, but {known.transfers} were acknowledged"]
    if transfers > known.transfers + known.unknown:
        return [f"{key} has {transfers} transfers, but {known.transfers} were acknowledged and {known.unknown} unknown"]
    if not known.unknown and balance != known.balance:
        return [f"{key} has a balance of {balance} instead of {known.balance}"]
    return []


def _update(key: str, sign: str, amount: int, condition: str) -> dict[str, Any]:
    return {
        "Update": {
            "TableName": TABLE,
            "Key": key_of(key),
            "UpdateExpression": f"SET balance = balance {sign} :x ADD transfers :one",
            "ConditionExpression": condition,
            "ExpressionAttributeValues": {":x": {"N": str(amount)}, ":one": {"N": "1"}},
        }
    }


def _accounts(keys: Sequence[str], result: CallResult) -> dict[str, tuple[int, int]]:
    """Balance and number of transfers by account; one that is gone has neither."""
    found = {}
    for key, response in zip(keys, result.document["Responses"], strict=True):
        item = response.get("Item", {})
        found[key] = int(item.get("balance", {"N": "0"})["N"]), int(item.get("transfers", {"N": "0"})["N"])
    return found
