"""A cluster of four real hosts for tests of replica moves, driven step by step in virtual time.

Each message is encoded and decoded, and takes one step. A sync also takes one step. The test acts as the catalog's
leader and holds the real catalog state machine. Every node runs its own ReplicaDaemon.
"""

import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from prometheus_client import CollectorRegistry

from node.background.move_steps import partition_of, replica_commands, settled
from node.background.replica_mover import ReplicaDaemon
from node.base.counters import NodeMetrics
from node.base.interfaces import HostSettings
from node.hosting.host import NodeHost
from node.sessions.router import RouterSession
from node.storage.in_memory import MemoryStore
from replication.group import ReplicationSettings
from replication.messages import Message, decode, encode_into
from runtime.clock import ManualClock
from topology.catalog.founding import bootstrap_catalog
from topology.catalog.state_machine import CatalogState
from topology.settings.loader import load_settings
from wire import catalog_pb2, data_pb2, replication_pb2
from wire.levels import LEVEL

GROUP = 1
STEP_S = 0.01
ZONES = {"n1": "az-a", "n2": "az-b", "n3": "az-c", "n4": "az-c"}
TABLE_ID = 7
# The log keeps only a few entries, so a new replica needs a snapshot of several chunks.
SHORT_LOG = ReplicationSettings(append_window_entries=16, log_entries_kept=16, snapshot_chunk_bytes=64)


class Stopped(Exception):
    """Raised when a host stops its own process."""


@dataclass(slots=True)
class Machine:
    """A disk, and the process that runs on it."""

    node_id: str
    store: MemoryStore = field(default_factory=MemoryStore)
    host: NodeHost | None = None
    daemon: ReplicaDaemon | None = None
    incarnation: int = 0


class _LinksAndLoop:
    """The Links and Loop of one incarnation of a process. Callbacks of earlier incarnations are dropped."""

    def __init__(self, cluster: MovingCluster, machine: Machine) -> None:
        self._cluster = cluster
        self._machine = machine
        self._incarnation = machine.incarnation

    def _later(self, callback: Callable[[], None]) -> None:
        incarnation, machine = self._incarnation, self._machine
        self._cluster.queue.append(lambda: callback() if machine.incarnation == incarnation and machine.host else None)

    def flush(self) -> None:
        pass

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._later(callback)

    call_spaced = call_soon

    def sync_in_thread(self, _sync: Callable[[], None], ended: Callable[[BaseException | None], None]) -> None:
        covered, store = self._machine.store.unsynced_batches, self._machine.store

        def finish() -> None:
            store.sync_first(covered)
            ended(None)

        self._later(finish)

    def compute_in_thread(self, _thread, work, ended):
        self._later(lambda: ended(work()))

    def read_in_thread(self, work, ended):
        self._later(lambda: ended(work()))

    def send(self, target: str, group_id: int, message: Message) -> None:
        frame = replication_pb2.PeerFrame()
        encode_into(frame, group_id, message)
        self._cluster.post(self._machine.node_id, target, frame.SerializeToString())


class RecordingSession(RouterSession):
    """A router's session with one host, which collects the responses."""

    def __init__(self, host: NodeHost) -> None:
        super().__init__(host.session_dirty)
        self._host = host
        self._number = 0
        self.leaders: list[data_pb2.PartitionLeader] = []
        host.session_opened(self)

    def submit(self, kind: data_pb2.OperationKind, key: str, value: str = "", partition: int = GROUP) -> int:
        self._number += 1
        operation = data_pb2.Operation(
            id=self._number, partition=partition, kind=kind, table_id=TABLE_ID, key=key.encode(), item=value.encode()
        )
        self._host.operations_arrived(self, [operation])
        return self._number

    def responses(self) -> dict[int, data_pb2.Result]:
        """Return the responses since the last call, by operation id."""
        frame = self.take_frame()
        self.leaders.extend(frame.leaders)
        return {result.id: result for result in frame.results}


