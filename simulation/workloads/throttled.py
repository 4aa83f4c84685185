"""Registers in provisioned tables with throttling on: one table whose buckets refill, and one with a frozen budget.

Invariants: a throttled write has no effect, and a table never admits more units than its buckets have received. Units
are taken from the ConsumedCapacity of responses, so the check shares no code with the buckets.
"""

import random
from bisect import bisect_left
from collections import Counter
from itertools import accumulate
from typing import Any, NamedTuple

from dynamo.errors import DynamoError
from services.capacity.switch_api import set_throttling
from simulation.base.knobs import ROUTERS, Fault
from simulation.base.loop import run_on
from simulation.base.table import key_item
from simulation.cluster.sdk import NAMED_WRITES
from simulation.workloads.base import READS, WORKERS, concurrently
from simulation.workloads.indexes import BY_VALUE, Indexes
from simulation.workloads.registers import KEYS
from testbed.histories.records import Action, Call
from testbed.workloads.port import ClientResponse, RequestOutcome

# A provisioned bucket starts with this many seconds of its rate (capacity.initial_s).
INITIAL_S = 1.0
# The routers' wall clocks are up to two seconds apart (simulation.base.clock).
CLOCK_SLACK_S = 2.0
# Units that one router has consumed beyond its reservations and not yet reported to the other router.
SLACK_UNITS = 10.0
_THROTTLED_ACTION = "ProvisionedThroughputExceeded"
# This many rounds of requests must be enough to exhaust the initial units before the faults begin.
_FIRST_ROUNDS_MAX = 10
_TABLE = "the table"


class Admission(NamedTuple):
    """What one successful request consumed from one bucket."""

    sent_at: float
    returned_at: float
    units: float
    # False if the SDK may have retried the request, because routers do not throttle retries.
    was_checked: bool


def worst_excess(admissions: list[Admission], rate: float, since: float) -> tuple[float, float]:
    """Return the largest excess of consumed units over the units that `rate` supplies, and the time of that excess.

    A request may overdraw a bucket, and so may the requests in flight with it. Each request is therefore compared with
    the units of the requests that had finished before it was sent. `admissions` must be sorted by end time.
    """
    ends = [one.returned_at for one in admissions]
    totals = [0.0, *accumulate(one.units for one in admissions)]
    excesses = (
        (totals[bisect_left(ends, one.sent_at)] - rate * (one.returned_at - since), one.returned_at)
        for one in admissions
        if one.was_checked
    )
    return max(excesses, default=(0.0, since))


def is_throttled(response: ClientResponse) -> bool:
    reasons = response.body.get("CancellationReasons", ())
    return "ThrottlingReasons" in response.body or any(reason["Code"] == _THROTTLED_ACTION for reason in reasons)


