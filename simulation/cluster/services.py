"""The daemons and the gRPC service of a simulated node, wired as in node.process.wiring."""

from collections.abc import Callable, Mapping
from typing import Any

from node.background.expiry import ExpirySweeper
from node.background.leaders import LeaderDaemon
from node.background.replica_mover import ReplicaDaemon
from node.encryption.upkeep import EncryptionUpkeep
from node.process.grpc_service import NodeService
from node.process.router_streams import RouterStreams
from node.process.status_service import StatusService
from node.relay.wiring import NodeRelay
from node.storage.replica_sizes import Disk, Share, Size
from runtime.machine import Machine
from runtime.pacing import Pacer
from runtime.tasks import TaskOwner
from simulation.cluster.disk import SimulatedStore
from simulation.cluster.held_reports import HeldReports, LateControlLoop
from simulation.cluster.process import Process
from simulation.cluster.read_checks import watched_pipe
from simulation.network.pipes import Pipes, Server
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2, data_pb2, services


async def _run_inline[T](work: Callable[..., T], /, *arguments: Any) -> T:
    return work(*arguments)


class _MemoryFiles:
    """Implements node.encryption.upkeep.StoreFiles. In memory, obsolete data survives only until the next sync."""

    is_waiting_for_scan = False

    def __init__(self, store: SimulatedStore) -> None:
        self._store = store

    async def purge(self) -> None:
        self._store.flush()

    def old_copies(self) -> list[str]:
        return []


class _CountedUpkeep(EncryptionUpkeep):
    """An EncryptionUpkeep that counts the steps in which it rewrites the store.

    The first step of a rewrite is not counted, because it truncates the logs and does not check for disk space.
    """

    def __init__(self, process: Process, tasks: TaskOwner) -> None:
        super().__init__(process.host, process.store, _MemoryFiles(process.machine.store), _run_inline, tasks)
        self._process = process
        self._is_unfinished = False

    async def _step(self) -> None:
        self._process.rewrite_steps += self._is_unfinished and bool(self._store.to_rewrite)
        await super()._step()
        self._is_unfinished = bool(self._store.to_rewrite)


class NodeServices:
    """The daemons and service of one node process. Must be created on that process's loop."""

    def __init__(
        self,
        process: Process,
        settings: ClusterSettings,
        founding: catalog_pb2.Catalog,
        pipes: Pipes,
        held_reports: HeldReports,
        is_growing: Callable[[], bool],
    ) -> None:
        host, machine = process.host, process.machine
        clock = machine.clock
        tasks = TaskOwner(host.stop_process)
        leaders = LeaderDaemon(
            host,
            clock,
            founding,
            lambda peer: machine.network.is_connected(process.node_id, peer),
        )
        upkeep = _CountedUpkeep(process, tasks)

        def sizes(shares: Mapping[int, Share]) -> dict[int, Size]:
            """Report each partition as just over the split size, so that the node measures its rows."""
            return {one: Size(memtable_bytes=machine.knobs.automatic_split_bytes + 1) for one in shares if is_growing()}

        disk = Disk(sizes, host.space.spare_bytes)
        relay = NodeRelay(host, founding.cluster_id, process.directories, clock, pipes.open_channel(process), tasks)
        control = LateControlLoop(host, clock, upkeep, relay.detours, pipes.open_channel(process), disk=disk)
        control.held_reports = held_reports
        sweeper = ExpirySweeper(host, clock, settings.background.ttl_sweep_interval_ms / 1000)
        in_flight_max = settings.limits.operations_in_flight_max
        routers = RouterStreams(host, control, az=machine.az, pacer=Pacer(0), in_flight_max=in_flight_max)
        statuses = StatusService(
            host,
            control,
            az=machine.az,
            clock=clock,
            connected_peers=lambda: sorted(host.manager.connected_peers),
            is_disk_full=lambda: machine.store.is_full,
        )
        service = NodeService(
            host, control, sweeper, routers, statuses, clock=clock, open_channel=pipes.open_channel(process)
        )
        process.status, process.expiry_clock = statuses.own_status, sweeper._steady_clock
        tasks.start("control", control.run())
        tasks.start("leaders", leaders.run())
        tasks.start("replicas", ReplicaDaemon(host, clock, lambda: control.confirmed_at, control.changed).run())
        tasks.start("expiry", sweeper.run())
        if machine.knobs.automatic_split_bytes:
            tasks.start("split-watch", control.split_watch.run(Machine(), process.store))
        pipe = watched_pipe(process, routers.pipe)
        relays = relay.handlers(pipe, service.report)
        pipes.serve(
            machine.address,
            Server(
                process,
                {
                    services.DATA_PIPE: (data_pb2.RouterFrame.FromString, pipe),
                    **{path: (data_pb2.RelayFrame.FromString, handler) for path, handler in relays.items()},
                    services.CONTROL_REPORTS: (data_pb2.NodeReport.FromString, services.repeated(service.report)),
                },
                {
                    services.ADMIN_MOVE: (data_pb2.MoveRequest.FromString, service.move),
                    services.ADMIN_SPLIT: (data_pb2.SplitRequest.FromString, service.splitting.split),
                    services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, statuses.status),
                    services.ADMIN_SET_NODE: (catalog_pb2.ChangeNode.FromString, service.membership.set_node),
                    services.CONTROL_JOIN: (data_pb2.JoinRequest.FromString, service.membership.join),
                },
            ),
        )
