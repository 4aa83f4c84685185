"""The gRPC services of a node: router streams, status, node reports and operator commands.

Invariant: frames carry batches of operations and responses, and no coroutine waits for a single operation.
"""

import asyncio
import math
import os
from collections.abc import AsyncIterator, Callable, Mapping
from functools import partial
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
from node.monitoring import raft_report, transaction_report
from node.monitoring.comparison import ComparisonService
from node.monitoring.stream_report import largest_streams, recent_reads
from node.sessions.router import QUEUED_BYTES_MAX, RouterSession, has_content
from node.splitting.service import SplitService
from node.storage.replica_sizes import Size
from runtime import compiled
from runtime.clock import Clock, event_clock
from runtime.logs import get_logger
from runtime.pacing import Pacer
from topology.base.tunables import delays_of
from topology.placement import moves
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.nodes import layout_of
from wire import catalog_pb2, data_pb2, log_pb2, services
from wire.http2 import direct
from wire.http2.unary import UnaryChannel
from wire.levels import (
    DISK_WAITS_LEVEL,
    FAULT_LIST_LEVEL,
    HUNG_DISKS_LEVEL,
    LEVEL,
    is_command_allowed,
    join_refusal,
    needs_finished_upgrade,
)

log = get_logger()


class NodeService:
    """The handlers of the Data, Admin and Control services."""

    def __init__(
        self,
        host: NodeHost,
        control: ControlLoop,
        sweeper: ExpirySweeper,
        *,
        az: str,
        cluster_id: str,
        clock: Clock,
        pacer: Pacer,
        operations_in_flight_max: int,
        connected_peers: Callable[[], list[str]],
        open_channel: OpenChannel = UnaryChannel,
        faults: FaultInjector | None = None,
        damage: str = "",
        is_disk_full: Callable[[], bool] = lambda: False,
        settings_json: bytes = b"",
        first_directories: Mapping[str, int] | None = None,
    ) -> None:
        """If `faults` is given, router streams, reports and forwarded joins pass through fault injection.

        `damage` describes store damage found at startup. `settings_json` is sent to joining nodes.
        """
        self._host = host
        self._control = control
        self._load = control.split_watch.meter
        self._sweeper = sweeper
        self._az = az
        self._cluster_id = cluster_id
        self._clock = clock
        self._pacer = pacer
        self._in_flight_max = operations_in_flight_max
        self._connected_peers = connected_peers
        self._faults = faults
        self._damage = damage
        self._is_disk_full = is_disk_full
        self._started_at = clock.monotonic()
        self._settings_json = settings_json
        self._first_directories = first_directories
        shape_call = faults.links.dial_report if faults is not None else None
        self.membership = MembershipService(host, cluster_id, self._commit, open_channel, shape_call)
        self.splitting = SplitService(host, self._commit)
        self._comparisons = ComparisonService(host, cluster_id, clock)

    def handlers(self) -> list[grpc.GenericRpcHandler]:
        """Return the gRPC handlers to register with the server."""
        pipe: services.StreamHandler = self.pipe
        report: services.UnaryHandler = self.report
        join: services.UnaryHandler = self.membership.join
        if self._faults is not None:
            pipe = self._faults.links.accept_routers(pipe)
            report = self._faults.links.accept_reports(report, lambda request: str(request.node_id))
            join = self._faults.links.accept_reports(join, lambda request: str(request.forwarded_by))
        reports, statuses = services.repeated(report), services.repeated(self.status)
        return [
            services.stream_handler(services.DATA_PIPE, data_pb2.RouterFrame.FromString, pipe),
            services.stream_handler(services.CONTROL_REPORTS, data_pb2.NodeReport.FromString, reports),
            services.stream_handler(services.ADMIN_STATUSES, data_pb2.StatusRequest.FromString, statuses),
            *services.unary_handlers(
                {
                    services.ADMIN_STATUS: (data_pb2.StatusRequest.FromString, self.status),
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
                    services.ADMIN_TRANSACTIONS: (data_pb2.TransactionsRequest.FromString, self.transactions),
                    services.ADMIN_RAFT: (data_pb2.RaftRequest.FromString, self.raft),
                    services.ADMIN_COMPARE: (data_pb2.CompareRequest.FromString, self._comparisons.compare),
                    services.CONTROL_REPORT: (data_pb2.NodeReport.FromString, report),
                }
            ),
        ]

    # ------------------------------------------------------------------ routers
    async def pipe(
        self, frames: AsyncIterator[data_pb2.RouterFrame], context: grpc.aio.ServicerContext[Any, Any]
    ) -> AsyncIterator[data_pb2.NodeFrame]:
        """Serve one router until its stream ends."""
        first = await anext(aiter(frames), None)
        if first is None:
            return
        node_hello = data_pb2.NodeHello(node_id=self._host.settings.node_id, az=self._az, cluster_id=self._cluster_id)
        node_hello.level = LEVEL
        if too_old := join_refusal(first.hello.level, self._host.level):
            log.error("router_too_old", router=first.hello.router_id, reason=too_old)
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, too_old)
        if first.hello.cluster_id != self._cluster_id:
            log.error("router_of_another_cluster", router=first.hello.router_id, cluster=first.hello.cluster_id)
            # Identify this node, but hide the cluster id, which would let the router connect.
            node_hello.cluster_id = "another"
            yield data_pb2.NodeFrame(hello=node_hello)
            return
        session = RouterSession(self._host.session_dirty, self._host.memory)
        session.router_id = first.hello.router_id
        session.az, session.via = first.hello.az, first.hello.via
        session.process_id = first.hello.process_id
        session.stream = first.hello.stream
        session.level = first.hello.level
        session.is_only_router = partial(self._control.is_only_router, session.router_id)
        yield data_pb2.NodeFrame(hello=node_hello, hybrid_time=self._host.hybrid_clock.reading())
        log.info("router_connected", router=session.router_id, az=first.hello.az)
        stream = direct.stream_of(frames)
        if stream is not None and not self._pacer.is_on:
            session.send_now = partial(self._send_now, session, stream)
        self._host.session_opened(session)
        self._take(session, first)
        reader = asyncio.ensure_future(self._read(session, frames))
        try:
            while not session.closed:
                await session.ready.wait()
                frame = session.take_frame()
                self._host.frame_taken(session)
                if self._stamp(session, frame):
                    yield frame
                # Pace a busy stream, so that each frame carries more responses. A single client never waits.
                if len(frame.results) > 1:
                    await self._pacer.pause()
        finally:
            reader.cancel()
            self._host.session_closed(session)
            self._control.changed()
            log.info("router_disconnected", router=session.router_id)

    def _stamp(self, session: RouterSession, frame: data_pb2.NodeFrame) -> bool:
        """Complete an outgoing frame and count it. Return False if it is empty and need not be sent."""
        if not has_content(frame):
            return False
        frame.hybrid_time = self._host.hybrid_clock.reading()
        if session.waiting_for_disk and self._host.level >= DISK_WAITS_LEVEL:
            frame.waiting_for_disk = session.waiting_for_disk
        self._host.metrics.router_frames_out.inc()
        return True

    def _send_now(self, session: RouterSession, stream: direct.Sender) -> bool:
        if not stream.can_send:
            return False
        frame = session.take_frame()
        if self._stamp(session, frame):
            stream.send(frame.SerializeToString())
        return True

    async def _read(self, session: RouterSession, frames: AsyncIterator[data_pb2.RouterFrame]) -> None:
        def take(frame: data_pb2.RouterFrame) -> None:
            self._host.metrics.router_frames_in.inc()
            self._take(session, frame)

        try:
            await direct.for_each(frames, take)
        except grpc.aio.AioRpcError as error:
            log.info("router_stream_failed", router=session.router_id, code=error.code().name)
        finally:
            session.closed = True
            session.ready.set()

    def _take(self, session: RouterSession, frame: data_pb2.RouterFrame) -> None:
        if frame.catalog_version > session.catalog_version:
            self._control.router_advanced(session.catalog_version, frame.catalog_version)
            session.catalog_version = frame.catalog_version
        if frame.wants_whole_catalog:
            self._host.resend_catalog(session)
        if frame.HasField("ping"):
            session.pong(frame.ping, self._host.latency_watch.lag.seconds)
        # Copy to a list, because iterating over a protobuf repeated field ends with a costly exception.
        operations = frame.operations[:]
        if not operations:
            return
        if frame.is_encrypting:
            self._host.expect_encryption()
        self._host.metrics.frame_operations.observe(len(operations))
        self._load.countdown -= len(operations)
        if self._load.countdown < 0:
            self._load.sample(operations)
        is_full = session.queued_bytes >= QUEUED_BYTES_MAX or not self._host.memory.has_capacity(0)
        capacity = 0 if is_full else self._in_flight_max - session.in_flight
        if len(operations) <= capacity:
            self._host.operations_arrived(session, operations)
            return
        self._host.operations_arrived(session, operations[: max(0, capacity)])
        self._host.memory.pushed_back += is_full
        for operation in operations[max(0, capacity) :]:
            session.in_flight += 1
            session.refuse(operation.id, data_pb2.OVERLOADED)

    # ------------------------------------------------------------------ administration
    async def status(
        self, request: data_pb2.StatusRequest, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.NodeStatus:
        if request.hurry:
            self._host.hurry()
        return self.own_status(with_settings=request.with_settings)

    def own_status(self, *, with_settings: bool = False) -> data_pb2.NodeStatus:
        """Return the status of this node and its replicas."""
        host = self._host
        status = data_pb2.NodeStatus(
            node_id=host.settings.node_id,
            az=self._az,
            cluster_id=self._cluster_id,
            catalog_version=host.catalog_version,
            connected_peers=self._connected_peers(),
            uptime_s=self._clock.monotonic() - self._started_at,
            pid=os.getpid(),
            # A router's worker connects with the router's id, so count distinct ids.
            connected_routers=len({session.router_id for session in host.sessions}),
            fault_injection=self._faults is not None,
            faults=self._faults.texts() if self._faults is not None else (),
            damage=self._damage,
            disk_full=self._is_disk_full(),
            hung_disk_operation=host.hung_operation if host.level >= HUNG_DISKS_LEVEL else None,
            has_slow_disk=host.has_slow_disk and host.level >= HUNG_DISKS_LEVEL,
            waiting_for_space=host.space.waiting_jobs(),
            cluster_level=host.level,
            program_level=LEVEL,
            compiled=compiled.form() == compiled.COMPILED,
            layout=layout_of(host.catalog) if host.catalog is not None else None,
            settings_json=self._settings_json if with_settings else b"",
            founders_met=sorted(host.directory.founders_met),
            first_directories=self._first_directories,
            encryption=self._control.encryption.status(),
            throttling=host.catalog.throttling if host.catalog is not None else (),
            diverged=host.diverged.found,
        )
        for session in host.sessions:
            status.routers.add(router_id=session.router_id, catalog_version=session.catalog_version)
        host.latency_watch.describe(status, host.sessions)
        if host.level >= FAULT_LIST_LEVEL and host.catalog is not None:
            status.active_faults.extend(self._faults.describe().faults if self._faults is not None else ())
            status.delays.CopyFrom(delays_of(host.catalog))
            status.slow_disk_s_left = math.ceil(host.slow_disk_s_left)
        # A router's newest stream is its current one.
        detours = {session.router_id: session.via for session in host.sessions if not session.is_outdated}
        status.detours.update({name: via for name, via in (detours | self._control.detours.via).items() if via})
        self._add_replicas(status)
        return status

    def _add_replicas(self, status: data_pb2.NodeStatus) -> None:
        host, catalog = self._host, self._host.catalog
        streams = host.catalog_records.streams.by_id
        targets = {placed.id: placed.target_replicas for placed in catalog.partitions} if catalog is not None else {}
        for group_id, partition in host.replicas.items():
            group = host.group(group_id).status()
            status.replicas.add(
                partition=group_id,
                role=group.role,
                leader=group.leader or "",
                term=group.term,
                commit_index=group.commit_index,
                applied_index=group.applied_index,
                last_index=group.last_index,
                first_index=group.first_index,
                match_index=group.match_index,
                index_backlog_records=partition.index_backlog if group.role == "leader" else 0,
                index_lag_ms=partition.index_lag_ms() if group.role == "leader" else 0,
                voters=group.membership.voters,
                pair=group.membership.pair,
                learners=group.membership.learners,
                target_replicas=targets.get(group_id, ()),
                missing_since_ms=host.group(group_id).journal.missing_since_ms,
                history_bytes=partition.state.history.size_bytes,
                history_bytes_max=host.replicas.history_bytes_max,
                stream_bytes=largest_streams(partition.state.history, streams),
                stream_read_ago_ms=recent_reads(partition.state.history, streams, self._clock.monotonic()),
                copies=self._copies(group_id),
                written_index=partition.state.written_index,
                disagrees_with=sorted(partition.group.checks.disagreeing),
                awaits_catalog=partition.awaits_catalog,
            )
        self._control.split_watch.describe(status.replicas)

    def _copies(self, group_id: int) -> list[data_pb2.CopyProgress]:
        sending = self._host.group(group_id).snapshot_progress()
        keys = self._control.membership.sizes().get(group_id, Size()).keys if sending else 0
        return [
            data_pb2.CopyProgress(node_id=peer, sent_bytes=sent_bytes, percent=min(99, 100 * pairs // max(1, keys)))
            for peer, (sent_bytes, pairs) in sending.items()
        ]

    async def transactions(
        self, _request: data_pb2.TransactionsRequest, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.TransactionsReply:
        return transaction_report.report(self._host, self._cluster_id)

    async def raft(
        self, request: data_pb2.RaftRequest, _context: grpc.aio.ServicerContext[Any, Any]
    ) -> data_pb2.RaftReply:
        host = self._host
        wanted = sorted(host.replicas.keys() & set(request.partitions or host.replicas))
        return data_pb2.RaftReply(
            node_id=host.settings.node_id,
            cluster_id=self._cluster_id,
            now_s=event_clock(self._clock)(),
            replicas=[raft_report.replica_state(host.group(group_id), request.since_s) for group_id in wanted],
        )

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
        if not is_command_allowed(command, self._host.level):
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, needs_finished_upgrade("This command"))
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