class Throttled(Indexes):
    name = "throttled"
    table = "throttled"
    # The suffix of this workload's counters in the summary of a run.
    counted_as = "at_a_rate"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.counts: Counter[str] = Counter()
        # Clients request about three times the table's capacity. In half of the seeds, the index is throttled first.
        self._rate = max(1, round(WORKERS / self._pause_s))
        self._rates = {_TABLE: self._rate, BY_VALUE: self._rate * self.rng.choice((1, 10))}
        # By resource, and by "reads" or "writes".
        self._admissions: dict[tuple[str, str], list[Admission]] = {}
        self._throttled_values: list[str] = []
        self._since = 0.0
        self._is_on = False

    async def make_table(self, name: str, keys: tuple[str, ...], **more: Any) -> None:
        def provisioned(resource: str) -> dict[str, Any]:
            units = self._rates[resource]
            return {"ProvisionedThroughput": {"ReadCapacityUnits": units, "WriteCapacityUnits": units}}

        more["GlobalSecondaryIndexes"] = [one | provisioned(BY_VALUE) for one in more["GlobalSecondaryIndexes"]]
        await super().make_table(name, keys, BillingMode="PROVISIONED", **provisioned(_TABLE), **more)

    async def setup(self) -> None:
        await super().setup()
        self._since = self.clients.now
        await self._begin_throttling()

    async def _begin_throttling(self) -> None:
        await self._switch("on")
        # Faults can keep clients from ever reaching the limit, so reach it once before the faults begin.
        for _ in range(_FIRST_ROUNDS_MAX):
            await concurrently(self.step(worker, self.rng) for worker in range(2 * WORKERS))
            if self.counts["throttled"] and self.counts["admitted"]:
                return
        raise self.violation(f"some requests must be throttled and some admitted: {dict(self.counts)}")

    async def _switch(self, state: str, **members: object) -> None:
        """Turn the table's throttling on or off, and wait until all routers see that. Runs only without active
        faults.
        """
        self._is_on = False
        routers = [self.clients.routers[router_id].process for router_id in ROUTERS]
        first, *others = [router for router in routers if router is not None]
        request = {"state": state, "table": self.table, **members}
        while True:
            try:
                await run_on(first.loop, set_throttling(first.core.cluster, request, first.machine.region))
                break
            except DynamoError:
                await self.pause()
        while any(other.core.copy.version < first.core.copy.version for other in others):
            await self.pause()
        self._is_on = state == "on"

    # ------------------------------------------------------------------ requests
    async def send(self, worker: int, action: str, request: dict[str, Any]) -> ClientResponse:
        """Send one request, and count it if it is throttled or consumes capacity."""
        sent_at = self.clients.now
        response = await super().send(worker, action, request | {"ReturnConsumedCapacity": "INDEXES"})
        if is_throttled(response):
            self.counts["throttled"] += 1
            if action == "PutItem":
                self._throttled_values.append(request["Item"]["v"]["S"])
        elif response.is_ok and self._is_on:
            self.counts["admitted"] += 1
            was_checked = not (self.uses_sdk and self.context.knobs.uses_sdk and action in NAMED_WRITES)
            kind = "reads" if action in READS else "writes"
            for resource, units in _consumed(response).items():
                admission = Admission(sent_at, self.clients.now, units, was_checked)
                self._admissions.setdefault((resource, kind), []).append(admission)
        return response

    async def request(self, worker: int, rng: random.Random) -> None:
        chance = rng.random()
        if chance < 0.1:
            await self._transact(worker, rng)
        elif chance < 0.2:
            await self._set(worker, rng.choice(KEYS))
        elif chance < 0.23:
            await self._delete_by_statement(worker, rng.choice(KEYS))
        else:
            await super().request(worker, rng)

    async def _set(self, worker: int, key: str) -> None:
        call = self.registers.call(key, Action.PUT, value=self.registers.next_value())
        update = {"UpdateExpression": "SET v = :v", "ExpressionAttributeValues": {":v": {"S": call.value}}}
        request = {"TableName": self.table, "Key": key_item(key), **update}
        await self.registers.write(worker, call, "UpdateItem", request)

    async def _delete_by_statement(self, worker: int, key: str) -> None:
        call = self.registers.call(key, Action.DELETE)
        statement = f'DELETE FROM "{self.table}" WHERE g = ? AND k = ?'
        request = {"Statement": statement, "Parameters": list(key_item(key).values())}
        await self.registers.write(worker, call, "ExecuteStatement", request)

    async def _transact(self, worker: int, rng: random.Random) -> None:
        """Put two or three items in a transaction. If it commits with a token, check that a retry is not cancelled."""
        keys = rng.sample(KEYS, rng.randint(2, 3))
        calls: list[Call] = [self.registers.call(key, Action.PUT, value=self.registers.next_value()) for key in keys]
        puts = [
            {"Put": {"TableName": self.table, "Item": self.registers.item(call.key, str(call.value))}} for call in calls
        ]
        token = {"ClientRequestToken": f"{self.table}-{calls[0].value}"} if rng.random() < 0.7 else {}
        request = {"TransactItems": puts, **token}
        response = await self.send(worker, "TransactWriteItems", request)
        if response.outcome is RequestOutcome.FAILED:
            return
        for call in calls:
            self.registers.record_write(worker, call, response, request)
        if response.is_ok and token and self.tokens_stay_valid:
            repeated = request | {"ReturnConsumedCapacity": "INDEXES"}
            again = await super().send(worker + 1, "TransactWriteItems", repeated)
            self.registers.check_not_rejected(again, request)
            if again.outcome is RequestOutcome.FAILED:
                raise self.violation(f"{request} had committed, and its retry was cancelled: {again.body}")

    # ------------------------------------------------------------------ final checks
    async def finish(self) -> None:
        await self._switch("off")
        await super().finish()

    def check(self) -> None:
        super().check()
        for value in self._throttled_values:
            if value.encode() in self.context.checks.committed_at:
                raise self.violation(f"the put of {value} was throttled, but it is in a log")
        for (resource, kind), admissions in sorted(self._admissions.items()):
            self._check_limit(resource, kind, admissions)

    def _check_limit(self, resource: str, kind: str, admissions: list[Admission]) -> None:
        if Fault.CLOCK_JUMP in self.context.knobs.faults:
            return  # buckets refill by wall clocks
        rate = self._rates[resource]
        excess, at = worst_excess(admissions, rate, self._since)
        allowed = rate * (INITIAL_S + CLOCK_SLACK_S) + SLACK_UNITS
        if excess > allowed:
            raise self.violation(
                f"at {at:.3f} s, the {kind} of {resource} were {excess:.1f} units ahead of {rate} per second, "
                f"and one more was admitted; the initial units and the slack are {allowed:g}"
            )


class Frozen(Throttled):
    name = "frozen"
    table = "frozen"
    counted_as = "while_frozen"
    letter = "v"
    # A retried write is never throttled, so the SDK could exceed the budget.
    uses_sdk = False

    @property
    def _budget(self) -> int:
        return round(self._rate * self.context.knobs.faults_end_s / 2)

    async def make_table(self, name: str, keys: tuple[str, ...], **more: Any) -> None:
        """Create the table without a local index, whose cost would be known only after a write."""
        del more["LocalSecondaryIndexes"]
        await super().make_table(name, keys, **more)

    def attributes_for(self, value: str) -> dict[str, Any]:
        """Keep items small enough for the cost of every request to be known before admission."""
        del value
        return {}

    async def _begin_throttling(self) -> None:
        await self._switch("on", left=self._budget, frozen=True)

    def _check_limit(self, resource: str, kind: str, admissions: list[Admission]) -> None:
        units = sum(one.units for one in admissions)
        if resource == _TABLE and units > self._budget:
            raise self.violation(f"{units:g} units of {kind} were admitted from a frozen budget of {self._budget}")


def _consumed(response: ClientResponse) -> dict[str, float]:
    """Return the units that a response consumed, for the table (including its local index) and the global index."""
    listed = response.body["ConsumedCapacity"]
    units = {_TABLE: 0.0, BY_VALUE: 0.0}
    for one in listed if isinstance(listed, list) else [listed]:
        of_index = one.get("GlobalSecondaryIndexes", {}).get(BY_VALUE, {}).get("CapacityUnits", 0.0)
        units[BY_VALUE] += of_index
        units[_TABLE] += one["CapacityUnits"] - of_index
    return {resource: count for resource, count in units.items() if count}
