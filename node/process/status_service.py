"""The gRPC handlers that describe a node: its status, its transactions and the Raft state of its replicas."""

import math
import os
from collections.abc import Callable, Mapping
from typing import Any

import grpc
import grpc.aio

from node.background.control_loop import ControlLoop
from node.faults.injector import FaultInjector
from node.hosting.host import NodeHost
from node.monitoring import raft_report, transaction_report
from node.monitoring.stream_report import largest_streams, recent_reads
from node.storage.replica_sizes import Size
from runtime import compiled
from runtime.clock import Clock, event_clock
from topology.base.tunables import delays_of
from topology.placement.nodes import layout_of
from wire import data_pb2
from wire.levels import LEVEL


class StatusService:
    def __init__(
        self,
        host: NodeHost,
        control: ControlLoop,
        *,
        az: str,
        clock: Clock,
        connected_peers: Callable[[], list[str]],
        is_disk_full: Callable[[], bool],
        faults: FaultInjector | None = None,
        damage: str = "",
        settings_json: bytes = b"",
        first_directories: Mapping[str, int] | None = None,
    ) -> None:
        """`damage` describes store damage found at startup. `settings_json` is sent to joining nodes."""
        self._host = host
        self._control = control
        self._az = az
        self._cluster_id = host.settings.cluster_id
        self._clock = clock
        self._connected_peers = connected_peers
        self._is_disk_full = is_disk_full
        self._faults = faults
        self._damage = damage
        self._started_at = clock.monotonic()
        self._settings_json = settings_json
        self._first_directories = first_directories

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
            hung_disk_operation=host.disk_health.hung_operation,
            has_slow_disk=host.disk_health.is_slow,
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
        if host.catalog is not None:
            status.active_faults.extend(self._faults.describe().faults if self._faults is not None else ())
            status.delays.CopyFrom(delays_of(host.catalog))
            status.slow_disk_s_left = math.ceil(host.disk_health.slow_s_left)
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
