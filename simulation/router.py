"""One router of the simulation: the real routing and the real operations, without HTTP.

Made by simulation.cluster, asked by simulation.client, broken by simulation.faults. Invariant: a router keeps only its
list of nodes between two lives; whoever it had not answered when it died is told that the connection broke.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, TypeVar

from access.callers import UNRESTRICTED
from dynamo.errors import DynamoError
from router.counts import Subject
from router.operations.call import Call, ClientWrite
from router.operations.registry import target_of
from router.regions.calls import RegionCall, RegionUnreachable
from router.routing.discovery import NodeSources
from runtime.root_key import RootKey
from runtime.secret_files import SecretFile
from runtime.tasks import TaskOwner
from server.core import build_core
from services.backups.start_recording import OPENING_MS_MAX
from services.encryption.start_up import apply_settings
from services.jobs.hidden_tables import ACTIVATION_S_MAX
from simulation.clock import DriftingClock
from simulation.incarnation import Incarnation
from simulation.knobs import Encryption, Knobs
from simulation.loop import VirtualLoop
from simulation.objects import MemoryObjectStore
from simulation.pipes import Pipes
from simulation.process import RESTART_S
from simulation.world import World
from topology.settings.cluster import ClusterSettings
from wire.catalog_pb2 import Catalog
from wire.regions_pb2 import RegionAnswer, RegionRequest

REGION = "us-east-1"
# Body of a success, or the error; None: the connection broke before an answer.
Reply = bytes | DynamoError | None
OnResponse = Callable[[Reply], None]
_Result = TypeVar("_Result")
_CallRouter = Callable[["RouterProcess", str, RegionRequest], Coroutine[Any, Any, RegionAnswer]]
_THREAD_S = 0.005
# The waits for the nodes to confirm the root key, and for the table of jobs to be encrypted.
_START_OF_ENCRYPTION_S = 16.0


class Request:
    """A request as operations see it; implements router.operations.call.Call."""

    def __init__(
        self, action: str, body: bytes, on_response: OnResponse, write: ClientWrite | None, region: str
    ) -> None:
        self.region = region
        self.target = target_of(action)
        self.body = body
        self.metric = 0
        self.subject = Subject()
        self.catalog_confirmed = False
        self.client_write = write
        self.has_response = False
        self._on_response = on_response

    caller = UNRESTRICTED
    host = "simulated"

    def succeed(self, body: bytes) -> None:
        """Answer with this JSON."""
        self._respond(body)

    def fail(self, error: DynamoError) -> None:
        """Answer an error."""
        self._respond(error)

    def _respond(self, reply: Reply) -> None:
        if not self.has_response:
            self.has_response = True
            self._on_response(reply)


class _Tasks(TaskOwner):
    """A router also starts tasks from timers and responses, which are not callbacks of its loop here."""

    def __init__(self, loop: VirtualLoop, on_failure: Callable[[BaseException], None]) -> None:
        super().__init__(on_failure)
        self._loop = loop

    def start(self, name: str, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        with self._loop.as_running():
            return super().start(name, work)


class RouterProcess(Incarnation):
    """One life of a router."""

    is_worker = False

    def __init__(self, machine: RouterMachine, number: int | str) -> None:
        world = machine.world
        randomness = world.random_stream(f"{machine.router_id}/{number}")
        super().__init__(machine.router_id, world, randomness, machine.clock)
        self.machine = machine
        # Requests without an answer, and whom to tell when the connection breaks.
        self.open: dict[Request, OnResponse] = {}
        self.begin(self._start)

    def _start(self) -> None:
        machine = self.machine
        tasks = _Tasks(self.loop, self._task_failed)
        self.core = build_core(
            machine.settings,
            machine.router_id,
            machine.cluster_id,
            tasks,
            clock=machine.clock,
            rng=self._randomness,
            open_channel=machine.pipes.open_channel(self),
            stores=machine.objects,
            offload=self._offload,
            region_transport=partial(machine.call_router, self),
            is_worker=self.is_worker,
            root_key=RootKey(machine.root_key_file, machine.key_randomness.randbytes),
            node_sources=NodeSources(
                saved=machine.saved_nodes,
                save=None if self.is_worker else partial(self._offload, machine.save_nodes),
                seeds=machine.seeds,
                open_channel=machine.pipes.open_channel(self),
            ),
        )
        self.core.operations.on_defect = self._operation_failed
        regions = self.core.cluster.regions
        regions._methods = {name: partial(self._serve_region_call, method) for name, method in regions._methods.items()}
        self.core.dispatcher.start()
        if machine.settings.security.encryption == "all" and not self.is_worker:
            tasks.start("encryption", apply_settings(self.core.cluster))

    async def _serve_region_call(self, method: Callable[[RegionCall], Awaitable[bytes]], call: RegionCall) -> bytes:
        """Another region would take a method that breaks for an outage, and try again."""
        try:
            return await method(call)
        except DynamoError:
            raise
        except Exception as error:
            self._task_failed(error)
            raise

    async def _offload(self, function: Callable[..., _Result], *arguments: Any) -> _Result:
        """Without a thread, but with time on both sides in which the process may die or be deposed."""
        await asyncio.sleep(self._randomness.expovariate(1 / _THREAD_S))
        result = function(*arguments)
        await asyncio.sleep(self._randomness.expovariate(1 / _THREAD_S))
        return result

    def _operation_failed(self, call: Call, error: Exception) -> None:
        """An operation that breaks is answered 500: a client, and so a history, would take that for an outage."""
        raise self._world.violation(f"{self.name}: {call.target!r} broke: {error!r}") from error

    def _task_failed(self, error: BaseException) -> None:
        if self.is_alive:
            raise self._world.violation(f"a task of {self.name} failed: {error!r}") from error

    def handle_request(
        self, action: str, body: bytes, on_response: OnResponse, write: ClientWrite | None = None
    ) -> None:
        """A request arrives, and is answered within a bound as long as this router lives and runs."""
        request = Request(action, body, lambda reply: self._reply(request, reply), write, self.machine.region)
        self.open[request] = on_response
        self._expect_response(request, self.machine.response_bound_s)
        if self.machine.settings.regions.own:
            # On its loop: the operation may begin coroutines, which call other regions as this process.
            self.loop.call_soon(self.core.operations.dispatch, request.target, request)
        else:
            self.core.operations.dispatch(request.target, request)

    def _reply(self, request: Request, reply: Reply) -> None:
        on_response = self.open.pop(request, None)
        if on_response is not None and self.is_alive:
            on_response(reply)

    def _expect_response(self, request: Request, bound_s: float) -> None:
        def check() -> None:
            if not self.is_alive or request.has_response:
                return
            if self.last_paused_at > self._world.now - bound_s or self.is_paused:
                self._expect_response(request, bound_s)
                return
            raise self._world.violation(f"{self.name} has not answered {request.target!r} {request.body!r}")

        self._world.at(bound_s, check)

    def close_connections(self) -> None:
        """After death: nobody who waits gets an answer."""
        waiting, self.open = self.open, {}
        for on_response in waiting.values():
            on_response(None)


async def _no_other_regions(_caller: RouterProcess, _address: str, _request: RegionRequest) -> RegionAnswer:
    raise RegionUnreachable("this cluster is alone")


class RouterMachine:
    """Where a router runs, and whether it does."""

    def __init__(
        self,
        router_id: str,
        world: World,
        knobs: Knobs,
        settings: ClusterSettings,
        cluster_id: str,
        pipes: Pipes,
        objects: MemoryObjectStore,
        root_key_file: SecretFile,
    ) -> None:
        self.router_id = router_id
        self.world = world
        self.settings = settings
        self.cluster_id = cluster_id
        self.pipes = pipes
        self.objects = objects
        self.root_key_file = root_key_file
        self.key_randomness = world.random_stream(f"{router_id}/keys")
        self.process: RouterProcess | None = None
        self.region = settings.regions.own or REGION
        self.call_router: _CallRouter = _no_other_regions
        # The router's file of nodes, and its --join addresses. A process reads both when it starts.
        self.saved_nodes = Catalog()
        self.seeds: Sequence[str] = ()
        self.has_power = True
        self.crashes = 0
        self.on_crash: Callable[[], None] = lambda: None
        timeouts = settings.timeouts
        # A read of the catalog and the operation itself, several times over, and the wait for a table.
        self.response_bound_s = (5 * timeouts.operation_ms + timeouts.table_activation_ms) / 1000
        if knobs.jobs_bound_s:
            # Who begins a recording also waits for the table of jobs, and for all partitions to record.
            self.response_bound_s += ACTIVATION_S_MAX + OPENING_MS_MAX / 1000
        if knobs.encryption is not Encryption.NONE:
            self.response_bound_s += ACTIVATION_S_MAX + _START_OF_ENCRYPTION_S
        self._randomness = world.random_stream(router_id)
        self.clock = DriftingClock(world, self._randomness, knobs.clock_drift)

    def save_nodes(self, nodes: Catalog) -> None:
        """Keep the list for the next start."""
        self.saved_nodes = nodes

    def start(self) -> None:
        """Start the router unless it runs."""
        if self.process is None and self.has_power:
            self.world.trace_event(f"{self.router_id} starts")
            self.process = RouterProcess(self, self.crashes)

    def crash(self) -> None:
        """End the router at once and start it again after a while."""
        process = self.process
        if process is None:
            return
        self.world.trace_event(f"{self.router_id} crashes with {len(process.open)} requests")
        process.die()
        self.process = None
        self.crashes += 1
        self.pipes.died(process)
        self.on_crash()
        self.world.at(self._randomness.uniform(0.0, 0.01), process.close_connections)
        self.world.at(self._randomness.uniform(*self._randomness.choice(RESTART_S)), self.start)
