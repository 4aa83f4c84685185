"""Finds the background jobs that cannot finish without a failed node, link or disk. Pure.

Used by `trizone status`, and by the simulation, in which any other job must keep making progress. Jobs that run on
workers report their own problems (topology.status.problems).
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from runtime.latency import ROUND_TRIP_S_MAX
from topology.base.quorum import is_quorum
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.moves import wanted_replicas
from topology.placement.nodes import is_serving
from topology.status.health import describe_partitions, leader_of, listed
from wire import catalog_pb2 as pb
from wire.data_pb2 import NodeStatus, ReplicaStatus

# The keys in NodeStatus.waiting_for_space of a node that pauses backfills, and of one that rejects snapshots.
BUILDING_AN_INDEX: Final = "building an index"
COPYING_A_REPLICA: Final = "copying a replica"
SHORT_OF_SPACE: Final = "is short of disk space"
SLOW_DISK: Final = "has a slow disk"
SLOW: Final = "is slow"
NO_REPLACEMENT: Final = "has no replacement in"


@dataclass(frozen=True, slots=True)
class WaitingJob:
    job: str
    # The node that the job waits for, and what is wrong with it, in words that follow the node's name.
    node: str
    reason: str
    partition: int | None = None
    # What the job works on. None for a node's own tasks, whose name says that.
    subject: str | None = None
    # How long the job waits at most, unless the cause recurs. None if that is unknown.
    s_left: int | None = None

    @property
    def text(self) -> str:
        if self.job == "hand-over":
            # The partitions have leaders. Only the return to their preferred leader is waiting.
            until = f"while node {self.node} {self.reason}"
            if self.s_left:
                until = f"for another {self.s_left} s, because the disk of node {self.node} was slow"
            return f"other nodes stand in as leader of {self.subject} {until}"
        job = self.job if self.subject is None else f"the {self.job} of {self.subject}"
        return f"{job} cannot finish while node {self.node} {self.reason}"


def waiting_jobs(
    layout: pb.Catalog, statuses: Iterable[NodeStatus], encrypting: Sequence[str] = ()
) -> list[WaitingJob]:
    """`statuses` come from the nodes that respond. `encrypting` names the existing tables that are being encrypted."""
    cluster = _Cluster(layout, statuses)
    jobs = [
        WaitingJob(
            job, node_id, reason, partition.id, describe_partitions([partition.id]), cluster.s_left(node_id, reason)
        )
        for partition in layout.partitions
        for job, node_id, reason in cluster.partition_waits(partition)
    ]
    # A replica that has left its group gets no entries, and keeps its plaintext until the whole move has ended.
    moves = [job for job in jobs if encrypting and job.job == "move"]
    blocking = [job for job in moves if job.partition is not None and cluster.has_former_member(job.partition)]
    jobs += [WaitingJob("encryption", job.node, job.reason, subject=listed(encrypting)) for job in blocking]
    jobs += [job for node in layout.nodes for job in cluster.node_waits(node, encrypting)]
    return list(dict.fromkeys(jobs))


def waiting_lines(jobs: Iterable[WaitingJob]) -> list[str]:
    """Describe the jobs, with one line for all partitions whose job waits for the same reason."""
    groups: dict[WaitingJob, list[int]] = {}
    for job in jobs:
        if job.partition is None:
            groups[job] = []
        else:
            groups.setdefault(replace(job, partition=None, subject=None), []).append(job.partition)
    return [(replace(job, subject=describe_partitions(ids)) if ids else job).text for job, ids in groups.items()]


class _Cluster:
    def __init__(self, layout: pb.Catalog, statuses: Iterable[NodeStatus]) -> None:
        self._layout = layout
        self._parents = {partition.id: partition.parent for partition in layout.partitions}
        self._statuses = {status.node_id: status for status in statuses}
        self._replicas: dict[int, dict[str, ReplicaStatus]] = {}
        for node_id, status in self._statuses.items():
            for replica in status.replicas:
                self._replicas.setdefault(replica.partition, {})[node_id] = replica

    def _are_connected(self, first: str, second: str) -> bool:
        statuses = self._statuses
        return first == second or (
            second in statuses[first].connected_peers and first in statuses[second].connected_peers
        )

    def _failure(self, node_id: str, leader: str = "") -> str | None:
        """Return why the node cannot take part in the cluster, or cannot follow `leader` if one is given."""
        if (status := self._statuses.get(node_id)) is None:
            return "is not responding"
        if status.disk_full or status.hung_disk_operation:
            return "has a full disk" if status.disk_full else "has a disk that hangs"
        # Reports reach the catalog's leader either directly or through one other node.
        if (hub := leader_of(self._replicas.get(CATALOG_PARTITION, {}))) and not any(
            self._are_connected(node_id, peer) and self._are_connected(peer, hub) for peer in self._statuses
        ):
            return "is cut off from the cluster"
        round_trip = status.latencies.round_trips.get(hub)
        if round_trip is None and hub:
            # A node sends no pings until it has received a catalog.
            round_trip = self._statuses[hub].latencies.round_trips.get(node_id)
        if round_trip is not None and round_trip.low_s > ROUND_TRIP_S_MAX and hub not in status.detours:
            return SLOW
        if not leader:
            return None
        if not self._are_connected(node_id, leader):
            return f"is cut off from {leader}"
        return SHORT_OF_SPACE if COPYING_A_REPLICA in status.waiting_for_space else None

    def s_left(self, node_id: str, reason: str) -> int | None:
        return (self._statuses[node_id].slow_disk_s_left or None) if reason == SLOW_DISK else None

    def has_former_member(self, partition: int) -> bool:
        replicas = self._replicas[partition]
        leader = replicas[leader_of(replicas)]
        return not replicas.keys() <= {*leader.voters, *leader.learners}

    def _missed_split(self, node_id: str, partition: pb.Partition) -> str | None:
        """Return why the node cannot follow the ancestor that has yet to create its replica of `partition`, if so."""
        ancestor = partition.id
        while ancestor and node_id not in self._replicas.get(ancestor, {}):
            ancestor = self._parents.get(ancestor, 0)
        if node_id not in partition.replicas or ancestor in (0, partition.id):
            return None
        return self._failure(node_id, leader_of(self._replicas[ancestor]))

    def _is_slow(self, node_id: str, leader: str) -> bool:
        return node_id in self._statuses[leader].slow_nodes or node_id in self._statuses[node_id].slow_nodes

    def partition_waits(self, partition: pb.Partition) -> Iterator[tuple[str, str, str]]:
        """Yield (job, node, reason). A partition without a leader waits for a majority, which is reported elsewhere."""
        replicas = self._replicas.get(partition.id, {})
        if not (leader := leader_of(replicas)):
            return
        voters, wanted = replicas[leader].voters, wanted_replicas(partition)
        # A rebuild needs the confirmation of every member (docs/decisions/0012).
        is_rebuilding = any(replica.role == "rebuilding" for replica in replicas.values())
        needed = {"rebuild": [*voters, *replicas[leader].learners] if is_rebuilding else []}
        arriving = [node_id for node_id in wanted if node_id not in voters]
        needed["move"] = arriving + needed["rebuild"] if partition.target_replicas or arriving else []
        needed["split"] = needed["move"] if partition.split.child else []
        # These voters respond, but the leader no longer has the log entries that they lack.
        behind = (name for name, one in replicas.items() if one.last_index + 1 < replicas[leader].first_index)
        needed["snapshot"] = [node_id for node_id in behind if node_id in voters]
        preferred = partition.preferred_leader
        if preferred in wanted and preferred != leader:
            needed["hand-over"] = [preferred, *needed["rebuild"]]
            if not self._failure(preferred, leader) and self._statuses[preferred].has_slow_disk:
                yield "hand-over", preferred, SLOW_DISK
            elif not self._failure(preferred, leader) and self._is_slow(preferred, leader):
                yield "hand-over", preferred, SLOW
        for job, node_ids in needed.items():
            for node_id in node_ids:
                is_stalled = partition.is_move_stalled and job == "move" and node_id in arriving
                reason = self._failure(node_id, leader) or self._missed_split(node_id, partition)
                if reason := reason or ("is not catching up" if is_stalled else None):
                    yield job, node_id, reason
        if not partition.target_replicas:
            yield from self._evacuation_waits(partition)
        if leader not in wanted and not arriving:
            for node_id, reason in self._successor_waits(replicas, leader, wanted):
                for job in ("move", "split") if partition.split.child else ("move",):
                    yield job, node_id, reason

    def _successor_waits(
        self, replicas: dict[str, ReplicaStatus], leader: str, wanted: Sequence[str]
    ) -> list[tuple[str, str]]:
        """Return (node, reason) for each obstacle if the leader must leave, but no remaining voter could be elected."""
        voters, pair = replicas[leader].voters, replicas[leader].pair
        waits = [(node_id, reason) for node_id in wanted if (reason := self._failure(node_id, leader))]
        # A voter that has missed a split has no replica until it reaches the leader.
        able = [node_id for node_id in voters if node_id in replicas and not self._failure(node_id)]
        for successor in (node_id for node_id in able if node_id in wanted and self._are_connected(node_id, leader)):
            reached = [node_id for node_id in able if self._are_connected(node_id, successor)]
            if is_quorum(reached, voters, pair):
                return []
            waits += [(node_id, f"is cut off from {successor}") for node_id in able if node_id not in reached]
        return waits

    def _evacuation_waits(self, partition: pb.Partition) -> Iterator[tuple[str, str, str]]:
        holders = [node for node in self._layout.nodes if node.id in partition.replicas]
        for old in (node for node in holders if not is_serving(node)):
            job, zones = "repair" if old.lost else "drain", {node.az for node in holders if node.id != old.id}
            successors = [node for node in self._layout.nodes if is_serving(node) and node.az not in zones]
            failures = {node.id: self._failure(node.id) or (SHORT_OF_SPACE if node.full else "") for node in successors}
            if all(failures.values()):
                for node_id, reason in (failures or {old.id: f"{NO_REPLACEMENT} {old.az}"}).items():
                    yield job, node_id, reason

    def node_waits(self, node: pb.Node, encrypting: Sequence[str]) -> Iterator[WaitingJob]:
        failure = self._failure(node.id)
        if failure and node.state == pb.NODE_JOINING and not node.lost:
            yield WaitingJob("join", node.id, failure, subject=node.id)
        level = min((status.program_level for status in self._statuses.values()), default=0)
        if failure and self._layout.level < level and not node.lost:
            yield WaitingJob("upgrade", node.id, failure, subject="the cluster")
        # Every node must purge the plaintext, after each of its replicas has caught up (docs/decisions/0037).
        leaders = (leader_of(replicas) for replicas in self._replicas.values() if node.id in replicas)
        for reason in [failure, *(self._failure(node.id, leader) for leader in leaders)] if encrypting else ():
            if reason:
                yield WaitingJob("encryption", node.id, reason, subject=listed(encrypting))
        for status in self._statuses.values():
            for job, shortage in sorted(status.waiting_for_space.items()):
                # Jobs that write to every replica also wait for the disks of other nodes.
                if f"node {node.id} " in shortage:
                    yield WaitingJob(job, node.id, SHORT_OF_SPACE)
