"""Registers the gRPC services of a node, and serves node reports and the commands of operators."""

import asyncio
from typing import Any

import grpc
import grpc.aio

from node.background.control_loop import ControlLoop
from node.background.expiry import FORCED_PAUSE_S, ExpirySweeper
from node.faults.injector import FaultInjector
from node.hosting.host import NodeHost
from node.hosting.own_entries import commit_own
from node.membership.joining import OpenChannel
from node.membership.service import MembershipService
from node.monitoring.comparison import ComparisonService
from node.process.router_streams import RouterStreams
from node.process.status_service import StatusService
from node.splitting.service import SplitService
from runtime.clock import Clock
from topology.placement import moves
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2, services
from wire.levels import LEVEL


class NodeService:
    """The handlers of the Data, Admin and Control services."""

    def __init__(
        self,
        host: NodeHost,
        control: ControlLoop,
        sweeper: ExpirySweeper,
        routers: RouterStreams,
        statuses: StatusService,
        *,
        clock: Clock,
        open_channel: OpenChannel,
        faults: FaultInjector | None = None,
    ) -> None:
        """If `faults` is given, router streams, reports and forwarded joins pass through fault injection."""
        self._host = host
        self._control = control
        self._sweeper = sweeper
        self._routers = routers
        self._statuses = statuses
        self._faults = faults
        cluster_id = host.settings.cluster_id
        shape_call = faults.links.dial_report if faults is not None else None
        self.membership = MembershipService(host, cluster_id, self._commit, open_channel, shape_call)
        self.splitting = SplitService(host, self._commit)
        self._comparisons = ComparisonService(host, cluster_id, clock)

    def handlers(self) -> list[grpc.GenericRpcHandler]:
        """Return the gRPC handlers to register with the server."""
        pipe: services.StreamHandler = self._routers.pipe
        report: services.UnaryHandler = self.report
        join: services.UnaryHandler = self.membership.join
        if self._faults is not None:
            pipe = self._faults.links.accept_routers(pipe)
            report = self._faults.links.accept_reports(report, lambda request: str(request.node_id))
            join = self._faults.links.accept_reports(join, lambda request: str(request.forwarded_by))
        reports, statuses = services.repeated(report), services.repeated(self._statuses.status)
        return [
            services.stream_handler(services.DATA_PIPE, data_pb2.RouterFrame.FromString, pipe),
            services.stream_handler(services.CONTROL_REPORTS, data_pb2.NodeReport.FromString, reports),
            services.stream_handler(services.ADMIN_STATUSES, data_pb2.StatusRequest.FromString, statuses),
            *services.unary_handlers(
                {
                    services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, self._statuses.status),
                    services.ADMIN_TRANSFER: (data_pb2.TransferRequest.FromString, self.transfer),
                    services.ADMIN_SWEEP: (data_pb2.SweepRequest.FromString, self.sweep),
                    services.ADMIN_SET_INDEX_DELAY: (data_pb2.IndexDelayRequest.FromString, self.set_index_delay),
                    services.ADMIN_TUNE: (catalog_pb2.Tuning.FromString, self.tune),
                    services.ADMIN_ROLL_OVER: (catalog_pb2.RollOverStream.FromString, self.roll_over),
                    services.ADMIN_MOVE: (data_pb2.MoveRequest.FromString, self.move),
                    services.ADMIN_SPLIT: (data_pb2.SplitRequest.FromString, self.splitting.split),
                    services.ADMIN_SET_NODE: (catalog_pb2.ChangeNode.FromString, self.membership.set_node),
                    services.CONTROL_JOIN: (data_pb2.JoinRequest.FromString, join),
                    services.ADMIN_FINISH_UPGRADE: (data_pb2.FinishUpgradeRequest.FromString, self.finish_upgrade),
                    services.ADMIN_TRANSACTIONS: (data_pb2.TransactionsRequest.FromString, self._statuses.transactions),
                    services.ADMIN_RAFT: (data_pb2.RaftRequest.FromString, self._statuses.raft),
                    services.ADMIN_COMPARE: (data_pb2.CompareRequest.FromString, self._comparisons.compare),
                    # Release 2b5cd3b2 reports this way until it has a catalog.
                    services.CONTROL_REPORT: (data_pb2.NodeReport.FromString, report),
                }
            ),
        ]

    async def transfer(
        self, request: data_pb2.TransferRequest, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.TransferReply:
        """Transfer leaderships and wait for the result, at most as long as a transfer may pause writes."""
        led = self._host.led_groups()
        wanted = led if request.all else [group_id for group_id in led if group_id == request.partition]
        return await transfer_all(self._host, wanted, request.target or None, TRANSFER_S, "an operator requested it")

    async def sweep(
        self, request: data_pb2.SweepRequest, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.SweepReply:
        """Run a TTL sweep of the partitions that this node leads, and respond when it has finished."""
        return await self._sweeper.sweep(FORCED_PAUSE_S, only=request.partitions)

    async def set_index_delay(
        self, request: data_pb2.IndexDelayRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.IndexDelayReply:
        """Set the artificial delay of global index updates, and wait briefly until every live node has it."""
        if not self._leads_catalog():
            return data_pb2.IndexDelayReply(accepted=False, leader=self._catalog_leader())
        command = catalog_pb2.CatalogCommand()
        command.set_index_delay.index_delay_ms = request.index_delay_ms
        await self._commit(command, context)
        await self._until_served(self._control.notable_version)
        return data_pb2.IndexDelayReply(accepted=True)

    async def tune(
        self, request: catalog_pb2.Tuning, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.TuneReply:
        """Override or restore a setting of cluster.yaml, and wait briefly until every live node has the change."""
        return await self._command(catalog_pb2.CatalogCommand(tune=request), context)

    async def roll_over(
        self, request: catalog_pb2.RollOverStream, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.TuneReply:
        """Request new shards for a table's stream. The response can arrive before the shards exist."""
        return await self._command(catalog_pb2.CatalogCommand(roll_over_stream=request), context)

    async def _command(
        self, command: catalog_pb2.CatalogCommand, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.TuneReply:
        if not self._leads_catalog():
            return data_pb2.TuneReply(accepted=False, leader=self._catalog_leader())
        await self._commit(command, context)
        await self._until_served(self._control.notable_version)
        return data_pb2.TuneReply(accepted=True)

    async def move(
        self, request: data_pb2.MoveRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.MoveReply:
        """Set a partition's target replicas. Responds once the catalog has the target, before the replicas move."""
        catalog = self._host.catalog
        if not self._leads_catalog() or catalog is None:
            return data_pb2.MoveReply(accepted=False, leader=self._catalog_leader())
        moved = moves.find(catalog, request.partition)
        if moved is None:
            return data_pb2.MoveReply(accepted=False, reason=f"there is no partition {request.partition}")
        command = catalog_pb2.MovePartition(
            partition=request.partition, target_replicas=request.target_replicas, if_generation=moved.generation
        )
        checked = moves.with_target(moved, command, catalog.nodes)
        if checked.outcome != catalog_pb2.CATALOG_OK:
            return data_pb2.MoveReply(accepted=False, reason=checked.reason)
        await self._commit(catalog_pb2.CatalogCommand(move_partition=command), context)
        now = moves.find(self._host.catalog or catalog, request.partition)
        if now is None or set(moves.wanted_replicas(now)) != set(request.target_replicas):
            return data_pb2.MoveReply(accepted=False, reason="its replicas or its target changed at the same time")
        return data_pb2.MoveReply(accepted=True)

    async def finish_upgrade(
        self, request: data_pb2.FinishUpgradeRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.FinishUpgradeReply:
        """Raise the cluster level to this release's level, if every node and router supports it."""
        catalog = self._host.catalog
        if not self._leads_catalog() or catalog is None:
            return data_pb2.FinishUpgradeReply(accepted=False, leader=self._catalog_leader())
        if catalog.level < LEVEL:
            behind = self._control.processes_behind(request.without)
            if behind:
                return data_pb2.FinishUpgradeReply(accepted=False, reason=", ".join(behind), level=catalog.level)
            await self._commit(catalog_pb2.CatalogCommand(set_level=catalog_pb2.SetLevel(level=LEVEL)), context)
        return data_pb2.FinishUpgradeReply(accepted=True, level=max(catalog.level, LEVEL))

    def _leads_catalog(self) -> bool:
        partition = self._host.replicas.get(CATALOG_PARTITION)
        return partition is not None and partition.group.is_ready_leader

    def _catalog_leader(self) -> str:
        partition = self._host.replicas.get(CATALOG_PARTITION)
        return (partition.group.leader_id if partition is not None else None) or ""

    async def _commit(self, command: catalog_pb2.CatalogCommand, context: grpc.aio.ServicerContext[Any, Any]) -> None:
        """Commit a command to the catalog, or abort the call. A retry is harmless even if the outcome was unknown."""
        if not await commit_own(self._host, CATALOG_PARTITION, log_pb2.LogEntry(catalog_commands=[command])):
            await context.abort(grpc.StatusCode.UNAVAILABLE, "leadership was lost during the request")

    async def _until_served(self, version: int) -> None:
        """Wait until every live node and router has catalog `version`, or for SERVED_S in case a process died."""
        for _ in range(int(SERVED_S / _STEP_S)):
            if self._control.served_version() >= version:
                return
            await asyncio.sleep(_STEP_S)

    async def report(
        self, request: data_pb2.NodeReport, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.NodeReportReply:
        return self._control.take_report(request)


# The timeouts for an operator's leadership transfer and for a catalog to reach all nodes, and the poll interval.
TRANSFER_S = 1.0
SERVED_S = 2.0
_STEP_S = 0.02


async def transfer_all(
    host: NodeHost, groups: list[int], target: str | None, within_s: float, reason: str = "it is shutting down"
) -> data_pb2.TransferReply:
    """Transfer the leadership of `groups`, and wait at most `within_s` until this node leads none of them.

    Returns early if all followers refuse, as they do when the whole cluster stops. A transfer that was abandoned
    because no follower caught up in time is restarted.
    """
    for _ in range(int(within_s / _STEP_S)):
        still_led = set(groups) & set(host.led_groups())
        if not any(host.group(group_id).members.transfer_candidates for group_id in still_led):
            break
        for group_id in still_led:
            host.start_transfer(group_id, target, reason)
        await asyncio.sleep(_STEP_S)
    still = sorted(set(groups) & set(host.led_groups()))
    return data_pb2.TransferReply(transferred=len(groups) - len(still), still_leading=still)
