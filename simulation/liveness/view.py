"""A read-only view of a cluster at the time of one sample: its leaders, stored jobs and healthy parts."""

from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import combinations, permutations, product, starmap
from typing import TYPE_CHECKING

import orjson

from dynamo.records import record_json
from node.base.disk_watch import SLOW_FOR_S
from node.hosting.syncs import SYNC_STUCK_S
from node.machine.state import PartitionState
from replication.raft.replica import RaftReplica
from runtime.latency import HOLD_S
from services.jobs.table import Job, _job
from simulation.cluster.machine import Machine
from simulation.cluster.process import Process
from simulation.network.peers import HELLO_TIMEOUT_S
from simulation.safety.quorums import has_majorities
from simulation.safety.transactions import commit_delay_s, leaders_of
from topology.catalog.encryption import is_encrypting
from topology.catalog.tables import JOBS_TABLE, SYSTEM_REGION
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.waiting import NO_REPLACEMENT, SLOW, SLOW_DISK, WaitingJob, waiting_jobs
from wire import catalog_pb2 as pb

if TYPE_CHECKING:
    from simulation.cluster.assembly import Cluster

# Time to probe an idle disk, to report the result, and to trust the node again.
_RECOVERY_S = 3 * HOLD_S
# The rest of the timeout is for the usual latency.
_HELLO_S_MAX = HELLO_TIMEOUT_S - 0.1


