"""Builds the console's view of nodes and partitions from the latest node statuses. Pure.

Invariant: only reported state is shown. A node that did not respond is marked as such, and a replica is shown as leader
only if it reports that role itself in the highest term.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from console import limits
from topology.status.health import leader_of, most_current_replica, role_of
from topology.status.lost_writes import loss_time
from topology.status.problems import Problem
from topology.status.readiness import router_ids
from topology.status.slow_parts import slow_spans
from wire import data_pb2 as pb

UP, SILENT, DOWN = "up", "silent", "down"


@dataclass(frozen=True, slots=True)
class NodeSnapshot:
    """A node's state and the reason for it. `status` is its latest report, and is set only while the node is up."""

    state: str
    reason: str = ""
    status: pb.NodeStatus | None = None


class LagHistory:
    """The leaders' applied indexes at recent snapshots, used to measure how long a follower has been behind."""

    def __init__(self) -> None:
        self._snapshots: deque[tuple[float, dict[int, int]]] = deque(maxlen=limits.LAG_SNAPSHOTS)

    def add(self, now_s: float, applied: dict[int, int]) -> None:
        self._snapshots.append((now_s, applied))

    def behind_ms(self, partition: int, applied_index: int) -> int:
        """Return how long ago the leader was first seen to be past `applied_index`.

        The time is measured back from the latest snapshot, so it is 0 if only that snapshot shows the leader ahead. It
        is capped at the length of the history.
        """
        now_s = since_s = self._snapshots[-1][0]
        for taken_s, applied in reversed(self._snapshots):
            if partition not in applied:
                continue  # the partition had no leader at that time
            if applied[partition] <= applied_index:
                break
            since_s = taken_s
        return round(1000 * (now_s - since_s))


def partitions_of(
    snapshots: Mapping[str, NodeSnapshot], placed: Mapping[int, tuple[str, ...]], lag_history: LagHistory, now_s: float
) -> list[dict[str, Any]]:
    """Describe each partition's leader and replicas. `placed` gives the nodes of partitions that no node reports."""
    by_partition: dict[int, dict[str, pb.ReplicaStatus]] = {number: {} for number in placed}
    for node, snapshot in snapshots.items():
        for replica in snapshot.status.replicas if snapshot.status is not None else ():
            by_partition.setdefault(replica.partition, {})[node] = replica
    leaders = {number: leader_of(replicas) for number, replicas in by_partition.items()}
    led = {number: by_partition[number][leader].applied_index for number, leader in leaders.items() if leader}
    lag_history.add(now_s, led)
    return [
        _partition(number, by_partition[number], leaders[number], placed.get(number, ()), lag_history)
        for number in sorted(by_partition)
    ]


def _partition(
    number: int, replicas: Mapping[str, pb.ReplicaStatus], leader: str, placed: tuple[str, ...], lag_history: LagHistory
) -> dict[str, Any]:
    known = replicas.get(leader)
    best = most_current_replica(replicas)
    members = {*best.voters, *best.learners} if best is not None else set(placed)
    return {
        "id": number,
        "leader": leader,
        "term": known.term if known is not None else max((replica.term for replica in replicas.values()), default=0),
        "index_lag_ms": known.index_lag_ms if known is not None else 0,
        "moving_to": list(best.target_replicas) if best is not None else [],
        "replicas": [
            _replica(node, replicas.get(node), known, lag_history, is_leader=node == leader)
            for node in sorted(members | set(replicas))
        ],
    }


def _replica(
    node: str,
    replica: pb.ReplicaStatus | None,
    leader: pb.ReplicaStatus | None,
    lag_history: LagHistory,
    *,
    is_leader: bool,
) -> dict[str, Any]:
    if replica is None:
        return {"node": node, "role": "unknown", "applied": None, "lag": None, "behind_ms": None}
    role = role_of(replica, is_leader=is_leader)
    if leader is None:
        return {"node": node, "role": role, "applied": replica.applied_index, "lag": None, "behind_ms": None}
    # A learner serves no reads, so its staleness does not affect clients.
    can_be_stale = not is_leader and node not in leader.learners
    return {
        "node": node,
        "role": role,
        "applied": replica.applied_index,
        # Nodes respond at different times, so a replica can appear to be ahead of its leader.
        "lag": max(0, leader.last_index - replica.applied_index),
        "behind_ms": lag_history.behind_ms(replica.partition, replica.applied_index) if can_be_stale else 0,
    }


def storage_problems(nodes: Sequence[pb.NodeStatus], time_text: Callable[[int], str]) -> list[Problem]:
    """Report full disks, lost writes, and stream records that have reached their size limit."""
    found = [Problem("disk", f"the disk of {node.node_id} is full") for node in nodes if node.disk_full]
    for replica in (replica for node in nodes for replica in node.replicas):
        name = f"partition {replica.partition}"
        if since_ms := replica.missing_since_ms:
            found.append(
                Problem(
                    "loss",
                    f"{name} may have lost writes",
                    f"writes since {loss_time(since_ms, time_text)} are affected",
                )
            )
        if replica.role == "leader" and 0 < replica.history_bytes_max <= replica.history_bytes:
            found.append(Problem("records", f"the stream records of {name} have reached their size limit"))
    return list({problem.subject: problem for problem in found}.values())


def is_degraded(nodes: Sequence[Mapping[str, Any]]) -> bool:
    """Whether any node is not up, cannot reach a peer, or has an injected fault. `nodes` come from `node_of`.

    Retired nodes hold no replicas, so only their faults count.
    """
    needed = [node for node in nodes if not node["retired"]]
    names = {node["id"] for node in needed}
    return any(node["faults"] for node in nodes) or any(
        node["state"] != UP or names - {node["id"], *node["peers"]} for node in needed
    )


def _disk_state(status: pb.NodeStatus) -> str:
    if status.hung_disk_operation:
        return "hung"
    if status.disk_full:
        return "full"
    return "slow" if status.has_slow_disk or status.node_id in slow_spans(status.latencies.syncs) else "ok"


def node_of(
    node: str, az: str, snapshot: NodeSnapshot, *, leads: int, membership: str, retired: bool
) -> dict[str, Any]:
    status = snapshot.status
    return {
        "id": node,
        "az": az,
        "state": snapshot.state,
        "reason": snapshot.reason,
        "membership": membership,
        "retired": retired,
        "leads": leads,
        "uptime_s": round(status.uptime_s) if status is not None else None,
        "peers": sorted(status.connected_peers) if status is not None else [],
        "routers": sorted(router_ids(status)) if status is not None else [],
        "slow_links": sorted(slow_spans(status.latencies.round_trips)) if status is not None else [],
        "disk": _disk_state(status) if status is not None else "unknown",
        "faults": list(status.faults) if status is not None else [],
        "can_break": status is not None and status.fault_injection,
        "damage": status.damage if status is not None else "",
    }
