"""Wires up a node process and runs it: the host, peer links, gRPC services, metrics and background daemons.

On SIGTERM or SIGINT the node transfers its leaderships before it stops.
"""

import asyncio
import functools
import os
import random
import signal
import sys
from pathlib import Path

import grpc
import grpc.aio
from prometheus_client import CollectorRegistry, ProcessCollector

from node.background.compaction import keep_compacting
from node.background.control_loop import ControlLoop
from node.background.expiry import ExpirySweeper
from node.background.leaders import LeaderDaemon
from node.background.leaving import leave
from node.background.replica_mover import ReplicaDaemon
from node.base.counters import NodeMetrics
from node.base.disk_space import has_free_space
from node.base.interfaces import HostSettings
from node.base.memory_budget import MemoryPlan
from node.encryption.keys import FILE_NAME as KEY_FILE
from node.encryption.keys import StoreKeys
from node.encryption.purge import FilePurger
from node.encryption.store import EncryptedStore
from node.encryption.upkeep import EncryptionUpkeep
from node.faults.injector import FaultInjector
from node.faults.service import FaultService
from node.hosting.host import NodeHost
from node.hosting.node_directory import store_nodes, stored_nodes
from node.hosting.timer import HostTimer
from node.membership.enrollment import shared_settings
from node.membership.founding import FirstDirectories, identify_directory
from node.membership.home import removal_mark
from node.membership.joining import describe
from node.monitoring.host_metrics import Families, HostCollector, read_host
from node.monitoring.readiness import Readiness
from node.monitoring.store_metrics import StoreCollector
from node.process.configuration import EXIT_UNSAFE, EXIT_USAGE, StartOptions, host_settings
from node.process.grpc_service import NodeService, transfer_all
from node.process.router_streams import RouterStreams
from node.process.status_service import StatusService
from node.process.uv_loop import UvLoop
from node.relay.wiring import NodeRelay
from node.storage.boots import has_lost_power, record_boot
from node.storage.compactor import Compactor, gauge_of
from node.storage.damaged_store import copy_aside, is_damage, note_damage, rebuild_begun
from node.storage.identity import DataMismatch, claim, identity_in, raise_format
from node.storage.replica_sizes import Disk, estimate
from node.storage.rocks import RocksStore
from replication.invariants import RaftInvariantBroken
from replication.ports import Store
from replication.transport.grpc import PeerLink, PeerLinks, PeerService
from runtime import compiled, logs
from runtime.clock import Clock, SystemClock
from runtime.files import write_atomically
from runtime.garbage import end_start_up
from runtime.machine import this_machine
from runtime.pacing import Pacer
from runtime.root_key import RootKeyUnavailable
from runtime.tasks import TaskOwner
from topology.catalog.founding import bootstrap_catalog
from wire import replication_pb2, services
from wire.data_pb2 import RelayFrame
from wire.http2.server import PipeServer
from wire.http2.unary import UnaryChannel
from wire.metrics_port import serve_metrics

log = logs.get_logger()

# Log entries and request ids are long-lived. Collect in small batches: scanning 50,000 objects blocks for 20 ms.
_GC_THRESHOLDS = (2000, 1, 10_000)


def stop_now(error: BaseException, folder: Path | None = None, node_id: str = "NAME") -> None:
    """Exit immediately, without writing or sending anything more, because an invariant broke or the disk failed.

    Damage to the store is recorded in `folder`, because the next start might not detect it.
    """
    try:
        if isinstance(error, RootKeyUnavailable | DataMismatch):
            log.error("data_refused" if isinstance(error, DataMismatch) else "key_unavailable", reason=str(error))
            sys.stderr.flush()
            os._exit(EXIT_USAGE)
        if folder is not None and is_damage(error):
            log.error("store_damaged", folder=str(folder), reason=str(error))
            note_damage(folder, str(error))
        if isinstance(error, RaftInvariantBroken):
            way_out = f"run `trizone start {node_id} --rebuild`, which keeps this node's data for a bug report"
            log.error("node_stops", reason=f"{error}; {way_out}")
        else:
            log.error("node_stops", reason=str(error), exc_info=error)
        sys.stderr.flush()
    finally:
        os._exit(EXIT_UNSAFE)


