"""The simulated cluster: three to five founding nodes and two routers in three zones.

Nodes and routers run the real code, wired as in node.process.wiring and server.router_process. Only clocks, randomness,
disks and networks are simulated.
"""

import math
from collections.abc import Iterable
from functools import partial

from runtime.secret_files import MemorySecretFile
from simulation.base.incarnation import Incarnation
from simulation.base.knobs import ROUTERS, ZONES, Encryption, Knobs
from simulation.base.world import World
from simulation.cluster.client import Clients
from simulation.cluster.held_reports import HeldReports
from simulation.cluster.machine import CLUSTER_ID, Machine, newest_catalog
from simulation.cluster.objects import MemoryObjectStore
from simulation.cluster.placement_checks import (
    CatalogChecks,
    leftover_data,
    pending_node_changes,
    pending_replica_changes,
    stale_node_list,
)
from simulation.cluster.process import Process
from simulation.cluster.router import RouterMachine
from simulation.cluster.services import NodeServices
from simulation.liveness.watcher import ProgressWatcher
from simulation.network.peers import Network
from simulation.network.pipes import Pipes
from simulation.safety.checks import Checks
from simulation.safety.transactions import locked_items
from topology.catalog.encryption import is_encrypting
from topology.catalog.founding import bootstrap_catalog
from topology.settings.cluster import ClusterSettings, StreamSettings
from wire import catalog_pb2

GRPC_PORTS = {router_id: 8201 + number for number, router_id in enumerate(ROUTERS)}


def cluster_settings(knobs: Knobs) -> ClusterSettings:
    """Build the cluster.yaml settings for `knobs`. The addresses only identify simulated processes."""
    return ClusterSettings.model_validate(
        {
            "nodes": tuple(
                {"id": node_id, "az": ZONES[node_id], "port": 7001 + number, "metrics_port": 7101 + number}
                for number, node_id in enumerate(knobs.nodes)
            ),
            "routers": tuple(
                {"id": router_id, "az": ZONES[router_id], "http_port": 8001 + number, "metrics_port": 8101 + number}
                | ({"http_host": knobs.regions.own, "grpc_port": GRPC_PORTS[router_id]} if knobs.regions.own else {})
                for number, router_id in enumerate(ROUTERS)
            ),
            "partitions": {"count": knobs.partitions},
            # No pacing between frames, because it relies on a real machine's timers.
            "replication": {"pacing_us": 0},
            "timeouts": {
                "operation_ms": knobs.operation_ms,
                "connect_ms": knobs.connect_ms,
                "table_activation_ms": knobs.table_activation_ms,
            },
            "limits": {"proposals_in_flight_max": knobs.proposals_in_flight_max},
            "background": {"ttl_sweep_interval_ms": knobs.ttl_sweep_interval_ms},
            "archive": knobs.archive,
            "regions": knobs.regions,
            "security": {"encryption": "all" if knobs.encryption is Encryption.ALL else "requested"},
            # Workers decide when to ship records from the space that nodes have for streams.
            "streams": StreamSettings().model_copy(update={"node_bytes_max": knobs.streams.node_bytes_max}),
        }
    )


