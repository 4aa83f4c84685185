"""A workload: what it sets up, what its workers do while things break, what must be true of all that they were told.

Driven by simulation.run: `setup` before the first fault, `work` again and again, `finish` and `check` when the cluster
is quiescent. Invariant: a workload speaks DynamoDB to routers; only what it checks then may look into nodes.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from simulation.checks import Checks
from simulation.client import ClientResponse, Clients, RequestOutcome
from simulation.knobs import ROUTERS, Fault, Knobs
from simulation.objects import MemoryObjectStore
from simulation.process import Machine, Process
from simulation.world import World
from testbed.histories.linearizability import Verdict, check_linearizability
from testbed.histories.records import Call

WORKERS = 4
# How often setting up is tried again while the cluster is not there yet, in seconds of a cluster of pace 1.
_RETRY_S = 0.2
_ON_DEMAND = {"BillingMode": "PAY_PER_REQUEST"}
_SLEEP = asyncio.sleep
# Answered when they have had their effect.
_SLOW_ACTIONS = frozenset(("CreateTable", "DeleteTable", "UpdateTable"))
READS = frozenset(("GetItem", "Query", "Scan", "TransactGetItems", "DescribeStream", "GetShardIterator", "GetRecords"))


@dataclass(frozen=True, slots=True)
class WorkloadContext:
    """What every workload of a run is given."""

    world: World
    knobs: Knobs
    clients: Clients
    machines: dict[str, Machine]
    checks: Checks
    objects: MemoryObjectStore

    def processes(self) -> list[Process]:
        """The node processes that run."""
        return [machine.process for machine in self.machines.values() if machine.process is not None]


class Workload:
    """The parts that all workloads share."""

    name = ""
    # Whether its single writes go through the SDK in the seeds that use it.
    uses_sdk = True

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        self.context = context
        self.clients = context.clients
        self.rng = context.world.random_stream(f"workload/{self.name}")
        self.is_working = False
        self.undecided = 0
        self._pause_s = pause_s
        self._workers: list[asyncio.Task[None]] = []

    # ------------------------------------------------------------------ to be said by each
    async def setup(self) -> None:
        """Make what the workers need, however often it has to be asked for."""
        raise NotImplementedError

    async def step(self, worker: int, rng: random.Random) -> None:
        """What one worker does next."""
        raise NotImplementedError

    def writes_end_in(self, seconds: float) -> None:
        """Workers go on for `seconds` only, without faults."""

    def pending_work(self) -> str:
        """What is not done yet; empty: nothing."""
        return ""

    async def finish(self) -> None:
        """Read what there is, for the judgement."""

    def check(self) -> None:
        """Everything that clients were told, and what is left. Raises Violation."""
        raise NotImplementedError

    # ------------------------------------------------------------------ workers
    def start(self) -> None:
        """Let workers work until `stop`."""
        self.is_working = True
        loop = asyncio.get_running_loop()
        self._workers = [
            loop.create_task(self._work(number, self.context.world.random_stream(f"{self.name}/{number}")))
            for number in range(WORKERS)
        ]

    async def _work(self, number: int, rng: random.Random) -> None:
        while self.is_working:
            await _SLEEP(rng.expovariate(1 / self._pause_s))
            if self.is_working:
                await self.step(number, rng)

    def stop(self) -> None:
        """Workers end what they have under way and begin nothing."""
        self.is_working = False

    @property
    def busy_workers(self) -> int:
        """Workers that are not done."""
        return sum(not task.done() for task in self._workers)

    @property
    def tokens_stay_valid(self) -> bool:
        """Whether the token of a transaction is good for all of the run: its ten minutes are those of the clocks."""
        return Fault.CLOCK_JUMP not in self.context.knobs.faults

    # ------------------------------------------------------------------ requests
    async def send(self, worker: int, action: str, request: dict[str, Any]) -> ClientResponse:
        """One request of a worker, mostly to the router in its zone."""
        router_id = self.clients.choose_router(self.rng, ROUTERS[worker % len(ROUTERS)])
        timeout_s = self.context.knobs.client_timeout_s * (4 if action in _SLOW_ACTIONS else 1)
        response = await self.clients.send(router_id, action, request, timeout_s, may_use_sdk=self.uses_sdk)
        if action in READS and response.outcome is RequestOutcome.UNKNOWN and "Internal" in response.code:
            raise self.context.world.violation(f"a read was answered {response.code}: {action} {request}")
        return response

    async def send_until(
        self, action: str, request: dict[str, Any], is_accepted: Callable[[ClientResponse], bool]
    ) -> ClientResponse:
        """Ask, in turn of all routers, until an answer is enough; the run's own bound ends what never is."""
        while True:
            for router_id in ROUTERS:
                response = await self.clients.send(router_id, action, request)
                if is_accepted(response):
                    return response
            await _SLEEP(_RETRY_S * self.context.knobs.pace)

    async def send_until_ok(self, router_id: str, action: str, request: dict[str, Any]) -> None:
        """Ask one router until it succeeds."""
        while not (await self.clients.send(router_id, action, request)).is_ok:
            await self.pause()

    async def pause(self) -> None:
        """Before somebody looks or asks again."""
        await _SLEEP(_RETRY_S * self.context.knobs.pace)

    async def make_table(self, name: str, keys: tuple[str, ...], **more: Any) -> None:
        """Create a table with text keys, and wait until it is ACTIVE."""
        request = {"TableName": name, **table_shape(keys), **more}
        await self.send_until("CreateTable", request, lambda response: response.is_ok or "InUse" in response.code)
        await self.send_until("DescribeTable", {"TableName": name}, is_active)

    # ------------------------------------------------------------------ judging
    def violation(self, what: str) -> Exception:
        """What to raise when clients were told what cannot be."""
        return self.context.world.violation(f"{self.name}: {what}")

    def check_linearizable(self, calls: Iterable[Call]) -> None:
        """Every key's history could be that of one copy."""
        by_key: dict[str, list[Call]] = {}
        for call in calls:
            by_key.setdefault(call.key, []).append(call)
        for key, of_key in sorted(by_key.items()):
            result = check_linearizability(of_key)
            if result.verdict is Verdict.VIOLATED:
                raise self.violation(f"key {key} is not linearizable: {result.text()}")
            self.undecided += result.verdict is Verdict.UNDECIDED


def table_shape(keys: tuple[str, ...]) -> dict[str, Any]:
    """The members of CreateTable that say what the key is: one or two texts."""
    return {
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in keys],
        "KeySchema": key_schema(keys),
        **_ON_DEMAND,
    }


def key_schema(keys: tuple[str, ...]) -> list[dict[str, str]]:
    """A KeySchema of these attributes."""
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(keys, ("HASH", "RANGE"), strict=False)]


def is_active(response: ClientResponse) -> bool:
    """Whether DescribeTable shows a table that is ACTIVE, with all its indexes."""
    if not response.is_ok:
        return False
    table = response.body["Table"]
    indexes = table.get("GlobalSecondaryIndexes", ())
    return table["TableStatus"] == "ACTIVE" and all(index["IndexStatus"] == "ACTIVE" for index in indexes)


def concurrently(work: Iterable[Awaitable[Any]]) -> Awaitable[list[Any]]:
    """Requests that leave at the same moment."""
    return asyncio.gather(*work)
