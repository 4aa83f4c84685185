"""Banks: each bank is one item whose attributes are accounts. Conditional updates move money between the accounts.

Invariant: every read of an item, strong or eventual, shows the same total and no negative balance. Acknowledged
transfers are visible to later strong reads.
"""

import random
from typing import Any

from simulation.cluster.client import RequestOutcome
from simulation.workloads.base import Workload, concurrently

BANKS = tuple(f"b{number}" for number in range(3))
ACCOUNTS = tuple(f"a{number}" for number in range(4))
OPENING_BALANCE = 20
TRANSFER_MAX = 15
BURSTS = (1, 1, 2, 4)


class Bank(Workload):
    name = "bank"
    table = "banks"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # By bank: the counts of acknowledged transfers and of those with an unknown outcome, and the final count.
        self._done = dict.fromkeys(BANKS, 0)
        self._unknown = dict.fromkeys(BANKS, 0)
        self._final: dict[str, int] = {}

    async def setup(self) -> None:
        await self.make_table(self.table, ("k",))
        accounts = {account: {"N": str(OPENING_BALANCE)} for account in ACCOUNTS}
        for bank in BANKS:
            item = {"k": {"S": bank}, **accounts, "transfers": {"N": "0"}}
            # The condition keeps a delayed earlier attempt from resetting the balances after money has moved.
            request = {"TableName": self.table, "Item": item, "ConditionExpression": "attribute_not_exists(k)"}
            await self.send_until("PutItem", request, lambda one: one.is_ok or one.outcome is RequestOutcome.FAILED)

    async def step(self, worker: int, rng: random.Random) -> None:
        await concurrently(self._request(worker, rng) for _ in range(rng.choice(BURSTS)))

    async def _request(self, worker: int, rng: random.Random) -> None:
        bank, chance = rng.choice(BANKS), rng.random()
        if chance < 0.45:
            await self._read(worker, bank, is_strong=chance < 0.2)
        else:
            payer, payee = rng.sample(ACCOUNTS, 2)
            await self._transfer(worker, bank, payer, payee, rng.randint(1, TRANSFER_MAX))

    async def _transfer(self, worker: int, bank: str, payer: str, payee: str, amount: int) -> None:
        request = {
            "TableName": self.table,
            "Key": {"k": {"S": bank}},
            "UpdateExpression": f"SET {payer} = {payer} - :n, {payee} = {payee} + :n ADD transfers :one",
            "ConditionExpression": f"{payer} >= :n",
            "ExpressionAttributeValues": {":n": {"N": str(amount)}, ":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW",
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        response = await self.send(worker, "UpdateItem", request)
        match response.outcome:
            case RequestOutcome.OK:
                self._done[bank] += 1
                self._check_balances(bank, response.body["Attributes"])
            case RequestOutcome.FAILED:
                item = response.body["Item"]
                self._check_balances(bank, item)
                if int(item[payer]["N"]) >= amount:
                    raise self.violation(f"a transfer of {amount} from {payer} failed despite sufficient funds: {item}")
            case RequestOutcome.UNKNOWN:
                self._unknown[bank] += 1
            case RequestOutcome.ERROR:
                raise self.violation(f"{request} returned {response.code}")

    async def _read(self, worker: int, bank: str, *, is_strong: bool) -> int | None:
        """Read and check a bank. Return its transfer count, or None if the read failed or found no item."""
        done_before = self._done[bank]
        request = {"TableName": self.table, "Key": {"k": {"S": bank}}, "ConsistentRead": is_strong}
        response = await self.send(worker, "GetItem", request)
        if not response.is_ok:
            return None
        item = response.body.get("Item")
        if item is None:
            if is_strong:
                raise self.violation(f"bank {bank} is gone")
            return None  # a stale replica that has not yet applied the bank's creation
        self._check_balances(bank, item)
        transfers = int(item["transfers"]["N"])
        if is_strong and transfers < done_before:
            raise self.violation(
                f"a strong read of {bank} is not linearizable: {transfers} transfers, {done_before} were acknowledged"
            )
        return transfers

    def _check_balances(self, bank: str, item: dict[str, Any]) -> None:
        balances = [int(item[account]["N"]) for account in ACCOUNTS]
        if sum(balances) != OPENING_BALANCE * len(ACCOUNTS) or min(balances) < 0:
            raise self.violation(f"{bank} has a wrong total or a negative balance: {item}")

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        for number, bank in enumerate(BANKS):
            transfers = None
            while transfers is None:
                transfers = await self._read(number, bank, is_strong=True)
            self._final[bank] = transfers

    def check(self) -> None:
        """Check that acknowledged transfers happened once, and those with an unknown outcome at most once."""
        for bank, transfers in self._final.items():
            least, most = self._done[bank], self._done[bank] + self._unknown[bank]
            if not least <= transfers <= most:
                raise self.violation(f"{bank} is not linearizable: {transfers} transfers, not {least} to {most}")