class ClusterSnapshot:
    def __init__(self, cluster: Cluster, previous: ClusterSnapshot | None) -> None:
        self.cluster = cluster
        self.now = cluster.world.now
        self.catalog = cluster.newest_catalog() or pb.Catalog()
        self.leaders = leaders_of(cluster.machines)
        self.running = {name: one.process for name, one in cluster.machines.items() if one.process is not None}
        self._since_s: float = previous.now if previous else 0.0
        self._ran: dict[str, Process] = previous.running if previous else {}

    def group(self, group_id: int) -> RaftReplica:
        return self.leaders[group_id].host.group(group_id)

    @cached_property
    def states(self) -> dict[int, PartitionState]:
        """The leader's state of each data partition."""
        led = self.leaders.items()
        return {one: leader.host.replicas[one].state for one, leader in led if one != CATALOG_PARTITION}

    @cached_property
    def partitions(self) -> list[pb.Partition]:
        return [partition for partition in self.catalog.partitions if partition.id in self.leaders]

    @cached_property
    def jobs(self) -> list[Job]:
        """The active jobs in the jobs table, limited to the kinds that this run's workers can execute."""
        if (workers := self.cluster.progress.workers) is None:
            return []
        ids = [one.table_id for one in self.catalog.tables if (one.region, one.name) == (SYSTEM_REGION, JOBS_TABLE)]
        rows = [row for one in ids for state in self.states.values() for _, row in state.rows_after(one, b"")]
        items = (orjson.loads(record_json(row)) for row in rows)
        return [job for item in items if item["kind"]["S"] in workers.job_kinds and (job := _job(item)).is_active]

    def relatives(self, group_id: int) -> list[int]:
        """Return all partitions that descend from the same initial partition. They may block each other."""
        ranges = self.cluster.checks.ranges
        founder = ranges.founder_of(group_id)
        return [one for one in (*self.cluster.placement, *ranges.children) if ranges.founder_of(one) == founder]

    # ------------------------------------------------------------------ what `trizone status` reports
    @cached_property
    def waiting_jobs(self) -> list[WaitingJob]:
        return self._waiting_jobs(name for name, process in self.running.items() if not process.is_paused)

    def is_waiting(self, job: str, partition: int | None = None, node: str | None = None) -> bool:
        """Whether the status reports that the job waits for a part, and that part has really failed."""
        waits = (wait for wait in self._justified_waits if (wait.job, wait.partition) == (job, partition))
        return any(node in (None, wait.node) for wait in waits)

    @cached_property
    def _justified_waits(self) -> list[WaitingJob]:
        # A node whose disk fails, or that has just restarted, counts as down before the status can show that.
        waits = self._waiting_jobs(name for name in self.running if name in self._stable_nodes)
        return [wait for wait in waits if self._is_justified(wait)]

    def _is_justified(self, wait: WaitingJob) -> bool:
        # A part counts as slow for a while after its fault has ended, which delays only the return of leaderships.
        if wait.reason == SLOW_DISK and self.now < self.cluster.machines[wait.node].stalled_until + SLOW_FOR_S:
            return True
        recovery_s = _RECOVERY_S * self.cluster.knobs.pace
        if wait.reason == SLOW and self.now < self.cluster.slowed_until(wait.node) + recovery_s:
            return True
        return wait.reason.startswith(NO_REPLACEMENT) or self._has_failed(wait.node)

    def _waiting_jobs(self, responding: Iterable[str]) -> list[WaitingJob]:
        statuses = [status() for name in responding if (status := self.running[name].status) is not None]
        encrypting = [table.name for table in self.catalog.tables if is_encrypting(table)]
        return waiting_jobs(self.catalog, statuses, encrypting)

    def _has_failed(self, node_id: str) -> bool:
        has_cut_link = any(not self.is_linked(node_id, peer) for peer in self.running)
        return has_cut_link or node_id not in self._stable_nodes or not self.have_space([node_id])

    @cached_property
    def waits_for_archive(self) -> bool:
        """Whether the archive is failing, and a job has saved a problem, which the status shows."""
        objects = self.cluster.objects
        is_failing = self.now < max(objects.unavailable_until_s, objects.lossy_until_s)
        return is_failing and any(job.progress.get("problem") for job in self.jobs)

    def waits_for_space(self, kind: str) -> bool:
        """Whether a disk is short of space, and a job of this kind has saved a problem, which the status shows."""
        has_problem = any(job.kind == kind and job.progress.get("problem") for job in self.jobs)
        return has_problem and not self.have_space(self.running)

    # ------------------------------------------------------------------ health
    def delay_s(self, nodes: Iterable[str]) -> float:
        """Return the longest delay of a link or a working disk that requests need, or that belongs to `nodes`."""
        network, working = self.cluster.network, self._stable_nodes.intersection(nodes)
        return max([self._serving_delay_s, *map(network.longest_delay_s, working), *map(network.sync_delay_s, working)])

    @cached_property
    def _serving_delay_s(self) -> float:
        """The longest delay among the leaders, their fastest majorities and the routers."""
        network, leaders = self.cluster.network, self.leaders.items()
        names = {*self.running_routers, *(leader.node_id for _, leader in leaders)}
        commits_s = (commit_delay_s(leader, group_id, network) for group_id, leader in leaders)
        links_s = starmap(network.delay_s, permutations(names, 2))
        return max((seconds for seconds in (*commits_s, *links_s) if seconds <= SYNC_STUCK_S), default=0.0)

    def is_healthy(self, groups: Iterable[int] = (), nodes: Iterable[str] = ()) -> bool:
        """Whether `groups` and the catalog can commit, and their leaders and `nodes` are up and reach each other."""
        groups = (CATALOG_PARTITION, *groups)
        if not all(one in self.leaders and self._has_majority(one) for one in groups):
            return False
        needed = {*nodes, *(self.leaders[one].node_id for one in groups)}
        return needed <= self._stable_nodes and all(self._reaches(*pair) for pair in combinations(needed, 2))

    def have_space(self, nodes: Iterable[str]) -> bool:
        processes = (self.running[one] for one in nodes if one in self.running)
        return all(one.host.space.gauge.free_bytes() >= one.machine.disk_bytes for one in processes)

    def lacks_space(self, process: Process) -> bool:
        """Whether the process has been running and short of disk space ever since the previous sample."""
        is_short = process.machine.space_taken_at < self._since_s and bool(process.host.space.shortage())
        return is_short and self._ran.get(process.node_id) is process

    @cached_property
    def can_serve(self) -> bool:
        """Whether every group can commit (known limit "No majority")."""
        return self.is_healthy(partition.id for partition in self.catalog.partitions)

    @cached_property
    def can_run_workers(self) -> bool:
        """Whether all partitions can serve, and some router and its worker are running (known limit "No router")."""
        workers = self.cluster.progress.workers
        return workers is not None and any(map(workers.can_work, self.running_routers)) and self.has_routers

    @cached_property
    def running_routers(self) -> list[str]:
        routers = self.cluster.routers.items()
        return [name for name, router in routers if router.process is not None and not router.process.is_paused]

    @cached_property
    def has_routers(self) -> bool:
        """Whether some router is running, and every running router can reach every partition."""
        routers, leaders = self.running_routers, {leader.node_id for leader in self.leaders.values()}
        return self.can_serve and bool(routers) and all(self._reaches(*pair) for pair in product(routers, leaders))

    def rebuilding(self, group_id: int) -> Iterator[Process]:
        for process in self.running.values():
            if group_id in process.host.replicas and process.host.group(group_id).journal.is_rebuilding:
                yield process

    def _has_majority(self, group_id: int) -> bool:
        leader, membership = self.leaders[group_id].node_id, self.group(group_id).membership
        intact = self._stable_nodes - {process.node_id for process in self.rebuilding(group_id)}
        return has_majorities((node for node in intact if self.is_linked(leader, node)), membership)

    def _reaches(self, one: str, other: str) -> bool:
        """Whether two processes are linked directly or through one node. Otherwise see the known limit "No detour"."""
        detours = (self.is_linked(one, via) and self.is_linked(via, other) for via in self._stable_nodes)
        return self.is_linked(one, other) or any(detours)

    def is_linked(self, one: str, other: str) -> bool:
        network, both_ways = self.cluster.network, ((one, other), (other, one))
        if any(starmap(self.cluster.pipes.is_cut, both_ways)):
            return False
        # Known limit "Very slow link".
        if self._can_connect(one, other) or not self.running.keys() >= {one, other}:
            return True
        return all(starmap(network.is_connected, both_ways))

    def _can_connect(self, one: str, other: str) -> bool:
        network = self.cluster.network
        return network.delay_s(one, other) + network.delay_s(other, one) < _HELLO_S_MAX

    def is_too_slow_to_report(self, node_id: str) -> bool:
        """Whether the node cannot open a stream to the catalog's leader, even a relayed one ("Very slow link")."""
        leader = self.leaders.get(CATALOG_PARTITION)
        if leader is None or self.is_linked(leader.node_id, node_id):
            return False
        return not any(self._can_connect(node_id, other) for other in self.running.keys() - {node_id})

    @cached_property
    def _stable_nodes(self) -> set[str]:
        """The nodes that have run without a pause since the previous sample, and whose disks work."""
        ran = {name: one for name, one in self.running.items() if self._ran.get(name) is one and not one.is_paused}
        return {name for name, process in ran.items() if self._has_working_disk(process.machine)}

    def _has_working_disk(self, machine: Machine) -> bool:
        return not (machine.store.is_full or self._has_hung_reads(machine) or machine.sync_delay_s > SYNC_STUCK_S)

    def _has_hung_reads(self, machine: Machine) -> bool:
        """Whether hung reads excuse a machine's jobs. They do not while it leads a group, which it must give up.

        The exception is the known limit "Two hung disks".
        """
        is_leading = any(leader.machine is machine for leader in self.leaders.values())
        hung_count = sum(other.are_reads_hung for other in self.cluster.machines.values())
        return machine.are_reads_hung and (not is_leading or hung_count > 1)
