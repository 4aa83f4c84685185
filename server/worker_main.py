"""The entry point of a router's worker process: `python -m services DATA_FOLDER ROUTER_ID`.

The worker stops on SIGTERM or when its standard input closes. Before it exits for lack of work, it writes the last
catalog version that it saw back to that descriptor, for services.jobs.supervisor.
"""

import argparse
import asyncio
import os
import random
import signal
import socket
import sys
from pathlib import Path

import uvloop

from router.routing.discovery import NodeSources
from runtime import logs
from runtime.clock import SystemClock
from runtime.garbage import end_start_up, tune_allocator_for_tls
from runtime.tasks import TaskOwner
from server.cluster_files import load_cluster
from server.core import build_core
from server.features import job_kinds
from server.node_file import NodeOptions, add_node_options
from services.archive.locations import stores_of
from services.capacity.recorder import Recorder
from services.jobs.context import Context
from services.jobs.delivery_reports import RouterChannel
from services.jobs.worker import Worker
from topology.settings.cluster import ClusterSettings

# An archive run holds about 100,000 tuples, which the garbage collector would scan repeatedly with its defaults.
_GC_THRESHOLDS = (50_000, 20, 50)


async def serve(
    settings: ClusterSettings,
    cluster_id: str,
    folder: Path,
    router_id: str,
    node_sources: NodeSources,
    reports_descriptor: int | None,
) -> None:
    """Run jobs until none are left or the worker is told to stop."""
    loop, clock, channel = asyncio.get_running_loop(), SystemClock(), sys.stdin.fileno()

    def stop(*_reason: object) -> None:
        loop.remove_reader(channel)
        worker.stop()

    tasks = TaskOwner(stop)
    core = build_core(
        settings,
        router_id,
        cluster_id,
        tasks,
        clock=clock,
        rng=random.SystemRandom(),
        stores=stores_of(settings, folder),
        is_worker=True,
        node_sources=node_sources,
    )
    router = None
    if reports_descriptor is not None:
        _, router = await loop.create_unix_connection(RouterChannel, sock=socket.socket(fileno=reports_descriptor))
    worker = Worker(Context(core.cluster, folder, router_id, router), job_kinds())
    loop.add_signal_handler(signal.SIGTERM, stop)
    loop.add_reader(channel, stop)
    core.dispatcher.acknowledges_catalog = False
    core.dispatcher.start()
    core.cluster.part(Recorder).start()
    end_start_up(_GC_THRESHOLDS)
    try:
        if idle_version := await worker.run():
            os.write(channel, b"%d" % idle_version)
    finally:
        await core.cluster.part(Recorder).stop()
        core.dispatcher.close()
        await tasks.close()


def main() -> int:
    """Run the worker, and return the exit status."""
    parser = argparse.ArgumentParser(
        prog="python -m services", description="Run a background job worker. Routers start this process automatically."
    )
    parser.add_argument("folder", type=Path)
    parser.add_argument("router_id")
    parser.add_argument("--config", type=Path, help="the router's settings (default: cluster.yaml in the folder)")
    parser.add_argument("--reports", type=int, help="the descriptor of a socket for reports of deliveries to functions")
    add_node_options(parser)
    options = parser.parse_args()
    component = f"worker:{options.router_id}"
    logs.configure(component=component)
    try:
        settings, cluster_id = load_cluster(options.config or options.folder / "cluster.yaml")
        settings = settings.with_router_replicas([options.router_id])
        settings.router(options.router_id)
        logs.configure(component=component, level=settings.logging.level)
        if settings.security.certificates:
            tune_allocator_for_tls()
        node_options = NodeOptions(options.state or options.folder, options.join)
        sources = node_options.sources(options.router_id, cluster_id, is_worker=True)
        uvloop.run(serve(settings, cluster_id, options.folder, options.router_id, sources, options.reports))
    except Exception as error:
        # The worker shares the router's log, which must contain only JSON lines.
        logs.get_logger().error("worker_failed", exc_info=error)
        return 1
    return 0