def _claim(start: StartOptions, store: RocksStore, partitions: dict[int, tuple[str, ...]]) -> None:
    """Mark the store as this node's, or check that it is. Raises DataMismatch."""
    enrollment = start.enrollment
    is_member = enrollment is not None and enrollment.record.stage == "member"
    is_new = identity_in(store) is None
    if is_member and is_new and not (start.rebuild or store.cut):
        raise DataMismatch(
            f"node {start.node.id} is a member of the cluster, but {start.folder} is empty; "
            "if its data is lost, start it with --rebuild"
        )
    if is_cut := has_lost_power(store, start.boot_id):
        log.warning("power_cut", reason="the machine went down while this node ran with `durability: os`")
    claim(
        store,
        node_id=start.node.id,
        cluster_id=start.cluster_id,
        partitions=partitions,
        rebuild_nonce=random.SystemRandom().getrandbits(64) if start.rebuild else None,
        cut_nonce=random.SystemRandom().getrandbits(64) if is_cut or store.cut else None,
    )
    record_boot(store, start.boot_id if start.settings.durability == "os" else None)
    # The store itself now records that it is being rebuilt.
    rebuild_begun(start.folder)
    if enrollment is None:
        identify_directory(store, start.node.id, random.SystemRandom().getrandbits(63))
    else:
        if enrollment.layout.version > stored_nodes(store).version:
            store_nodes(store, enrollment.layout)
            raise_format(store, enrollment.layout.level)
            store.write_batch()
            store.sync()
        enrollment.reach("member")


