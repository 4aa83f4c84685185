"""The base class of workloads, which set up tables, send requests during the faults, and check the responses.

A run calls `setup` before the first fault, `step` repeatedly during the faults, and `finish` and `check` once the
cluster is quiescent. Invariant: a workload sends DynamoDB requests to routers. Only its checks may inspect the nodes.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Any

from node.machine.state import PartitionState
from simulation.base.knobs import ROUTERS, Fault, Knobs
from simulation.base.world import World
from simulation.cluster.client import Clients
from simulation.cluster.machine import Machine
from simulation.cluster.objects import MemoryObjectStore
from simulation.cluster.process import Process
from simulation.safety.checks import Checks
from testbed.histories.linearizability import Verdict, check_linearizability
from testbed.histories.records import Call, by_key
from testbed.workloads.port import ClientResponse, RequestOutcome

WORKERS = 4
# The pause before a retry, in seconds, scaled by `Knobs.pace`.
_RETRY_S = 0.2
_ON_DEMAND = {"BillingMode": "PAY_PER_REQUEST"}
_SLEEP = asyncio.sleep
# These operations respond only after they have taken effect, so they get a longer timeout.
_SLOW_ACTIONS = frozenset(("CreateTable", "DeleteTable", "UpdateTable"))
READS = frozenset(
    (
        "GetItem",
        "Query",
        "Scan",
        "SearchVectors",
        "TransactGetItems",
        "DescribeStream",
        "GetShardIterator",
        "GetRecords",
    )
)


@dataclass(frozen=True, slots=True)
class WorkloadContext:
    world: World
    knobs: Knobs
    clients: Clients
    machines: dict[str, Machine]
    checks: Checks
    objects: MemoryObjectStore

    def processes(self) -> list[Process]:
        return [one.process for one in self.machines.values() if one.process is not None and not one.is_faulty]

    def states(self) -> dict[int, PartitionState]:
        """Return, for each partition, the state of the running replica that has applied the most."""
        held = [pair for process in self.processes() for pair in process.data_states().items()]
        return dict(sorted(held, key=lambda pair: pair[1].applied_time))


class Workload:
    """Implements testbed.workloads.port.Client, and runs the workers."""

    name = ""
    routers = ROUTERS
    # The possible numbers of concurrent requests in one step.
    bursts: tuple[int, ...] = (1, 1, 2, 4)
    # Whether single-item writes go through the SDK, in the seeds that enable it.
    uses_sdk = True

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        self.context = context
        self.clients = context.clients
        self.rng = context.world.random_stream(f"workload/{self.name}")
        self.is_working = False
        self.undecided = 0
        # The history: the eventually consistent reads, and all other calls.
        self.eventual: list[Call] = []
        self.calls: list[Call] = []
        self._pause_s = pause_s
        self._workers: list[asyncio.Task[None]] = []

    # ------------------------------------------------------------------ overridden by subclasses
    async def setup(self) -> None:
        """Create the tables and items that the workers need, retrying as often as necessary."""
        raise NotImplementedError

    async def step(self, worker: int, rng: random.Random) -> None:
        """Take one worker's next step, which by default is a burst of requests."""
        await concurrently(self.request(worker, rng) for _ in range(rng.choice(self.bursts)))

    async def request(self, worker: int, rng: random.Random) -> None:
        """Send one random request of a burst."""
        raise NotImplementedError

    def writes_end_in(self, seconds: float) -> None:
        """Notify the workload that the faults have ended and that its workers will stop in `seconds`."""

    def pending_work(self) -> str:
        """Describe any background work that must finish before the final reads, or return an empty string."""
        return ""

    async def finish(self) -> None:
        """Read the final state that `check` needs."""

    def check(self) -> None:
        """Check the recorded responses and the final state. Raises Violation."""
        raise NotImplementedError

    # ------------------------------------------------------------------ workers
    def start(self) -> None:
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
        """Let the workers finish their requests in flight, and start no new ones."""
        self.is_working = False

    @property
    def busy_workers(self) -> int:
        return sum(not task.done() for task in self._workers)

    @property
    def tokens_stay_valid(self) -> bool:
        """Whether a transaction token stays valid for the whole run. A clock jump can end its ten-minute lifetime."""
        return Fault.CLOCK_JUMP not in self.context.knobs.faults

    # ------------------------------------------------------------------ requests
    def now(self) -> float:
        return self.clients.now

    def record(self, worker: int, call: Call, response: ClientResponse) -> None:
        del worker, response
        (self.eventual if call.is_eventual else self.calls).append(call)

    async def send(self, worker: int, action: str, request: dict[str, Any]) -> ClientResponse:
        """Send one request, usually to the router in the worker's zone."""
        router_id = self.clients.choose_router(self.rng, ROUTERS[worker % len(ROUTERS)])
        knobs = self.context.knobs
        # Each page of a search waits for a thread, and a real page has thousands of entries.
        is_slow = action in _SLOW_ACTIONS or (action == "SearchVectors" and knobs.search_page_entries == 1)
        timeout_s = knobs.client_timeout_s * (4 if is_slow else 1)
        response = await self.clients.send(router_id, action, request, timeout_s, may_use_sdk=self.uses_sdk)
        if action in READS and response.outcome is RequestOutcome.UNKNOWN and "Internal" in response.code:
            raise self.context.world.violation(f"a read returned {response.code}: {action} {request}")
        return response

    async def send_until(
        self, action: str, request: dict[str, Any], is_accepted: Callable[[ClientResponse], bool]
    ) -> ClientResponse:
        """Send a request to each router in turn until `is_accepted` holds, or the run's time limit is reached."""
        while True:
            for router_id in ROUTERS:
                response = await self.clients.send(router_id, action, request)
                if is_accepted(response):
                    return response
            await _SLEEP(_RETRY_S * self.context.knobs.pace)

    async def send_until_ok(self, router_id: str, action: str, request: dict[str, Any]) -> None:
        while not (await self.clients.send(router_id, action, request)).is_ok:
            await self.pause()

    async def pause(self) -> None:
        await _SLEEP(_RETRY_S * self.context.knobs.pace)

    async def make_table(self, name: str, keys: tuple[str, ...], **more: Any) -> None:
        """Create a table with string keys, and wait until it is ACTIVE."""
        request = {"TableName": name, **table_shape(keys), **more}
        await self.send_until("CreateTable", request, lambda response: response.is_ok or "InUse" in response.code)
        await self.send_until("DescribeTable", {"TableName": name}, is_active)

    # ------------------------------------------------------------------ checks
    def violation(self, what: str) -> Exception:
        return self.context.world.violation(f"{self.name}: {what}")

    def check_linearizable(self, calls: Iterable[Call]) -> None:
        for key, of_key in by_key(calls).items():
            result = check_linearizability(of_key)
            if result.verdict is Verdict.VIOLATED:
                raise self.violation(f"key {key} is not linearizable: {result.text()}")
            self.undecided += result.verdict is Verdict.UNDECIDED


def simple_key(name: str) -> dict[str, Any]:
    return {"k": {"S": name}}


def table_shape(keys: tuple[str, ...]) -> dict[str, Any]:
    return {
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in keys],
        "KeySchema": key_schema(keys),
        **_ON_DEMAND,
    }


def key_schema(keys: tuple[str, ...]) -> list[dict[str, str]]:
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(keys, ("HASH", "RANGE"), strict=False)]


def is_active(response: ClientResponse) -> bool:
    if not response.is_ok:
        return False
    table = response.body["Table"]
    indexes = (*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ()))
    return table["TableStatus"] == "ACTIVE" and all(index["IndexStatus"] == "ACTIVE" for index in indexes)


def concurrently(work: Iterable[Awaitable[Any]]) -> Awaitable[list[Any]]:
    return asyncio.gather(*work)
