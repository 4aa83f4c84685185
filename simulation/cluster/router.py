"""A simulated router, which runs the real routing and operations without HTTP.

Only the list of nodes survives a restart. When a router dies, its open requests fail with a broken connection.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any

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
from simulation.base.clock import DriftingClock
from simulation.base.incarnation import Incarnation
from simulation.base.knobs import Encryption, Knobs
from simulation.base.loop import VirtualLoop
from simulation.base.world import World
from simulation.cluster.machine import RESTART_S
from simulation.cluster.objects import MemoryObjectStore
from simulation.network.pipes import Pipes
from topology.settings.cluster import ClusterSettings
from wire.catalog_pb2 import Catalog
from wire.regions_pb2 import RegionAnswer, RegionRequest

REGION = "us-east-1"
# The body of a successful response, an error, or None if the connection broke before the response.
Reply = bytes | DynamoError | None
OnResponse = Callable[[Reply], None]
_CallRouter = Callable[["RouterProcess", str, RegionRequest], Coroutine[Any, Any, RegionAnswer]]
_THREAD_S = 0.005
# Time to wait for the nodes to confirm the root key and for the jobs table to be encrypted.
_START_OF_ENCRYPTION_S = 16.0


class Request:
    """Implements router.operations.call.Call."""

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
        self._respond(body)

    def fail(self, error: DynamoError) -> None:
        self._respond(error)

    def _respond(self, reply: Reply) -> None:
        if not self.has_response:
            self.has_response = True
            self._on_response(reply)


class _Tasks(TaskOwner):
    """A TaskOwner that also works in timers and response handlers, which the simulation runs outside the event loop."""

    def __init__(self, loop: VirtualLoop, on_failure: Callable[[BaseException], None]) -> None:
        super().__init__(on_failure)
        self._loop = loop

    def start(self, name: str, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        with self._loop.as_running():
            return super().start(name, work)


class RouterProcess(Incarnation):
    is_worker = False

    def __init__(self, machine: RouterMachine, number: int | str) -> None:
        world = machine.world
        randomness = world.random_stream(f"{machine.router_id}/{number}")
        super().__init__(machine.router_id, world, randomness, machine.clock)
        self.machine = machine
        # Requests that have no response yet, and the callback of each.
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
        """Run a call from another region. A crash fails the run, because the caller's retry would hide the bug."""
        try:
            return await method(call)
        except DynamoError:
            raise
        except Exception as error:
            self._task_failed(error)
            raise

    async def _offload[Result](self, function: Callable[..., Result], *arguments: Any) -> Result:
        """Simulate a thread: run `function` between two delays, during which the process may die or lose a lease."""
        await asyncio.sleep(self._randomness.expovariate(1 / _THREAD_S))
        result = function(*arguments)
        await asyncio.sleep(self._randomness.expovariate(1 / _THREAD_S))
        return result

    def _operation_failed(self, call: Call, error: Exception) -> None:
        """Fail the run when an operation crashes. Clients would mistake the 500 for an outage, hiding the bug."""
        raise self._world.violation(f"{self.name}: {call.target!r} raised {error!r}") from error

    def _task_failed(self, error: BaseException) -> None:
        if self.is_alive:
            raise self._world.violation(f"a task of {self.name} failed: {error!r}") from error

    def handle_request(
        self, action: str, body: bytes, on_response: OnResponse, write: ClientWrite | None = None
    ) -> None:
        """Dispatch a request. The run fails if the router is running and does not respond within `response_bound_s`."""
        request = Request(action, body, lambda reply: self._reply(request, reply), write, self.machine.region)
        self.open[request] = on_response
        self._expect_response(request, self.machine.response_bound_s)
        if self.machine.settings.regions.own:
            # Run on the router's loop, because the operation may start tasks that call other regions as this process.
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
        """Fail the open requests of a dead router with a broken connection."""
        waiting, self.open = self.open, {}
        for on_response in waiting.values():
            on_response(None)


async def _no_other_regions(_caller: RouterProcess, _address: str, _request: RegionRequest) -> RegionAnswer:
    raise RegionUnreachable("this cluster is alone")


class RouterMachine:
    """A router's machine, and its process while one is running."""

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
        # The router's saved list of nodes and its --join addresses. A process reads both when it starts.
        self.saved_nodes = Catalog()
        self.seeds: Sequence[str] = ()
        self.has_power = True
        self.is_kept_down = False
        # Set by a fault that is never healed. Clients then use the other router, as they would behind a load balancer.
        self.is_faulty = False
        self.crashes = 0
        self.on_crash: Callable[[], None] = lambda: None
        timeouts = settings.timeouts
        # Enough for a catalog read, several attempts of the operation, and the wait for a table to become active.
        self.response_bound_s = (5 * timeouts.operation_ms + timeouts.table_activation_ms) / 1000
        if knobs.jobs_bound_s:
            # A request that starts a recording also waits for the jobs table and for all partitions to start recording.
            self.response_bound_s += ACTIVATION_S_MAX + OPENING_MS_MAX / 1000
        if knobs.encryption is not Encryption.NONE:
            self.response_bound_s += ACTIVATION_S_MAX + _START_OF_ENCRYPTION_S
        self._randomness = world.random_stream(router_id)
        self.clock = DriftingClock(world, self._randomness, knobs.clock_drift)

    def save_nodes(self, nodes: Catalog) -> None:
        self.saved_nodes = nodes

    def start(self) -> None:
        if self.process is None and self.has_power and not self.is_kept_down:
            self.world.trace_event(f"{self.router_id} starts")
            self.process = RouterProcess(self, self.crashes)

    def crash(self) -> None:
        """Kill the router and restart it after a random delay."""
        process = self.process
        if process is None:
            return
        self.world.trace_event(f"{self.router_id} crashes with {len(process.open)} requests in flight")
        process.die()
        self.process = None
        self.crashes += 1
        self.pipes.died(process)
        self.on_crash()
        self.world.at(self._randomness.uniform(0.0, 0.01), process.close_connections)
        self.world.at(self._randomness.uniform(*self._randomness.choice(RESTART_S)), self.start)