class NodeProcess:
    def __init__(self, start: StartOptions, store: RocksStore, keys: StoreKeys, memory: MemoryPlan) -> None:
        settings, node = start.settings, start.node
        clock: Clock = SystemClock()
        host_store: Store = store
        # Created only if fault injection is enabled, so that it costs nothing otherwise.
        self.faults = FaultInjector(node.id, store, random.Random()) if start.fault_token else None
        if self.faults is not None:
            clock, host_store = self.faults.clock, self.faults.store
        catalog = bootstrap_catalog(settings, start.cluster_id)
        partitions = {partition.id: tuple(partition.replicas) for partition in catalog.partitions}
        _claim(start, store, partitions)
        encrypted = EncryptedStore(host_store, keys, memory.block_cache_bytes // 4)
        registry = CollectorRegistry()
        self.metrics = NodeMetrics(registry)
        damage = start.damage or store.cut
        self.metrics.store_damaged.set(bool(damage))
        self.registry, self.store, self.start = registry, store, start
        self.loop = UvLoop(Pacer(settings.replication.pacing_us // 4))
        self.links = PeerLinks()
        self.pacer = Pacer(settings.replication.pacing_us)
        self.stop = functools.partial(stop_now, folder=start.folder, node_id=node.id)
        self.host = self._create_host(host_settings(start, memory, partitions), encrypted, clock)
        self._directories = FirstDirectories(node.id, self.host.settings.founders, encrypted, self.stop)
        # From here on, damage stops the process. Callers could otherwise mistake it for one failed request.
        store.on_damage = encrypted.on_damage = self.stop

        self._clock, self._stopping = clock, asyncio.Event()
        self._tasks = TaskOwner(on_failure=self.stop)
        self._link_tasks: dict[str, asyncio.Task[None]] = {}
        self._open_channel = functools.partial(UnaryChannel, certificates=start.certificates)
        self._readiness = self._create_readiness()
        is_connected = self.host.manager.connected_peers.__contains__
        self.leaders = LeaderDaemon(self.host, clock, catalog, is_connected, self._readiness.routers_reach)
        self.host.space.gauge = gauge_of(store, start.folder)
        self._compactor = Compactor(store, self.host.space, SystemClock.monotonic)
        self._relay = self._create_relay()
        self.control = self._create_control_loop(encrypted)
        self.replicas = ReplicaDaemon(
            self.host, clock, lambda: self.control.confirmed_at, self.control.changed, self._readiness.routers_reach
        )
        self.sweeper = ExpirySweeper(self.host, clock, settings.background.ttl_sweep_interval_ms / 1000)
        in_flight_max = settings.limits.operations_in_flight_max
        self.routers = RouterStreams(self.host, self.control, az=node.az, pacer=self.pacer, in_flight_max=in_flight_max)
        self.statuses = self._create_statuses(damage)
        parts = self.host, self.control, self.sweeper, self.routers, self.statuses
        self.service = NodeService(*parts, clock=clock, open_channel=self._open_channel, faults=self.faults)
        self.peers = PeerService(
            node_id=node.id,
            cluster_id=start.cluster_id,
            peers=self.host.directory.peers,
            events=self.host,
            count_frame=self.metrics.peer_frames_in.inc,
            broken=self.stop,
            count_unknown=self.metrics.unknown_messages.inc,
            cluster_level=lambda: self.host.manager.level,
            on_peer_address=self.host.directory.note_address,
            compare_directories=self._directories.compare,
        )

    def _create_statuses(self, damage: str) -> StatusService:
        return StatusService(
            self.host,
            self.control,
            az=self.start.node.az,
            clock=self._clock,
            connected_peers=lambda: sorted(peer for peer, link in self.links.links.items() if link.is_up),
            is_disk_full=self._is_disk_full,
            faults=self.faults,
            damage=damage,
            settings_json=shared_settings(self.start.settings),
            first_directories=self._directories.ids,
        )

    def _is_disk_full(self) -> bool:
        return not has_free_space(self.start.folder) or (self.faults is not None and self.faults.store.is_full)

    def _create_host(self, settings: HostSettings, store: Store, clock: Clock) -> NodeHost:
        try:
            return NodeHost(
                settings,
                store=store,
                links=self.links,
                loop=self.loop,
                clock=clock,
                randomness=random.Random(),
                metrics=self.metrics,
                stop_process=self.stop,
                keep_copy=self._keep_copy if self.start.settings.storage.on_damage == "rebuild" else None,
            )
        except Exception:
            # Do not leave the sync thread running.
            self.loop.close()
            raise

    def _keep_copy(self) -> str:
        return str(copy_aside(self.start.folder, self.store.copy_to, KEY_FILE, SystemClock.wall_ms()))

    def _create_readiness(self) -> Readiness:
        return Readiness(
            lambda: self.statuses.own_status(),
            lambda address: describe([address], self._open_channel),
            self.host.directory.peers,
            self.host.directory.other_clocks,
            self._tasks,
        )

    def _create_control_loop(self, encrypted: EncryptedStore) -> ControlLoop:
        host, clock = self.host, self._clock
        disk = Disk(functools.partial(estimate, self.store), host.space.spare_bytes)
        purger = FilePurger(self.store, self.start.folder, self._compactor)
        upkeep = EncryptionUpkeep(host, encrypted, purger, asyncio.to_thread, self._tasks)
        detours, open_channel = self._relay.detours, self._open_channel
        if self.faults is None:
            return ControlLoop(host, clock, upkeep, detours, open_channel, disk=disk)
        return ControlLoop(host, clock, upkeep, detours, open_channel, self.faults.links.dial_report, disk=disk)

    def _create_relay(self) -> NodeRelay:
        parts = self.host, self.start.cluster_id, self._directories, self._clock, self._open_channel, self._tasks
        return NodeRelay(*parts) if self.faults is None else NodeRelay(*parts, self.faults.links.dial_relay)

    def _follow_directory(self) -> None:
        """Keep one link to each known node, and stop if this node was removed."""
        directory, links = self.host.directory, self.links.links
        for peer in links.keys() - directory.peers.keys():
            del links[peer]
            self._link_tasks.pop(peer).cancel()
        for peer, address in directory.peers.items():
            if peer in links:
                links[peer].address = address
            else:
                self.links.add(self._link_to(peer, address))
                self._link_tasks[peer] = self._tasks.start(f"link:{peer}", links[peer].run())
        if directory.is_removed:
            self._stopping.set()

    def _link_to(self, peer: str, address: str) -> PeerLink:
        return PeerLink(
            node_id=self.start.node.id,
            cluster_id=self.start.cluster_id,
            peer=peer,
            address=address,
            # The wall time in microseconds is larger than every epoch that an earlier process of this node used.
            first_epoch=SystemClock.wall_ms() * 1000,
            pacer=self.pacer,
            events=self.host,
            count_frame=self.metrics.peer_frames_out.inc,
            open_call=(services.peer_pipe if self.faults is None else self.faults.links.dial_peer(peer)),
            cluster_level=lambda: self.host.manager.level,
            own_address=self.start.node.address,
            certificates=self.start.certificates,
            first_directories=self._directories.ids,
        )

    def _handlers(self) -> tuple[grpc.GenericRpcHandler, ...]:
        pipe: services.StreamHandler = self.peers.pipe
        fault_handlers: list[grpc.GenericRpcHandler] = []
        relays = self._relay.handlers(self.routers.pipe, self.service.report)
        if self.faults is not None:
            pipe = self.faults.links.accept_peers(pipe)
            relays = {path: self.faults.links.accept_relays(path, handler) for path, handler in relays.items()}
            fault_handlers = FaultService(self.faults, self.start.fault_token).handlers()
            log.warning("fault_injection_enabled", reason="anyone with the fault token can disrupt this node")
        peers = services.stream_handler(services.PEER_PIPE, replication_pb2.PeerFrame.FromString, pipe)
        relayed = [services.stream_handler(path, RelayFrame.FromString, handler) for path, handler in relays.items()]
        return (*self.service.handlers(), peers, *relayed, *fault_handlers)

    def _read_gauges(self) -> Families:
        return read_host(self.host, self.links, self.faults.effects() if self.faults is not None else ())

    async def serve(self) -> None:
        """Run until SIGTERM or SIGINT, or until the cluster has removed this node."""
        if not self.host.directory.is_removed:
            await self._serve()
        self.loop.close()
        if self.host.directory.is_removed:
            log.warning("node_removed", reason="this node is no longer part of the cluster")
            if self.start.enrollment is not None:
                self.start.enrollment.reach("removed")
            else:
                write_atomically(removal_mark(self.start.folder), "This node was removed from its cluster.\n")

    async def _serve(self) -> None:
        node, settings, owner = self.start.node, self.start.settings, self._tasks
        certificates = self.start.certificates
        server = PipeServer(tls=certificates.server("h2", "required") if certificates is not None else None)
        server.add_generic_rpc_handlers(self._handlers())
        services.listen(server, node.bind_host, node.port)
        await server.start()
        self.registry.register(HostCollector(self._read_gauges, asyncio.get_running_loop().call_soon_threadsafe))
        self.registry.register(StoreCollector(self.store))
        ProcessCollector(registry=self.registry)
        stop_metrics = serve_metrics(
            self.registry,
            node.bind_host,
            node.metrics_port,
            certificates,
            settings.security.origins,
            self._readiness.reasons,
        )
        self.host.directory.on_changed = self._follow_directory
        self._follow_directory()
        owner.start("detours", self._relay.detours.run())
        owner.start("control", self.control.run())
        owner.start("leaders", self.leaders.run())
        owner.start("replicas", self.replicas.run())
        owner.start("expiry", self.sweeper.run())
        owner.start("split-watch", self.control.split_watch.run(this_machine(), self.store))
        owner.start("compaction", keep_compacting(self.store, self._compactor, self.host, SystemClock.monotonic))
        HostTimer(self.host, asyncio.get_running_loop().call_later)
        stop = self._stopping
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, stop.set)
        log.info(
            "node_serves",
            address=node.address,
            az=node.az,
            replicas=len(self.host.replicas),
            pid=os.getpid(),
            form=compiled.form(),
        )
        end_start_up(_GC_THRESHOLDS)
        await stop.wait()
        if self.start.leaves and not self.host.directory.is_removed:
            stop.clear()
            await leave(self.host, self.control, self._clock, stop)
        log.info("node_drains")
        if self.faults is not None:
            self.faults.close()
        self.leaders.draining = True
        self.host.refuse_leadership()
        reply = await transfer_all(self.host, self.host.led_groups(), None, settings.timeouts.drain_ms / 1000)
        log.info("node_drained", transferred=reply.transferred, still_leading=list(reply.still_leading))
        self.host.refuse_held()
        await server.stop(grace=0.2)
        self.host.directory.on_changed = lambda: None
        await owner.close()
        stop_metrics()
