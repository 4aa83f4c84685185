"""Transfers: transactions move money between items in several partitions and tables, while single writes use them too.

Invariant: every TransactGetItems, including the final one, shows the same total and no negative balance. An
acknowledged transfer happened once, one with an unknown outcome at most once, and a refused one never.
"""

import random
from typing import Any

from simulation.base.knobs import ROUTERS
from simulation.cluster.client import ClientResponse, RequestOutcome
from simulation.workloads.base import Workload, concurrently

TABLES = ("current", "savings")
# The keys in each table, chosen so that their hashes fall into all partitions.
OWNERS = ("s0", "s1", "s2")
ACCOUNTS = tuple((table, owner) for table in TABLES for owner in OWNERS)
OPENING_BALANCE = 20
TRANSFER_MAX = 15
TOTAL = OPENING_BALANCE * len(ACCOUNTS)
BURSTS = (1, 1, 2, 4)
# The maximum number of attempts for a transaction that has a token and an unknown outcome.
TRIES = 3

Account = tuple[str, str]


def balance_of(item: dict[str, Any]) -> int:
    return int(item["cash"]["N"]) + int(item["held"]["N"])


class Transfers(Workload):
    name = "transfers"
    harmless_reasons: tuple[str, ...] = ("None", "TransactionConflict")

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # By payer: the number of acknowledged transfers, and of transfers with an unknown outcome.
        self._done = dict.fromkeys(ACCOUNTS, 0)
        self._unknown = dict.fromkeys(ACCOUNTS, 0)
        self._number = 0

    def address_of(self, account: Account) -> dict[str, Any]:
        table, owner = account
        return {"TableName": table, "Key": {"k": {"S": owner}}}

    async def make_tables(self) -> None:
        for table in TABLES:
            await self.make_table(table, ("k",))

    async def setup(self) -> None:
        await self.make_tables()
        money = {"cash": {"N": str(OPENING_BALANCE)}, "held": {"N": "0"}, "paid": {"N": "0"}}
        for address in map(self.address_of, ACCOUNTS):
            table, item = address["TableName"], {**address["Key"], **money}
            # The condition keeps a delayed earlier attempt from resetting the balance after money has moved.
            request = {"TableName": table, "Item": item, "ConditionExpression": "attribute_not_exists(k)"}
            await self.send_until("PutItem", request, lambda one: one.is_ok or one.outcome is RequestOutcome.FAILED)

    async def step(self, worker: int, rng: random.Random) -> None:
        await concurrently(self._request(worker, rng) for _ in range(rng.choice(BURSTS)))

    async def _request(self, worker: int, rng: random.Random) -> None:
        chance = rng.random()
        if chance < 0.25:
            await self._read_all(worker, rng.sample(ACCOUNTS, len(ACCOUNTS)))
        elif chance < 0.35:
            await self._read_one(worker, rng.choice(ACCOUNTS), is_strong=rng.random() < 0.7)
        elif chance < 0.5:
            await self._hold(worker, rng.choice(ACCOUNTS), rng.randint(1, TRANSFER_MAX))
        else:
            await self._transfer(worker, rng)

    # ------------------------------------------------------------------ writes
    async def _hold(self, worker: int, account: Account, amount: int) -> None:
        """Move money between two attributes of one item with a single write, which leaves the total unchanged."""
        source, target = ("cash", "held") if amount % 2 else ("held", "cash")
        request = {
            **self.address_of(account),
            "UpdateExpression": f"SET {source} = {source} - :n, {target} = {target} + :n",
            "ConditionExpression": f"{source} >= :n",
            "ExpressionAttributeValues": {":n": {"N": str(amount)}},
            "ReturnValues": "ALL_NEW",
        }
        response = await self.send(worker, "UpdateItem", request)
        if response.is_ok:
            self._check_no_debt(response.body["Attributes"])
        elif response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{request} returned {response.code}")

    async def _transfer(self, worker: int, rng: random.Random) -> None:
        """Transfer money to one or two accounts, sometimes on the condition that another account exists."""
        payer, *others = rng.sample(ACCOUNTS, 4)
        amounts = [rng.randint(1, TRANSFER_MAX) for _ in range(rng.choice((1, 1, 2)))]
        actions: list[dict[str, Any]] = [
            {
                "Update": {
                    **self.address_of(payer),
                    "UpdateExpression": "SET cash = cash - :n ADD paid :one",
                    "ConditionExpression": "cash >= :n",
                    "ExpressionAttributeValues": {":n": {"N": str(sum(amounts))}, ":one": {"N": "1"}},
                    "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
                }
            }
        ]
        for payee, amount in zip(others, amounts, strict=False):
            values = {":n": {"N": str(amount)}}
            update = {"UpdateExpression": "SET cash = cash + :n", "ExpressionAttributeValues": values}
            actions.append({"Update": {**self.address_of(payee), **update}})
        if rng.random() < 0.2:
            actions.append(
                {"ConditionCheck": {**self.address_of(others[-1]), "ConditionExpression": "attribute_exists(k)"}}
            )
        rng.shuffle(actions)
        request: dict[str, Any] = {"TransactItems": actions}
        if self.tokens_stay_valid and rng.random() < 0.6:
            self._number += 1
            request["ClientRequestToken"] = f"transfer-{self._number}"
        response = await self._send_with_retries(worker, request)
        if response.is_ok:
            self._done[payer] += 1
        elif response.outcome is RequestOutcome.UNKNOWN:
            self._unknown[payer] += 1
        else:
            self._check_refusal(response, request, sum(amounts))

    async def _send_with_retries(self, worker: int, request: dict[str, Any]) -> ClientResponse:
        """Send a transaction. If it has a token and its outcome is unknown, retry, usually through the other router."""
        response = await self.send(worker, "TransactWriteItems", request)
        is_unknown = response.outcome is RequestOutcome.UNKNOWN
        for number in range(1, TRIES if "ClientRequestToken" in request else 1):
            if not is_unknown or response.is_ok:
                break
            response = await self.send(worker + number, "TransactWriteItems", request)
        # Even if a retry was refused, the first attempt may still take effect.
        return response if response.is_ok or not is_unknown else response._replace(outcome=RequestOutcome.UNKNOWN)

    def _check_refusal(self, response: ClientResponse, request: dict[str, Any], amount: int) -> None:
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.outcome is not RequestOutcome.FAILED:
            raise self.violation(f"{request} returned {response.code}")
        for reason in response.body["CancellationReasons"]:
            if reason["Code"] == "ConditionalCheckFailed":
                item = reason.get("Item")
                if item is None or int(item["cash"]["N"]) >= amount:
                    raise self.violation(f"a transfer of {amount} failed despite sufficient funds: {response.body}")
            elif reason["Code"] not in self.harmless_reasons:
                raise self.violation(f"{request} was cancelled: {response.body}")

    # ------------------------------------------------------------------ reads
    async def _read_all(self, worker: int, accounts: list[Account]) -> bool:
        """Read all accounts atomically and check them. Return whether the read succeeded."""
        paid = dict(self._done)
        request = {"TransactItems": [{"Get": self.address_of(account)} for account in accounts]}
        response = await self.send(worker, "TransactGetItems", request)
        if response.outcome is RequestOutcome.ERROR:
            raise self.violation(f"{request} returned {response.code}")
        if not response.is_ok:
            return False
        items = [one.get("Item") for one in response.body["Responses"]]
        if None in items:
            raise self.violation(f"an account is gone: {items}")
        total = sum(map(balance_of, items))
        if total != TOTAL:
            raise self.violation(f"the total is {total} and not {TOTAL}: {dict(zip(accounts, items, strict=True))}")
        for account, item in zip(accounts, items, strict=True):
            self._check_no_debt(item)
            self._check_paid(account, item, paid[account])
        return True

    async def _read_one(self, worker: int, account: Account, *, is_strong: bool) -> None:
        paid = self._done[account]
        response = await self.send(worker, "GetItem", {**self.address_of(account), "ConsistentRead": is_strong})
        item = response.body.get("Item") if response.is_ok else None
        if item is not None:
            self._check_no_debt(item)
            self._check_paid(account, item, paid if is_strong else 0)
        elif response.is_ok and is_strong:
            raise self.violation(f"account {account} is gone")

    def _check_no_debt(self, item: dict[str, Any]) -> None:
        if min(int(item["cash"]["N"]), int(item["held"]["N"])) < 0:
            raise self.violation(f"an account is overdrawn: {item}")

    def _check_paid(self, account: Account, item: dict[str, Any], least: int) -> None:
        if int(item["paid"]["N"]) < least:
            raise self.violation(f"{account} is not linearizable: {least} transfers were acknowledged before: {item}")

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        """Check through every router that no account is still locked, and then check the final balances and counts."""
        for router_id in ROUTERS:
            closing = {"UpdateExpression": "SET closer = :by", "ExpressionAttributeValues": {":by": {"S": router_id}}}
            request = {"TransactItems": [{"Update": {**self.address_of(account), **closing}} for account in ACCOUNTS]}
            await self.send_until_ok(router_id, "TransactWriteItems", request)
        while not await self._read_all(0, list(ACCOUNTS)):
            pass
        for account in ACCOUNTS:
            response = await self.send_until(
                "GetItem", {**self.address_of(account), "ConsistentRead": True}, lambda one: one.is_ok
            )
            paid, least = int(response.body["Item"]["paid"]["N"]), self._done[account]
            most = least + self._unknown[account]
            if not least <= paid <= most:
                raise self.violation(f"{account} has paid {paid} times, not {least} to {most}")

    def check(self) -> None:
        """Do nothing: every read was checked when it returned."""