class MovingCluster:
    """Every partition starts on n1, n2 and n3. n4 is in the same zone as n3."""

    def __init__(self, seed: int = 1, replication: ReplicationSettings = SHORT_LOG) -> None:
        self.clock = ManualClock()
        self.random = random.Random(seed)
        self.queue: deque[Callable[[], None]] = deque()
        self.isolated: set[str] = set()
        self.without_routers: set[str] = set()
        self._replication = replication
        self.catalog = CatalogState()
        self.catalog.apply(catalog_pb2.CatalogCommand(bootstrap=catalog_pb2.Bootstrap(catalog=_initial_catalog())))
        self.machines = {node_id: Machine(node_id) for node_id in ZONES}
        for machine in self.machines.values():
            self.start(machine.node_id)

    # ------------------------------------------------------------------ processes and links
    def start(self, node_id: str) -> None:
        machine = self.machines[node_id]
        machine.incarnation += 1
        links_and_loop = _LinksAndLoop(self, machine)
        founding = [group.id for group in self.catalog.catalog.partitions if group.id and not group.parent]
        host = machine.host = NodeHost(
            HostSettings(
                node_id=node_id,
                partitions=dict.fromkeys(founding, ("n1", "n2", "n3")),
                replication=self._replication,
                proposals_in_flight_max=64,
                durable=True,
            ),
            store=machine.store,
            links=links_and_loop,
            loop=links_and_loop,
            clock=self.clock,
            randomness=random.Random(self.random.random()),
            metrics=NodeMetrics(CollectorRegistry()),
            stop_process=_stop,
        )
        machine.daemon = ReplicaDaemon(
            host, self.clock, lambda: float("inf"), lambda: None, lambda peer: peer not in self.without_routers
        )
        for peer in self.machines.values():
            if peer is not machine and peer.host is not None and not {node_id, peer.node_id} & self.isolated:
                host.peer_connected(peer.node_id)
                peer.host.peer_connected(node_id)
        host.take_remote_catalog(self.catalog.catalog)

    def crash(self, node_id: str, *, power_loss: bool = True) -> None:
        """Stop a process. With `power_loss`, a random number of its unsynced batches are lost."""
        machine = self.machines[node_id]
        written = machine.store.unsynced_batches
        machine.store = machine.store.crash(self.random.randint(0, written) if power_loss else written)
        machine.host = machine.daemon = None
        for peer in self.machines.values():
            if peer.host is not None:
                peer.host.peer_lost(node_id)
                peer.host.peer_disconnected(node_id)

    def isolate(self, node_id: str) -> None:
        """Cut all links of the node, and notify both ends of each link."""
        self.isolated.add(node_id)
        for peer in self._others(node_id):
            for host, lost in ((peer, node_id), (self.host(node_id), peer.settings.node_id)):
                host.peer_lost(lost)
                host.peer_disconnected(lost)

    def heal(self, node_id: str) -> None:
        self.isolated.discard(node_id)
        for peer in self._others(node_id):
            peer.peer_connected(node_id)
            self.host(node_id).peer_connected(peer.settings.node_id)

    def _others(self, node_id: str) -> list[NodeHost]:
        return [peer.host for peer in self.machines.values() if peer.node_id != node_id and peer.host is not None]

    def post(self, sender: str, target: str, frame: bytes) -> None:
        incarnation = self.machines[target].incarnation

        def deliver() -> None:
            machine = self.machines[target]
            if machine.host is not None and machine.incarnation == incarnation and not {sender, target} & self.isolated:
                for raw in replication_pb2.PeerFrame.FromString(frame).messages:
                    machine.host.message_arrived(sender, raw.group, decode(raw))

        self.queue.append(deliver)

    # ------------------------------------------------------------------ time
    def step(self) -> None:
        """Run the queued callbacks in order, advance the clock, and fire the timers of every node."""
        for _ in range(len(self.queue)):
            self.queue.popleft()()
        self.clock.advance(STEP_S)
        for machine in self.machines.values():
            if machine.host is not None and machine.daemon is not None:
                machine.host.timer()
                machine.daemon.drive()
                self._report(machine.host)

    def _report(self, host: NodeHost) -> None:
        """Report settled memberships and fetch the newest catalog, as node.background.control_loop does."""
        if host.settings.node_id in self.isolated:
            return
        # A catalog that is older than a node's copy has lost changes. It has no leader until it has recovered.
        if any(one.host.catalog_version > self.catalog.version for one in self.machines.values() if one.host):
            return
        for group_id in host.led_groups():
            group, partition = host.group(group_id), partition_of(host.catalog, group_id)
            if partition is not None and group.is_ready_leader:
                report = settled(group.membership, partition, host.catalog, is_committed=group.members.is_committed)
                for command in replica_commands(self.catalog.catalog, {group_id: report} if report else {}):
                    self.catalog.apply(command)
        host.take_remote_catalog(self.catalog.catalog)
        host.confirm_catalog(host.terms_awaiting_catalog())

    def run(self, seconds: float) -> None:
        for _ in range(round(seconds / STEP_S)):
            self.step()

    def until(self, is_true: Callable[[], bool], what: str, within_s: float = 30.0) -> None:
        for _ in range(round(within_s / STEP_S)):
            if is_true():
                return
            self.step()
        raise AssertionError(f"timed out after {within_s} s waiting until {what}")

    # ------------------------------------------------------------------ inspection and requests
    def host(self, node_id: str) -> NodeHost:
        host = self.machines[node_id].host
        assert host is not None, f"{node_id} is not running"
        return host

    def is_running(self, node_id: str) -> bool:
        return self.machines[node_id].host is not None

    def holders(self) -> set[str]:
        """The running nodes with a replica."""
        return {node_id for node_id in ZONES if self.is_running(node_id) and GROUP in self.host(node_id).replicas}

    def leader(self) -> NodeHost | None:
        leaders = [host for node in self.holders() if (host := self.host(node)).group(GROUP).is_ready_leader]
        return max(leaders, key=lambda host: host.group(GROUP).term, default=None)

    def wait_leader(self) -> NodeHost:
        self.until(lambda: self.leader() is not None, "the partition has a leader")
        leader = self.leader()
        assert leader is not None
        return leader

    def transfer_leadership(self, node_id: str) -> None:
        """Transfer leadership to the given voter."""
        while self.wait_leader().settings.node_id != node_id:
            self.wait_leader().start_transfer(GROUP, node_id)
            self.run(1.0)

    def catalog_record(self) -> catalog_pb2.Partition:
        partition = partition_of(self.catalog.catalog, GROUP)
        assert partition is not None
        return partition

    def move(self, *target: str) -> None:
        command = catalog_pb2.MovePartition(
            partition=GROUP, target_replicas=target, if_generation=self.catalog_record().generation
        )
        result = self.catalog.apply(catalog_pb2.CatalogCommand(move_partition=command))
        assert result.outcome == catalog_pb2.CATALOG_OK, result.reason

    def is_on(self, *nodes: str) -> bool:
        """Whether the catalog, the group and the disks all place the partition on `nodes`, with no move in progress."""
        record, leader = self.catalog_record(), self.leader()
        return (
            leader is not None
            and not record.target_replicas
            and set(record.replicas) == set(nodes) == self.holders()
            and set(leader.group(GROUP).membership.members) == set(nodes)
        )

    def write(self, key: str, value: str) -> bool:
        """Put an item through the leader, and return whether it was acknowledged within 20 steps."""
        leader = self.leader()
        if leader is None:
            return False
        fake_router = RecordingSession(leader)
        number = fake_router.submit(data_pb2.PUT, key, value)
        for _ in range(20):
            response = fake_router.responses().get(number)
            if response is not None:
                leader.session_closed(fake_router)
                return response.status == data_pb2.OK
            self.step()
        leader.session_closed(fake_router)
        return False

    def read(self, key: str) -> str:
        fake_router = RecordingSession(self.wait_leader())
        number = fake_router.submit(data_pb2.GET_STRONG, key)
        self.run(0.5)
        response = fake_router.responses()[number]
        assert response.status == data_pb2.OK
        return response.item.decode()


def _stop(error: BaseException) -> None:
    raise Stopped(str(error)) from error


def _initial_catalog() -> catalog_pb2.Catalog:
    lines = [
        f"  - {{id: {node}, az: {az}, port: {7100 + number}, metrics_port: {7200 + number}}}"
        for number, (node, az) in enumerate(ZONES.items())
        if node != "n4"
    ]
    text = "\n".join(["nodes:", *lines, "routers:", "  - {id: r1, az: az-a, http_port: 8000, metrics_port: 7301}"])
    catalog = bootstrap_catalog(load_settings(text + "\npartitions: {count: 2}\n", "cluster.yaml"), "c-1")
    catalog.nodes.add(id="n4", az=ZONES["n4"], address="127.0.0.1:7104")
    catalog.level = LEVEL
    return catalog
