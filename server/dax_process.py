"""Wires, starts and stops the process of a cache node.

Invariant: the shutdown order lets requests finish. The node closes its client port, leaves the cache cluster, and then
closes its streams to the storage nodes.
"""

import asyncio
import random
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry, ProcessCollector

from dax.cache.links import Link
from dax.cache.node import CacheNode
from dax.cache.pipes import DialedLink
from dax.cache.record import StoredRecord
from dax.metrics import DaxCollector
from dax.peer_service import PeerService
from dax.serving.listener import DaxListener
from router import limits
from router.access.files import AccessFiles
from router.capacity.metrics import CapacityCollector
from router.operations.large import LargeCalls
from router.regions.region_check import reject_remote_regions
from router.routing.discovery import NodeSources
from runtime import compiled
from runtime.clock import ContinuousClock
from runtime.garbage import end_start_up, tune_allocator_for_tls
from runtime.logs import get_logger
from runtime.open_files import allow_open_files
from runtime.stopping import StopRequest
from runtime.system.memory import process_memory_bytes
from runtime.tasks import TaskOwner
from server.core import build_core
from services.archive.locations import stores_of
from services.capacity.recorder import Recorder
from services.kms.labels import LabelFollower
from services.router_core import RouterCore
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import CacheNodeSettings
from wire import services
from wire.dax_pb2 import DaxStatus
from wire.http2.server import PipeServer
from wire.metrics_port import serve_metrics

log = get_logger()

_GC_THRESHOLDS: Final = (50_000, 20, 50)
# The limit on connections from other cache nodes, routers and commands.
_PEER_CONNECTIONS_MAX: Final = 256


async def run(
    settings: ClusterSettings, own: CacheNodeSettings, cluster_id: str, folder: Path, node_sources: NodeSources
) -> int:
    """Serve until SIGTERM or SIGINT, and return the exit status. Raises OSError and UnusableFile."""
    stop = StopRequest()
    allow_open_files(settings.limits.connections_max + _PEER_CONNECTIONS_MAX + limits.OTHER_OPEN_FILES)
    async with AsyncExitStack() as stack:
        tasks = TaskOwner(stop.fail)
        stack.push_async_callback(tasks.close)
        core = build_core(
            settings,
            own.id,
            cluster_id,
            tasks,
            clock=ContinuousClock(),
            rng=random.SystemRandom(),
            stores=stores_of(settings, folder),
            memory_bytes=settings.limits.router_memory_bytes or process_memory_bytes(settings.processes_on(own.host)),
            is_worker=True,
            node_sources=node_sources,
        )
        await _start(settings, own, core, tasks, stack)
        end_start_up(_GC_THRESHOLDS)
        sys.setswitchinterval(limits.THREAD_SWITCH_INTERVAL_S)
        log.info("cache_node_started", form=compiled.form(), host=own.host, port=own.port, peer_port=own.peer_port)
        await stop.wait()
        log.info("cache_node_stopping")
    log.info("cache_node_stopped")
    return stop.exit_status


async def _start(
    settings: ClusterSettings, own: CacheNodeSettings, core: RouterCore, tasks: TaskOwner, stack: AsyncExitStack
) -> None:
    """Start the parts of the node, and push their shutdown callbacks onto `stack`."""
    cluster, certificates = core.cluster, core.dispatcher.certificates
    access = AccessFiles(settings.security.access_file, ()) if settings.security.access_file else None
    if certificates is not None:
        certificates.check(own.host)
        tune_allocator_for_tls()
    large = LargeCalls.on_threads(asyncio.get_running_loop())
    stack.push_async_callback(asyncio.to_thread, large.close)
    core.operations.read_in_threads(large)

    def dial(node_id: str) -> Link:
        return DialedLink(settings.dax.node(node_id).peer_address, certificates)

    def add_counts(status: DaxStatus) -> None:
        status.connections, status.attribute_lists = listener.connections, listener.attribute_lists

    node = CacheNode(settings, own.id, cluster.cluster_id, cluster.clock, StoredRecord(cluster.jobs), dial)
    listener = DaxListener(
        settings,
        own,
        node,
        cluster=cluster,
        operations=reject_remote_regions(core.operations, settings.regions),
        reaches_majority=cluster.reaches_majority,
        memory=core.memory,
        access=access,
        certificates=certificates,
        tasks=tasks,
    )
    service = PeerService(node, cluster.jobs, settings.dax, add_counts)
    tls = certificates.server("h2", "required") if certificates is not None else None
    peers = PipeServer(tls=tls, connections_max=_PEER_CONNECTIONS_MAX)
    peers.add_generic_rpc_handlers(service.handlers())
    services.listen(peers, own.bind_host, own.peer_port)
    stack.push_async_callback(peers.stop, None)
    await peers.start()
    registry = CollectorRegistry()
    ProcessCollector(registry=registry)
    registry.register(DaxCollector(listener.server, service.status))
    capacity = CapacityCollector(lambda: core.copy.tables)
    cluster.part(Recorder).listeners.append(capacity.add)
    registry.register(capacity)
    stop_metrics = serve_metrics(registry, own.bind_host, own.metrics_port, certificates, settings.security.origins)
    stack.push_async_callback(asyncio.to_thread, stop_metrics)

    core.dispatcher.start()
    stack.callback(core.dispatcher.close)
    cluster.part(Recorder).start()
    stack.push_async_callback(cluster.part(Recorder).stop)
    tasks.start("parameters", service.watch_parameters())
    if access is not None:
        tasks.start("access-files", access.watch())
        tasks.start("key-labels", LabelFollower(cluster, access).run())
    stack.push_async_callback(asyncio.wait, [tasks.start("cache-cluster", node.run())])
    stack.callback(node.stop)
    await listener.start()
    stack.push_async_callback(listener.stop, settings.timeouts.drain_ms)
