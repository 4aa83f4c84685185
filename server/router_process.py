"""Wires, starts and stops the router process.

Invariant: the shutdown order lets requests in flight finish. The router stops accepting connections, sends the
remaining responses, and then closes its streams to the nodes.
"""

import asyncio
import random
import signal
import sys
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

from prometheus_client import CollectorRegistry, GCCollector, PlatformCollector, ProcessCollector

from console.router_console import RouterConsole, RouterIdentity, serve
from router import limits
from router.access.files import AccessFiles, UnusableFile
from router.access.metrics import AccessCollector
from router.metrics import Gauges, RouterCollector
from router.operations.large import LargeCalls
from router.routing.discovery import NodeSources
from runtime import compiled
from runtime.clock import SystemClock
from runtime.garbage import end_start_up, tune_allocator_for_responses
from runtime.logs import get_logger
from runtime.open_files import allow_open_files
from runtime.stopping import StopRequest
from runtime.system.memory import process_memory_bytes
from runtime.tasks import TaskOwner
from server import features, take_over
from server.client_ports import ClientPorts, PortBuilder, interception_of
from server.core import build_core
from services.archive.locations import stores_of
from services.auto_scaling.scaler import Scaler
from services.capacity.recorder import Recorder
from services.encryption.start_up import apply_settings
from services.interception.deliveries import serve_reports
from services.interception.holdback import Holdback, NodeProbe
from services.interception.injector import Injector
from services.interception.log import RequestLog
from services.jobs.supervisor import WorkerSupervisor
from services.kms.labels import LabelFollower
from services.router_core import RouterCore
from topology.settings.certificates import certificates_of
from topology.settings.cluster import ClusterSettings

log = get_logger()

# With the default threshold of 700 objects, the garbage collector runs several times a millisecond under load. It finds
# nothing, because requests create no reference cycles.
_GC_THRESHOLDS = (50_000, 20, 50)


@dataclass(frozen=True, slots=True)
class RouterParts:
    """A fully wired router that is not listening yet."""

    core: RouterCore
    # The router's own ports, followed by the ports of its private links.
    ports: list[ClientPorts]
    large: LargeCalls
    access: AccessFiles | None
    request_log: RequestLog | None
    injector: Injector | None
    holdback: Holdback


def build(
    settings: ClusterSettings, identity: RouterIdentity, tasks: TaskOwner, node_sources: NodeSources
) -> RouterParts:
    """Wire a router on the running loop; nothing listens or connects yet. Raises UnusableFile and OSError."""
    clock = SystemClock()
    router_id, cluster_id = identity.router_id, identity.cluster_id
    access, certificates = _access_files(settings, router_id), certificates_of(settings, "router", router_id)
    if certificates is not None:
        certificates.check(settings.router(router_id).http_host)
    # This keeps the buffers of TLS on the heap too.
    tune_allocator_for_responses()
    memory_bytes = settings.limits.router_memory_bytes or process_memory_bytes(
        settings.processes_on(settings.router(router_id).http_host)
    )
    core = build_core(
        settings,
        router_id,
        cluster_id,
        tasks,
        clock=clock,
        rng=random.SystemRandom(),
        stores=stores_of(settings, identity.folder),
        memory_bytes=memory_bytes,
        node_sources=node_sources,
        is_temporary=identity.is_temporary,
    )
    large = LargeCalls.on_threads(asyncio.get_running_loop())
    core.operations.read_in_threads(large)
    rest = features.rest_api(core.cluster, identity.folder, tasks)
    responding_node = partial(_responding_node, core)
    own, holdback = settings.router(router_id), Holdback(core.cluster, NodeProbe(core.dispatcher), tasks)
    request_log, injector = interception_of(core, holdback, tasks)
    ports = PortBuilder(settings, own, core, rest, responding_node, access, certificates, request_log).build()
    return RouterParts(core, ports, large, access, request_log, injector, holdback)


def _access_files(settings: ClusterSettings, router_id: str) -> AccessFiles | None:
    """Load the access files, if any are configured. Raises UnusableFile."""
    security, links = settings.security, settings.links_of(router_id)
    if links and not (security.access_file and security.certificates):
        raise UnusableFile("private_links requires security.access_file and security.certificates")
    return AccessFiles(security.access_file, links) if security.access_file else None


def _responding_node(core: RouterCore) -> str:
    node, partition_map = core.dispatcher.responding_node, core.copy.partition_map
    return f"{node};{partition_map.azs.get(node, '')}" if node and partition_map is not None else ""


def _serve_admin(parts: RouterParts, settings: ClusterSettings, identity: RouterIdentity) -> Callable[[], None]:
    """Start the admin port, and return a function that stops it. Raises OSError if the port is in use."""
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    PlatformCollector(registry=registry)
    GCCollector(registry=registry)
    core = parts.core
    gauges = Gauges(
        parked=lambda: core.dispatcher.state.waiting,
        outstanding=core.dispatcher.state.outstanding,
        catalog_version=lambda: core.copy.version,
        catalog_reads=lambda: core.reader.reads,
        memory=core.memory,
        transactions=core.transactions,
    )
    registry.register(RouterCollector(core.counts, gauges))
    if parts.access is not None:
        links = {ports.link: ports.counts for ports in parts.ports[1:]}
        registry.register(AccessCollector(parts.access, core.counts, links))
    own = settings.router(identity.router_id)
    gate, servers = parts.ports[0].gate, [ports.http.server for ports in parts.ports]
    console = RouterConsole(
        settings,
        identity,
        core,
        partial(_responding_node, core),
        gate=gate,
        http_servers=servers,
        request_log=parts.request_log,
        injector=parts.injector,
    )
    return serve(console, registry, own.bind_host, own.metrics_port)


