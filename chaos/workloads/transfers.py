"""Banks with an account in every partition. Each transfer between two accounts is one transaction.

TransactGetItems on a whole bank must always show the same total (testbed.histories.totals). A transfer with an unknown
outcome is retried on the next router with the same token. Each account counts its transfers, which reveals any that
were lost or applied twice.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from chaos.clients.log import CallOutcome
from chaos.clients.session import CallResult, Session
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
# How long to retry a transfer. A failed router or node is back or replaced well within this time.
RETRY_TIMEOUT_S = 12.0


@dataclass(slots=True)
class Ledger:
    """The state of one account according to the clients' responses."""

    transfers: int = 0
    balance: int = OPENING_BALANCE
    # Transfers whose outcome was still unknown after all retries.
    unknown: int = 0
    in_flight: int = 0


@dataclass(slots=True)
class Transfer:
    """One transfer, across all of its attempts."""

    table: str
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
                _update(self.table, self.source, "-", self.amount, "balance >= :x"),
                _update(self.table, self.destination, "+", self.amount, "attribute_exists(balance)"),
            ],
        }


class Transfers(RandomClients):
    def __init__(self, session: Session, *, seed: int, banks: int, clients: int, think_ms: float) -> None:
        super().__init__(session, seed, "transfers", clients, think_ms)
        accounts: dict[int, list[str]] = {}
        for key in session.choose_keys("account", banks):
            accounts.setdefault(session.partition(key), []).append(key)
        # Each bank has one account in every partition.
        self.banks = list(zip(*accounts.values(), strict=True))
        self._ledgers = {key: Ledger() for bank in self.banks for key in bank}
        self._seed = seed
        self._counts: Counter[str] = Counter()

    async def setup(self) -> None:
        for number, bank in enumerate(self.banks):
            self._session.log.totals[f"bank {number}"] = len(bank) * OPENING_BALANCE
            for key in bank:
                await put_with_retries(
                    self._session, key, {"balance": {"N": str(OPENING_BALANCE)}, "transfers": {"N": "0"}}
                )

    def acknowledged(self) -> dict[str, int]:
        """Return a lower bound on the number of transfers that each account has had so far."""
        return {key: known.transfers for key, known in self._ledgers.items()}

    def possible(self) -> dict[str, int]:
        """Return an upper bound on the number of transfers that each account has had so far."""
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
                result = await self._perform(
                    Transfer(self._session.table, source, destination, rng.randint(1, AMOUNT_MAX), token), number
                )
                for key in (source, destination):
                    self._ledgers[key].in_flight -= 1
            await session.pause(rng.uniform(0.5, 1.5) * self._think_s if result.ok else BACKOFF_S)

    async def _perform(self, transfer: Transfer, client: int) -> CallResult:
        """Send a transfer, and retry until its outcome is known or RETRY_TIMEOUT_S has passed."""
        session, began_s, attempt = self._session, self._session.now_s(), 0
        while True:
            result = await session.call(
                "TransactWriteItems", transfer.source, transfer.request, kind="transfer", client=client + attempt
            )
            attempt += 1
            if result.ok:
                self._settle(transfer)
                return result
            transfer.is_in_doubt = transfer.is_in_doubt or result.outcome is CallOutcome.UNKNOWN
            # A refusal is final only if no earlier attempt can still be in flight.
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
        """Read all accounts of a bank in one transaction, and add the result to the history."""
        keys = self.banks[bank]
        request = {"TransactItems": [{"Get": {"TableName": self._session.table, "Key": key_of(key)}} for key in keys]}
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
        """Add a final read of every bank to the history, and compare each account with its ledger."""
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
            # `Session.pause` would return immediately, because the session has stopped.
            await asyncio.sleep(FINAL_READ_PAUSE_S)
        raise WorkloadError(f"cannot read bank {bank} after all faults were healed")


def account_problems(key: str, known: Ledger, balance: int, transfers: int) -> list[str]:
    """Compare an account's final balance and transfer count with its ledger, and describe any mismatch."""
    if transfers < known.transfers:
        return [f"{key} has {transfers} transfers, but {known.transfers} were acknowledged"]
    if transfers > known.transfers + known.unknown:
        return [f"{key} has {transfers} transfers, but {known.transfers} were acknowledged and {known.unknown} unknown"]
    if not known.unknown and balance != known.balance:
        return [f"{key} has a balance of {balance} instead of {known.balance}"]
    return []


def _update(table: str, key: str, sign: str, amount: int, condition: str) -> dict[str, Any]:
    return {
        "Update": {
            "TableName": table,
            "Key": key_of(key),
            "UpdateExpression": f"SET balance = balance {sign} :x ADD transfers :one",
            "ConditionExpression": condition,
            "ExpressionAttributeValues": {":x": {"N": str(amount)}, ":one": {"N": "1"}},
        }
    }


def _accounts(keys: Sequence[str], result: CallResult) -> dict[str, tuple[int, int]]:
    """Return each account's balance and transfer count. Both are 0 for a missing account."""
    found = {}
    for key, response in zip(keys, result.document["Responses"], strict=True):
        item = response.get("Item", {})
        found[key] = int(item.get("balance", {"N": "0"})["N"]), int(item.get("transfers", {"N": "0"})["N"])
    return found
