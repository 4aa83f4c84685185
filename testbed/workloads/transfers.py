"""Transfers: transactions move money between the items of one bank, while single writes use those items too.

Invariant: every TransactGetItems, including the final one, shows the same total and no negative balance. An
acknowledged transfer happened once, one with an unknown outcome at most once, and a refused one never.
"""

import random
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field

from runtime.json_type import Json
from testbed.histories.records import Action, Call, totals_text
from testbed.workloads.port import Client, ClientResponse, RequestOutcome, create_item

TRANSFER_MAX = 15
# A transfer has a payer, up to two payees and a condition on a fourth account.
ACCOUNTS_MIN = 4
# The number of attempts for a transaction that has a token and an unknown outcome.
TRIES = 3
HARMLESS_REASONS = ("None", "TransactionConflict")


def balance_of(item: Json) -> int:
    return int(item["cash"]["N"]) + int(item["held"]["N"])


@dataclass(slots=True)
class Transfers:
    client: Client
    # The bank's key in the history.
    name: str
    # The table and key of each account, by name.
    accounts: Mapping[str, Json]
    _: KW_ONLY
    opening_balance: int
    new_token: Callable[[], str]
    # The fraction of the transfers that have a token.
    token_share: float
    # A transfer with a token and an unknown outcome is retried for this long, even after TRIES attempts.
    retry_s: float = 0.0
    # The cancellation reasons, other than a failed condition, that are not violations.
    harmless_reasons: Sequence[str] = HARMLESS_REASONS
    # By payer: the number of acknowledged transfers, and of all that were sent and not refused.
    acknowledged: Counter[str] = field(default_factory=Counter, init=False)
    possible: Counter[str] = field(default_factory=Counter, init=False)
    # The number of transfers that succeeded after an attempt with an unknown outcome.
    repeated: int = field(default=0, init=False)
    # By account: the sum of its acknowledged transfers, and whether any other transfer may have changed it.
    _gains: Counter[str] = field(default_factory=Counter, init=False)
    _in_doubt: set[str] = field(default_factory=set, init=False)

    @property
    def total(self) -> int:
        return self.opening_balance * len(self.accounts)

    async def setup(self) -> None:
        money = {"cash": {"N": str(self.opening_balance)}, "held": {"N": "0"}, "paid": {"N": "0"}}
        for address in self.accounts.values():
            await create_item(self.client, address, money)

    async def request(self, worker: int, rng: random.Random) -> None:
        accounts, chance = list(self.accounts), rng.random()
        if chance < 0.25:
            await self._read_all(worker, rng.sample(accounts, len(accounts)))
        elif chance < 0.35:
            await self._read_one(worker, rng.choice(accounts), is_strong=rng.random() < 0.7)
        elif chance < 0.5:
            await self._hold(worker, rng.choice(accounts), rng.randint(1, TRANSFER_MAX))
        else:
            await self._transfer(worker, rng)

    async def finish(self) -> None:
        """Check through every router that no account is still locked, and then check the final balances and counts."""
        client = self.client
        for router_id in client.routers:
            closing = {"UpdateExpression": "SET closer = :by", "ExpressionAttributeValues": {":by": {"S": router_id}}}
            request = {"TransactItems": [{"Update": address | closing} for address in self.accounts.values()]}
            await client.send_until_ok(router_id, "TransactWriteItems", request)
        while not await self._read_all(0, list(self.accounts)):
            pass
        for account, address in self.accounts.items():
            response = await client.send_until("GetItem", address | {"ConsistentRead": True}, lambda one: one.is_ok)
            item, least, most = response.body["Item"], self.acknowledged[account], self.possible[account]
            if not least <= (paid := int(item["paid"]["N"])) <= most:
                raise client.violation(f"{account} has paid {paid} times, not {least} to {most}")
            due = self.opening_balance + self._gains[account]
            if account not in self._in_doubt and balance_of(item) != due:
                raise client.violation(f"{account} has a balance of {balance_of(item)} instead of {due}")

    # ------------------------------------------------------------------ writes
    async def _hold(self, worker: int, account: str, amount: int) -> None:
        """Move money between two attributes of one item with a single write, which leaves its balance unchanged."""
        source, target = ("cash", "held") if amount % 2 else ("held", "cash")
        request = {
            **self.accounts[account],
            "UpdateExpression": f"SET {source} = {source} - :n, {target} = {target} + :n",
            "ConditionExpression": f"{source} >= :n",
            "ExpressionAttributeValues": {":n": {"N": str(amount)}},
            "ReturnValues": "ALL_NEW",
        }
        response = await self.client.send(worker, "UpdateItem", request)
        if response.is_ok:
            self._check_no_debt(response.body["Attributes"])
        elif response.outcome is RequestOutcome.ERROR:
            raise self.client.violation(f"{request} returned {response.code}")

    async def _transfer(self, worker: int, rng: random.Random) -> None:
        """Transfer money to one or two accounts, sometimes on the condition that another account exists."""
        payer, *others = rng.sample(list(self.accounts), ACCOUNTS_MIN)
        gains = {payee: rng.randint(1, TRANSFER_MAX) for payee in others[: rng.choice((1, 1, 2))]}
        amount = sum(gains.values())
        debit = {
            "UpdateExpression": "SET cash = cash - :n ADD paid :one",
            "ConditionExpression": "cash >= :n",
            "ExpressionAttributeValues": {":n": {"N": str(amount)}, ":one": {"N": "1"}},
            "ReturnValuesOnConditionCheckFailure": "ALL_OLD",
        }
        actions = [{"Update": self.accounts[payer] | debit}]
        for payee, gain in gains.items():
            credit = {"UpdateExpression": "SET cash = cash + :n", "ExpressionAttributeValues": {":n": {"N": str(gain)}}}
            actions.append({"Update": self.accounts[payee] | credit})
        if rng.random() < 0.2:
            *_, key_name = (address := self.accounts[others[-1]])["Key"]
            actions.append({"ConditionCheck": address | {"ConditionExpression": f"attribute_exists({key_name})"}})
        rng.shuffle(actions)
        request: Json = {"TransactItems": actions}
        if self.token_share and rng.random() < self.token_share:
            request["ClientRequestToken"] = self.new_token()
        self.possible[payer] += 1
        response = await self._send_with_retries(worker, request)
        if response.is_ok:
            self.acknowledged[payer] += 1
            self._gains.update({payer: -amount, **gains})
        elif response.outcome is RequestOutcome.UNKNOWN:
            self._in_doubt.update((payer, *gains))
        else:
            self.possible[payer] -= 1
            self._check_refusal(response, request, amount)

    async def _send_with_retries(self, worker: int, request: Json) -> ClientResponse:
        """Send a transaction. If it has a token and its outcome is unknown, retry through the following routers."""
        tries, end_s = 1, self.client.now() + self.retry_s
        first = await self.client.send(worker, "TransactWriteItems", request)
        is_retried = first.outcome is RequestOutcome.UNKNOWN and "ClientRequestToken" in request
        while is_retried and (tries < TRIES or self.client.now() < end_s):
            if (response := await self.client.send(worker + tries, "TransactWriteItems", request)).is_ok:
                self.repeated += 1
                return response
            tries += 1
        # Even if a retry was refused, the first attempt may still take effect.
        return first

    def _check_refusal(self, response: ClientResponse, request: Json, amount: int) -> None:
        if response.outcome is RequestOutcome.REFUSED:
            return
        if response.outcome is not RequestOutcome.FAILED:
            raise self.client.violation(f"{request} returned {response.code}")
        for reason in response.body["CancellationReasons"]:
            if reason["Code"] == "ConditionalCheckFailed":
                item = reason.get("Item")
                if item is None or int(item["cash"]["N"]) >= amount:
                    raise self.client.violation(f"could not pay {amount} despite sufficient funds: {response.body}")
            elif reason["Code"] not in self.harmless_reasons:
                raise self.client.violation(f"{request} was cancelled: {response.body}")

    # ------------------------------------------------------------------ reads
    async def _read_all(self, worker: int, accounts: list[str]) -> bool:
        """Read all accounts atomically and check them. Return whether the read succeeded."""
        client, paid = self.client, self.acknowledged.copy()
        call = Call(key=self.name, action=Action.READ, invoked_at=client.now())
        request = {"TransactItems": [{"Get": self.accounts[account]} for account in accounts]}
        response = await client.send(worker, "TransactGetItems", request)
        if response.outcome is RequestOutcome.ERROR:
            raise client.violation(f"{request} returned {response.code}")
        if not response.is_ok:
            return False
        items = {account: one.get("Item") for account, one in zip(accounts, response.body["Responses"], strict=True)}
        balances = {account: balance_of(item) for account, item in items.items() if item}
        call.returned_at, call.observed = client.now(), totals_text(balances)
        client.record(worker, call, response)
        if len(balances) < len(accounts):
            raise client.violation(f"an account is gone: {items}")
        if (total := sum(balances.values())) != self.total:
            raise client.violation(f"the total is {total} and not {self.total}: {items}")
        for account, item in items.items():
            self._check_no_debt(item)
            self.check_paid(account, item, paid[account])
        return True

    async def _read_one(self, worker: int, account: str, *, is_strong: bool) -> None:
        paid = self.acknowledged[account]
        response = await self.client.send(worker, "GetItem", self.accounts[account] | {"ConsistentRead": is_strong})
        item = response.body.get("Item") if response.is_ok else None
        if item is not None:
            self._check_no_debt(item)
            self.check_paid(account, item, paid if is_strong else 0)
        elif response.is_ok and is_strong:
            raise self.client.violation(f"account {account} is gone")

    def _check_no_debt(self, item: Json) -> None:
        if min(int(item["cash"]["N"]), int(item["held"]["N"])) < 0:
            raise self.client.violation(f"an account is overdrawn: {item}")

    def check_paid(self, account: str, item: Json, least: int) -> None:
        if int(item["paid"]["N"]) < least:
            raise self.client.violation(f"{account} is not linearizable: {least} transfers were acknowledged: {item}")