async def _start_serving(
    parts: RouterParts, settings: ClusterSettings, identity: RouterIdentity, ready_descriptor: int | None
) -> Callable[[], None]:
    """Open all ports and connect to the nodes. Returns a function that closes the admin port. Raises OSError."""
    starts: list[Callable[[], Awaitable[object]]] = []
    for ports in parts.ports:
        starts.append(partial(ports.http.start, ports.host, ports.http_port))
        if ports.grpc_port:
            starts.append(partial(ports.rpc.start, ports.host, ports.grpc_port))

    async def serve_admin() -> Callable[[], None]:
        return _serve_admin(parts, settings, identity)

    if ready_descriptor is None:
        stop_admin = await serve_admin()
        for start in starts:
            await start()
        parts.core.dispatcher.start()
        return stop_admin
    parts.core.dispatcher.start()
    await take_over.wait_for_catalog(parts.core.copy, SystemClock.monotonic())
    await parts.core.cluster.authorizer.key_labels.refresh()
    take_over.report_ready(ready_descriptor)
    for start in starts:
        await take_over.bind_when_free(start)
    # The admin port comes last, because the previous router keeps it until it has drained.
    return await take_over.bind_when_free(serve_admin)


def _supervisor(
    parts: RouterParts, identity: RouterIdentity, worker_options: Callable[[list[str]], list[str]]
) -> WorkerSupervisor:
    core, request_log, injector = parts.core, parts.request_log, parts.injector
    return WorkerSupervisor(
        core.copy,
        identity.folder,
        identity.router_id,
        lambda: worker_options(core.dispatcher.joined_addresses),
        partial(serve_reports, request_log, injector, SystemClock()) if request_log and injector else None,
    )


def _shed_connections(parts: RouterParts) -> None:
    log.info("router_shedding_connections")
    for ports in parts.ports:
        ports.http.server.shed_connections()


async def run(
    settings: ClusterSettings,
    identity: RouterIdentity,
    node_sources: NodeSources,
    worker_options: Callable[[list[str]], list[str]],
    ready_descriptor: int | None = None,
) -> int:
    """Serve until SIGTERM or SIGINT, and return the exit status. Raises OSError if a port is in use.

    `ready_descriptor` is given if a previous router still holds the ports. Once this router has connected to the nodes,
    it reports on the descriptor, and the previous router is then stopped (server.take_over). `worker_options` turns the
    addresses of joined nodes into the arguments of the worker process.
    """
    loop = asyncio.get_running_loop()
    stop = StopRequest()
    own = settings.router(identity.router_id)
    # The connection limit applies separately to the HTTP port and the SDK port.
    connections_max = settings.limits.connections_max + sum(link.connections_max for link in settings.links_of(own.id))
    allow_open_files(2 * connections_max + limits.OTHER_OPEN_FILES)
    tasks = TaskOwner(stop.fail)
    parts = build(settings, identity, tasks, node_sources)
    loop.add_signal_handler(signal.SIGUSR1, _shed_connections, parts)
    worker = TaskOwner(stop.fail)
    stop_admin: Callable[[], None] | None = None
    parts.core.cluster.part(Recorder).start()
    parts.core.cluster.part(Scaler).follow_catalog()
    if parts.access is not None:
        tasks.start("key-labels", LabelFollower(parts.core.cluster, parts.access).run())
    try:
        stop_admin = await _start_serving(parts, settings, identity, ready_descriptor)
        end_start_up(_GC_THRESHOLDS)
        sys.setswitchinterval(limits.THREAD_SWITCH_INTERVAL_S)
        log.info(
            "router_started",
            form=compiled.form(),
            http_host=own.http_host,
            http_port=own.http_port,
            grpc_port=own.grpc_port,
            metrics_port=own.metrics_port,
        )
        # Start the worker only after binding all ports. By then, the previous router has stopped its worker.
        worker.start("worker", _supervisor(parts, identity, worker_options).run())
        worker.start("encryption", apply_settings(parts.core.cluster))
        if parts.access is not None:
            tasks.start("access-files", parts.access.watch())
        # Release the followers even without fault injection, which may have been enabled in an earlier run.
        parts.holdback.release_leftover()
        await stop.wait()
        log.info("router_stopping")
        # Stop the worker first, because its running functions call this router.
        await worker.close()
        drain_ms = settings.timeouts.drain_ms
        await asyncio.gather(*(server.stop(drain_ms) for ports in parts.ports for server in (ports.http, ports.rpc)))
    finally:
        if parts.injector is not None:
            await parts.injector.clear()
        await parts.holdback.close()
        await parts.core.cluster.part(Recorder).stop()
        parts.core.dispatcher.close()
        await loop.run_in_executor(None, parts.large.close)
        await tasks.close()
        if stop_admin is not None:
            await loop.run_in_executor(None, stop_admin)
    log.info("router_stopped")
    return stop.exit_status
