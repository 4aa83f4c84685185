"""Decides from the statuses of a node and its peers whether the node is ready. Pure.

A ready node can stand in for any other: if one more node stops, the partitions keep a working majority that the routers
can reach. A node that is down does not make the others unready, unless a partition is left without a leader.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from topology.status.node_progress import newest_layout
from wire.data_pb2 import NodeStatus, ReplicaStatus

# Under write load, some entries are always in flight, so a small lag is tolerated.
LAG_ENTRIES_MAX: Final = 500


def router_ids(status: NodeStatus) -> set[str]:
    """The routers and cache nodes that are connected to a node directly. A detour depends on another node."""
    return {router.router_id for router in status.routers if router.router_id not in status.detours}


def reasons_not_ready(own: NodeStatus, peers: Sequence[NodeStatus]) -> Iterator[str]:
    """Yield the reasons why the node `own` is not ready. `peers` are the other nodes that responded."""
    layout = newest_layout([own, *peers])
    if layout is None or not own.catalog_version:
        yield "this node has no catalog yet"
        return
    if own.disk_full:
        yield "the disk is full"
    yield from _missing_connections(own, peers)
    replicas = {replica.partition: replica for replica in own.replicas}
    leaders = {(one.partition, one.term): one for peer in peers for one in peer.replicas if one.role == "leader"}
    # During a move or a split, the node can be a voter before the catalog says so.
    voting = {one.partition for one in leaders.values() if own.node_id in one.voters}
    for partition in sorted(voting | {one.id for one in layout.partitions if own.node_id in one.replicas}):
        replica = replicas.get(partition)
        if replica is None:
            yield f"partition {partition}: the replica does not exist yet"
        elif problem := _replica_problem(own.node_id, replica, leaders.get((partition, replica.term))):
            yield f"partition {partition}: {problem}"


def _missing_connections(own: NodeStatus, peers: Sequence[NodeStatus]) -> Iterator[str]:
    """Any peer may become a leader, and each process learns the new address of a restarted node at its own pace."""
    responding = {peer.node_id for peer in peers}
    running = responding.union(*(peer.connected_peers for peer in peers)) - {own.node_id}
    for node_id in sorted(running - responding.intersection(own.connected_peers)):
        yield f"this node cannot reach node {node_id}"
    for peer in peers:
        # A peer that reaches no node at all is the one at fault.
        if peer.connected_peers and own.node_id not in peer.connected_peers:
            yield f"node {peer.node_id} cannot reach this node"
    for router_id in sorted({one for peer in peers for one in router_ids(peer)} - router_ids(own)):
        yield f"router {router_id} cannot reach this node"


def _replica_problem(node_id: str, replica: ReplicaStatus, leader: ReplicaStatus | None) -> str:
    if replica.role == "leader":
        return ""
    if replica.role != "follower":
        return f"the replica's role is {replica.role}"
    if leader is None or not replica.leader:
        return "no leader has contacted the replica"
    acknowledged = leader.match_index.get(node_id, 0)
    lag = leader.commit_index - acknowledged
    return f"the replica is {lag} entries behind" if lag > LAG_ENTRIES_MAX or not acknowledged else ""
