"""Banks: each bank is one item whose attributes are accounts. Conditional updates move money between the accounts.

Invariant: every read of an item, strong or eventual, shows the same total and no negative balance. Acknowledged
transfers are visible to later strong reads. They happened once, and those with an unknown outcome at most once.
"""

import random
from collections.abc import Sequence

from runtime.json_type import Json
from testbed.histories.records import Action, Call, totals_text
from testbed.workloads.port import Client, RequestOutcome, Table, create_item

ACCOUNTS = tuple(f"a{number}" for number in range(4))
OPENING_BALANCE = 20
TOTAL = OPENING_BALANCE * len(ACCOUNTS)
TRANSFER_MAX = 15


def balances_in(item: Json | None) -> dict[str, int]:
    return {account: int(item[account]["N"]) for account in ACCOUNTS if item and account in item}


class Bank:
    def __init__(self, client: Client, table: Table, banks: Sequence[str]) -> None:
        self._client = client
        self._table = table
        self._banks = banks
        # By bank: the counts of acknowledged transfers and of those with an unknown outcome.
        self.done = dict.fromkeys(banks, 0)
        self._unknown = dict.fromkeys(banks, 0)

    async def setup(self) -> None:
        accounts = {account: {"N": str(OPENING_BALANCE)} for account in ACCOUNTS}
        for bank in self._banks:
            await create_item(self._client, self._table.address(bank), {**accounts, "transfers": {"N": "0"}})

    async def request(self, worker: int, rng: random.Random) -> None:
        bank, chance = rng.choice(self._banks), rng.random()
        if chance < 0.45:
            await self._read(worker, bank, is_strong=chance < 0.2)
        else:
            payer, payee = rng.sample(ACCOUNTS, 2)
            await self._transfer(worker, bank, payer, payee, rng.randint(1, TRANSFER_MAX))

    async def finish(self) -> None:
        """Read every bank, and check its number of transfers."""
        for number, bank in enumerate(self._banks):
            transfers = None
            while transfers is None:
                transfers = await self._read(number, bank, is_strong=True)
            least, most = self.done[bank], self.done[bank] + self._unknown[bank]
            if not least <= transfers <= most:
                raise self._client.violation(
                    f"{bank} is not linearizable: {transfers} transfers, not {least} to {most}"
                )

    async def _transfer(self, worker: int, bank: str, payer: str, payee: str, amount: int) -> None:
        request = {
            **self._table.address(bank),
            "UpdateExpression": f"SET {payer} = {payer} - :n, {payee} = {payee} + :n ADD transfers :one",
            "ConditionExpression": f"{payer} >= :n",
            "ExpressionAttributeValues": {":n": {"N": str(amount)}, ":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW",
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        response = await self._client.send(worker, "UpdateItem", request)
        match response.outcome:
            case RequestOutcome.OK:
                self.done[bank] += 1
                self._check_balances(bank, response.body["Attributes"])
            case RequestOutcome.FAILED:
                self._check_balances(bank, item := response.body.get("Item"))
                if balances_in(item)[payer] >= amount:
                    raise self._client.violation(f"{payer} could not pay {amount} despite sufficient funds: {item}")
            case RequestOutcome.UNKNOWN:
                self._unknown[bank] += 1
            case RequestOutcome.ERROR:
                raise self._client.violation(f"{request} returned {response.code}")

    async def _read(self, worker: int, bank: str, *, is_strong: bool) -> int | None:
        """Read and check a bank. Return its transfer count, or None if the read failed or found no item."""
        done_before = self.done[bank]
        call = Call(key=bank, action=Action.READ, invoked_at=self._client.now(), is_strong=is_strong)
        request = {**self._table.address(bank), "ConsistentRead": is_strong}
        response = await self._client.send(worker, "GetItem", request)
        if not response.is_ok:
            return None
        item = response.body.get("Item")
        call.returned_at, call.observed = self._client.now(), totals_text(balances_in(item)) or None
        self._client.record(worker, call, response)
        if item is None:
            if is_strong:
                raise self._client.violation(f"bank {bank} is gone")
            return None  # a stale replica that has not yet applied the bank's creation
        self._check_balances(bank, item)
        transfers = int(item["transfers"]["N"])
        if is_strong and transfers < done_before:
            raise self._client.violation(
                f"a strong read of {bank} is not linearizable: {transfers} transfers, {done_before} were acknowledged"
            )
        return transfers

    def _check_balances(self, bank: str, item: Json | None) -> None:
        balances = balances_in(item).values()
        if len(balances) != len(ACCOUNTS) or sum(balances) != TOTAL or min(balances) < 0:
            raise self._client.violation(f"{bank} has a wrong total or a negative balance: {item}")
