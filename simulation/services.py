"""What runs on a node beside its host: the daemons and the service that routers and other nodes talk to.

Attached by simulation.cluster to every node process that starts. Invariant: wired as node.process does it; only
channels and clocks are of the simulation.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from node.background.expiry import ExpirySweeper
from node.background.leaders import LeaderDaemon
from node.background.replicas import ReplicaDaemon
from node.encryption.upkeep import EncryptionUpkeep
from node.service import NodeService
from node.storage.memory import MemoryStore
from runtime.pacing import Pacer
from runtime.tasks import TaskOwner
from simulation.pipes import Pipes, Server
from simulation.process import Process
from simulation.splits.held_reports import HeldReports, LateTableDaemon
from topology.catalog import bootstrap_catalog
from topology.settings import ClusterSettings
from wire import catalog_pb2, data_pb2, services

T = TypeVar("T")


async def _at_once(work: Callable[..., T], /, *arguments: Any) -> T:
    return work(*arguments)


class _MemoryFiles:
    """node.encryption.upkeep.StoreFiles. A store in memory keeps obsolete data only in batches that are not synced."""

    is_waiting_for_scan = False

    def __init__(self, store: MemoryStore) -> None:
        self._store = store

    async def purge(self) -> None:
        self._store.sync()

    def old_copies(self) -> list[str]:
        return []


class NodeServices:
    """Daemons and service of one node process; made on its loop."""

    def __init__(
        self, process: Process, settings: ClusterSettings, cluster_id: str, pipes: Pipes, held_reports: HeldReports
    ) -> None:
        host, machine = process.host, process.machine
        clock = machine.clock
        tasks = TaskOwner(host.stop_process)
        leaders = LeaderDaemon(
            host,
            clock,
            bootstrap_catalog(settings, cluster_id),
            lambda peer: machine.network.is_connected(process.node_id, peer),
        )
        upkeep = EncryptionUpkeep(host, process.store, _MemoryFiles(machine.store), _at_once, tasks)
        tables = LateTableDaemon(host, clock, upkeep, pipes.open_channel(process))
        tables.held_reports = held_reports
        replicas = ReplicaDaemon(host, clock, lambda: tables.confirmed_at, tables.changed)
        sweeper = ExpirySweeper(host, clock, settings.background.ttl_sweep_interval_ms / 1000)
        service = NodeService(
            host,
            tables,
            sweeper,
            az=machine.az,
            cluster_id=cluster_id,
            clock=clock,
            pacer=Pacer(0),
            operations_in_flight_max=settings.limits.operations_in_flight_max,
            connected_peers=list,
        )
        tasks.start("tables", tables.run())
        tasks.start("leaders", leaders.run())
        tasks.start("replicas", replicas.run())
        tasks.start("expiry", sweeper.run())
        pipes.serve(
            machine.address,
            Server(
                process,
                {
                    services.DATA_PIPE: (data_pb2.RouterFrame.FromString, service.pipe),
                    services.CONTROL_REPORTS: (data_pb2.NodeReport.FromString, services.repeated(service.report)),
                },
                {
                    services.CONTROL_REPORT: (data_pb2.NodeReport.FromString, service.report),
                    services.ADMIN_MOVE: (data_pb2.MoveRequest.FromString, service.move),
                    services.ADMIN_SPLIT: (data_pb2.SplitRequest.FromString, service.splitting.split),
                    services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, service.status),
                    services.ADMIN_SET_NODE: (catalog_pb2.ChangeNode.FromString, service.membership.set_node),
                    services.CONTROL_JOIN: (data_pb2.JoinRequest.FromString, service.membership.join),
                },
            ),
        )