class Cluster:
    def __init__(self, world: World, knobs: Knobs) -> None:
        self.world = world
        self.knobs = knobs
        self.checks = Checks(world)
        self.network = Network(world, self.checks, knobs.latency_s, knobs.resend_probability)
        self.pipes = Pipes(world, self.network, knobs.latency_s)
        self.held_reports = HeldReports(world, knobs.split_report_delay_s)
        self.objects = MemoryObjectStore(world)
        self.objects.on_put = self.checks.plaintext.check_object
        self.root_key_file = MemorySecretFile(name="root.key")
        self.settings = cluster_settings(knobs)
        # The first entry of the catalog's log.
        self.founding = catalog = bootstrap_catalog(self.settings, CLUSTER_ID)
        # Partition, including the catalog's -> the nodes that held it initially.
        self.placement = {partition.id: tuple(partition.replicas) for partition in catalog.partitions}
        # Permanently removed machines move from `machines` to `retired`.
        self.machines: dict[str, Machine] = {}
        self.retired: list[Machine] = []
        for node in catalog.nodes:
            self.add_machine(node)
        self._catalog_checks = CatalogChecks(world, self.machines)
        self.checks.on_catalog = self._check_catalog
        self.routers = {
            router_id: RouterMachine(
                router_id, world, knobs, self.settings, CLUSTER_ID, self.pipes, self.objects, self.root_key_file
            )
            for router_id in (ROUTERS if knobs.has_routers else ())
        }
        self.clients = Clients(world, knobs, self.routers)
        # The offset from true time that the wall clocks of all machines share.
        self.clock_offset_ms = 0
        # While true, partitions report a size that can trigger an automatic split.
        self.is_growing = True
        self.progress = ProgressWatcher(self)

    def add_machine(self, node: catalog_pb2.Node, clock_speed: float = 1.0) -> Machine:
        """Add a machine with an empty disk, without starting it."""
        machine = Machine(node.id, self.world, self.network, self.checks, self.knobs, self.placement, clock_speed)
        machine.az, machine.address = node.az, node.address
        machine.founders = {founder.id: founder.address for founder in self.settings.nodes}
        machine.root_key_file, machine.founding = self.root_key_file, self.founding
        machine.on_start.append(self._serve)
        machine.on_crash.append(self.pipes.died)
        machine.on_retired = partial(self._retired, node.id)
        self.machines[node.id] = machine
        return machine

    def _check_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        self._catalog_checks.check(catalog)
        if not self.checks.may_have_lost:
            self.checks.ranges.check_catalog(catalog)
        if self.knobs.encryption is not Encryption.NONE and self.checks.plaintext.update_catalog(catalog):
            self.check_for_plaintext(node.id for node in catalog.nodes)

    def check_for_plaintext(self, node_ids: Iterable[str]) -> None:
        """Search the archive and the disks of these nodes, whether they are running or not. Raises Violation."""
        if self.knobs.encryption is not Encryption.NONE:
            plaintext = self.checks.plaintext
            plaintext.check_stores({one: self.machines[one].store for one in node_ids if one in self.machines})
            for name, data in self.objects.stored.items():
                plaintext.check_object(name, data)

    def _retired(self, node_id: str) -> None:
        self.retired.append(self.machines.pop(node_id))

    def start(self) -> None:
        """Start all nodes and routers within 100 ms of each other."""
        starts = [machine.start for machine in self.machines.values()]
        for start in [*starts, *(router.start for router in self.routers.values())]:
            self.world.at(self.world.randomness.uniform(0.0, 0.1), start)
        self.checks.transactions.watch(self.machines, self.network, self.knobs.pace)
        self.progress.begin()

    def _serve(self, process: Process) -> None:
        process.begin(lambda: self._attach(process))

    def _attach(self, process: Process) -> None:
        # No reference is needed: the daemons' tasks and the registered handlers keep the object alive.
        NodeServices(process, self.settings, self.founding, self.pipes, self.held_reports, lambda: self.is_growing)

    def slowed_until(self, node_id: str) -> float:
        """Return when the last of a node's delayed messages and slow disk operations ends."""
        return max(self.network.slowed_until.get(node_id, -math.inf), self.machines[node_id].stalled_until)

    def newest_catalog(self) -> catalog_pb2.Catalog | None:
        return newest_catalog(self.machines.values())

    def pending_work(self) -> str:
        """Return the reason why the cluster is not quiescent, or "" if it is."""
        hosts = []
        for machine in self.machines.values():
            if machine.process is None:
                return f"{machine.node_id} is down"
            hosts.append(machine.process.host)
        catalog = self.newest_catalog()
        if catalog is None:
            return "there is no catalog"
        by_id = {host.settings.node_id: host for host in hosts}
        misplaced = pending_node_changes(catalog, by_id) or pending_replica_changes(catalog, by_id)
        if misplaced:
            return misplaced
        if encrypting := [table.name for table in catalog.tables if is_encrypting(table)]:
            return f"tables are still being encrypted: {encrypting}"
        for group_id in (partition.id for partition in catalog.partitions):
            holders = [host for host in hosts if group_id in host.replicas]
            replicas = [host.group(group_id) for host in holders]
            if any(replica.journal.is_rebuilding for replica in replicas):
                return f"a replica of group {group_id} is being rebuilt"
            if any(replica.follower.has_conflict for replica in replicas):
                return f"a replica of group {group_id} contradicts its leader"
            if any(replica.follower.snapshot.is_active for replica in replicas):
                return f"a replica of group {group_id} has a partial snapshot"
            if sum(replica.is_ready_leader for replica in replicas) != 1:
                return f"group {group_id} does not have exactly one ready leader"
            positions = {
                (
                    replica.applied_index,
                    replica.commit_index,
                    replica.journal.last_index,
                    replica.term,
                    replica.leader_id,
                )
                for replica in replicas
            }
            applied, commit, last, _, _ = min(positions, key=lambda mark: mark[:4])
            if len(positions) != 1 or not applied == commit == last:
                return f"replicas of group {group_id} differ: {sorted(positions, key=lambda mark: mark[:4])}"
            if any(host.replicas[group_id].in_flight for host in holders):
                return f"group {group_id} counts operations in flight when there are none"
            if any(host.replicas[group_id].state.transactions.unfinished for host in holders):
                return f"group {group_id} has open transactions"
            if any(locked_items(host.replicas[group_id]) for host in holders):
                return f"group {group_id} keeps items locked"
        for host in hosts:
            if host.catalog_version != catalog.version:
                return f"{host.settings.node_id} has catalog {host.catalog_version} instead of {catalog.version}"
            if host.catalog_records.whole() != catalog:
                return f"{host.settings.node_id} has other contents in catalog {catalog.version}"
        return stale_node_list(catalog, self.machines.values()) or self._pending_router_work(catalog)

    def leftover_data(self) -> str:
        """Describe data that a moved replica has left on a running node's disk, or return "" if there is none."""
        running = [(machine, machine.process) for machine in self.machines.values() if machine.process is not None]
        return next(filter(None, (leftover_data(machine, process.host) for machine, process in running)), "")

    def check_for_leftover_data(self, bound_s: float) -> None:
        """Raise Violation if a disk has leftover data while the cluster is quiescent.

        The catalog may start a move at any time, and no replica uses a snapshot until it has arrived in full.
        """
        if not self.leftover_data():
            return
        self.world.wait_until_resolved(self.pending_work, bound_s, poll_s=0.1)
        if left := self.leftover_data():
            raise self.world.violation(left)

    def _pending_router_work(self, newest: catalog_pb2.Catalog) -> str:
        for router in self.routers.values():
            if router.process is None:
                return f"{router.router_id} is down"
            core = router.process.core
            if core.copy.version != newest.version:
                return f"{router.router_id} serves catalog {core.copy.version} instead of {newest.version}"
            if core.copy.records.whole() != newest:
                return f"{router.router_id} has other contents in catalog {newest.version}"
            if len(core.dispatcher.state.live_nodes) != len(self.machines):
                return f"{router.router_id} is connected only to {sorted(core.dispatcher.state.live_nodes)}"
            if not core.dispatcher.state.idle:
                # A write whose client has timed out could still land between the final reads of a table and its index.
                return f"{router.router_id} still has operations in flight"
        return ""

    def end(self) -> None:
        """Kill all processes and cancel their coroutines."""
        incarnations: list[Incarnation | None] = [self.clients]
        incarnations += [machine.process for machine in self.machines.values()]
        incarnations += [router.process for router in self.routers.values()]
        for incarnation in incarnations:
            if incarnation is not None and incarnation.is_alive:
                incarnation.die()
                incarnation.loop.shut_down()
