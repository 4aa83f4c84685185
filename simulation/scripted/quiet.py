"""A simulated cluster without clients or faults, for tests that script each event.

It uses the same machines, network and checks as a seeded run.
"""

from replication.group import ReplicationSettings
from simulation.base.knobs import Knobs
from simulation.base.table import GROUPS, NODES, simulated_catalog
from simulation.base.world import World
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process
from simulation.cluster.session import SimulatedSession
from simulation.network.peers import Network
from simulation.safety.checks import Checks
from wire import catalog_pb2, data_pb2

SETTLE_BOUND_S = 10.0


def quiet_knobs(replication: ReplicationSettings, proposals_in_flight_max: int = 64) -> Knobs:
    """Return knobs for a fast network, fast disks, clocks without drift and no faults."""
    return Knobs(
        replication=replication,
        proposals_in_flight_max=proposals_in_flight_max,
        latency_s=0.0005,
        sync_s=0.001,
        slow_sync_probability=0.0,
        clock_drift=0.0,
        fault_interval_s=1.0,
        faults=(),
        faults_end_s=0.0,
    )


class FakeRouter:
    """A router's session with one node process, which records every result in order."""

    def __init__(self, process: Process, number: int, process_id: bytes = b"", stream: int = 0) -> None:
        self.results: list[data_pb2.Result] = []
        self._process = process
        self._session = SimulatedSession(process, number, self._take)
        self._session.process_id = process_id
        self._session.stream = stream
        self._session.az = process.machine.az
        self._operation_number = 0
        process.host.session_opened(self._session)

    def _take(self, data: bytes) -> None:
        self.results.extend(data_pb2.NodeFrame.FromString(data).results)

    def submit(self, *operations: data_pb2.Operation) -> list[int]:
        """Send operations to the node in one frame, and return the ids that were assigned to them."""
        numbers = []
        for operation in operations:
            self._operation_number += 1
            operation.id = self._operation_number
            numbers.append(operation.id)
        self._process.host.operations_arrived(self._session, list(operations))
        return numbers

    @property
    def statuses(self) -> dict[int, int]:
        return {result.id: result.status for result in self.results}

    def result(self, number: int) -> data_pb2.Result:
        return next(result for result in self.results if result.id == number)


class QuietCluster:
    """Three machines, which are started and have elected their leaders when the constructor returns."""

    def __init__(
        self,
        *,
        seed: int = 1,
        replication: ReplicationSettings | None = None,
        proposals_in_flight_max: int = 64,
        groups: tuple[int, ...] = GROUPS,
    ) -> None:
        self.world = World(seed)
        knobs = quiet_knobs(replication or ReplicationSettings(), proposals_in_flight_max)
        self.checks = Checks(self.world)
        self.network = Network(self.world, self.checks, knobs.latency_s)
        placement = dict.fromkeys(groups, NODES)
        self.machines = {
            node_id: Machine(node_id, self.world, self.network, self.checks, knobs, placement) for node_id in NODES
        }
        self._sessions = 0
        self.catalog = simulated_catalog()
        for machine in self.machines.values():
            machine.on_start.append(lambda process: process.host.take_remote_catalog(self.catalog))
            machine.start()
        for group_id in groups:
            self.settle(group_id)

    def run(self, seconds: float) -> None:
        self.world.run_until(self.world.now + seconds)

    def process(self, node_id: str) -> Process:
        process = self.machines[node_id].process
        assert process is not None
        return process

    def _running(self) -> list[Process]:
        return [machine.process for machine in self.machines.values() if machine.process is not None]

    def settle(self, group_id: int) -> Process:
        """Wait until all running replicas follow one ready leader and have applied their logs, and return the leader.

        Raises Violation if that takes longer than SETTLE_BOUND_S.
        """
        self.world.run_until(self.world.now + SETTLE_BOUND_S, lambda: self._is_settled(group_id))
        if not self._is_settled(group_id):
            raise self.world.violation(f"group {group_id} does not settle")
        return self.leader(group_id)

    def _is_settled(self, group_id: int) -> bool:
        replicas = [process.host.group(group_id) for process in self._running()]
        positions = {
            (replica.applied_index, replica.journal.last_index, replica.leader_id, replica.term) for replica in replicas
        }
        applied, last, _, _ = next(iter(positions))
        return len(positions) == 1 and applied == last and sum(replica.is_ready_leader for replica in replicas) == 1

    def leader(self, group_id: int) -> Process:
        """Return the process whose replica is the leader with the highest term."""
        leaders = [process for process in self._running() if process.host.group(group_id).is_leader]
        return max(leaders, key=lambda process: process.host.group(group_id).term)

    def follower(self, group_id: int) -> Process:
        return next(process for process in self._running() if not process.host.group(group_id).is_leader)

    def publish(self, catalog: catalog_pb2.Catalog) -> None:
        self.catalog = catalog
        for process in self._running():
            process.host.take_remote_catalog(catalog)

    def isolate(self, node_id: str, seconds: float) -> None:
        """Cut a node off from its peers for `seconds`. Its streams break if the cut outlasts their keepalive."""
        for peer in NODES:
            if peer != node_id:
                self.network.cut(node_id, peer, seconds)
                self.network.cut(peer, node_id, seconds)

    def silence(self, node_id: str) -> None:
        """Block all traffic between a node and its peers, without breaking streams, until `network.heal_all`."""
        for peer in NODES:
            if peer != node_id:
                self.network.silence(node_id, peer)
                self.network.silence(peer, node_id)

    def fake_router(self, process: Process, process_id: bytes = b"", stream: int = 0) -> FakeRouter:
        """Open a new router session with a process. Sessions with the same `process_id` belong to the same router."""
        self._sessions += 1
        return FakeRouter(process, self._sessions, process_id, stream)
