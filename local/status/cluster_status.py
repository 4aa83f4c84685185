"""Builds the status of a cluster, as values and JSON, from the responses of its processes.

Invariant: anything that no process reported is shown as unknown. A node counts as leader only if it reports that role
itself, in the highest term.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from typing import Any

from local.clients.cache_nodes import CacheNodeResponse
from local.clients.status_probe import NodeResponse, RouterResponse
from local.data_dir.member_record import local_nodes
from topology.catalog.founding import bootstrap_catalog
from topology.placement import balance
from topology.placement.partition_tree import PartitionRange, family_of
from topology.settings.cluster import ClusterSettings
from topology.status import node_progress
from topology.status.health import ClusterHealth, leader_of, most_current_replica, role_of
from wire import catalog_pb2
from wire import data_pb2 as pb
from wire.channels import TIMED_OUT
from wire.router_health import OWN_REASONS


@dataclass(frozen=True, slots=True)
class ReplicaRow:
    """One replica of a partition. The log indexes are None if its node did not respond."""

    node: str
    # leader, follower, candidate, installing, rebuilding, learner, down, deposed (a leader that has not noticed its
    # successor) or leaving (no longer a member of the group).
    role: str
    commit_index: int | None
    applied_index: int | None
    last_index: int | None
    lag: int | None  # the leader's entries that this replica has not applied, or None if unknown
    # The size of the replica's stream records, and its share of `streams.node_bytes_max`.
    history_bytes: int | None = None
    history_bytes_max: int | None = None


@dataclass(frozen=True, slots=True)
class PartitionRow:
    """One Raft group. Partition 0 is the catalog and owns no hashes."""

    id: int
    first_hash: str
    leader: str
    term: int
    replicas: tuple[ReplicaRow, ...]
    # The number of changes that have not reached the global indexes, and the oldest one's age. None without a leader.
    index_backlog_records: int | None = None
    index_lag_ms: int | None = None
    # The target of the move in progress, if any.
    target_replicas: tuple[str, ...] = ()
    # The Unix time from which writes may be permanently lost because no disk had them, or 0 if none were lost.
    missing_since_ms: int = 0
    # The old and the new voter, while a move has both. They share one vote.
    pair: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NodeRow:
    id: str
    az: str
    address: str
    up: bool
    reason: str
    pid: int | None
    leads: int
    peers: tuple[str, ...]
    routers: int
    uptime_s: float
    # Whether the node accepts fault injection (node.faults), and its active faults.
    fault_injection: bool = False
    faults: tuple[str, ...] = ()
    # Why the node set its store aside at startup. Empty if the store was intact.
    damage: str = ""
    compiled: bool = False
    # active, joining, draining, drained, leaving or lost; empty if no node reported a layout.
    state: str = ""
    # Whether the node is lost, drained or leaving and holds no replicas, so that the cluster is healthy without it.
    retired: bool = False


@dataclass(frozen=True, slots=True)
class RouterRow:
    id: str
    az: str
    endpoint: str
    # The address for the SDK. Empty if the router serves no gRPC.
    grpc_address: str
    # Whether the router serves at least eventually consistent reads.
    ready: bool
    # Why the router cannot serve all requests. Empty if it can.
    reason: str
    pid: int | None
    # Whether clients can write to every partition through this router.
    takes_writes: bool = False
    compiled: bool = False

    @property
    def responds(self) -> bool:
        return self.ready or self.reason in OWN_REASONS


@dataclass(frozen=True, slots=True)
class CacheNodeRow:
    id: str
    az: str
    endpoint: str
    up: bool
    caching: bool
    # Why the node is not caching. Empty if it is.
    reason: str
    pid: int | None
    # leader or replica; empty if it is not caching.
    role: str


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    cluster: str
    cluster_id: str
    nodes: tuple[NodeRow, ...]
    routers: tuple[RouterRow, ...]
    partitions: tuple[PartitionRow, ...]
    # The AZ in which leaders are preferred. Empty if they are spread over all nodes.
    leaders_az: str = ""
    moves: tuple[node_progress.Move, ...] = ()
    # The number of moves that have not started yet.
    planned_moves: int = 0
    zones_in_need: tuple[str, ...] = ()
    cache_nodes: tuple[CacheNodeRow, ...] = ()
    # The data partitions in the order of the ring. Empty if no node reported a layout.
    ranges: tuple[PartitionRange, ...] = ()
    # The newest layout that a node reported. It is not part of the JSON.
    layout: catalog_pb2.Catalog | None = None

    @property
    def health(self) -> ClusterHealth:
        """The counts of nodes, routers and leaders, in the form that the console also uses."""
        return ClusterHealth(
            nodes=sum(node.up or not node.retired for node in self.nodes),
            nodes_up=sum(node.up for node in self.nodes),
            routers=len(self.routers),
            routers_serving=sum(router.takes_writes for router in self.routers),
            leaders={partition.id: partition.leader for partition in self.partitions},
        )

    @property
    def with_leader(self) -> int:
        return self.health.with_leader

    @property
    def catalog_leader(self) -> str:
        return self.health.catalog_leader

    @property
    def is_led(self) -> bool:
        """Whether every partition, including the catalog group, has a leader. This needs no router responses."""
        return self.health.is_led

    @property
    def healthy(self) -> bool:
        """Whether clients can write to every partition."""
        return self.health.takes_writes

    @property
    def is_stopped(self) -> bool:
        """Whether no process of the cluster is running."""
        responds = any(node.up for node in self.nodes) or any(router.responds for router in self.routers)
        rows: tuple[NodeRow | RouterRow | CacheNodeRow, ...] = (*self.nodes, *self.routers, *self.cache_nodes)
        return not responds and all(row.pid is None and row.reason != TIMED_OUT for row in rows)

    @property
    def may_be_handing_over(self) -> bool:
        """Whether the cluster is unhealthy with all nodes up, as it is for a moment during a leadership transfer."""
        all_up = all(node.up or node.retired for node in self.nodes)
        return not self.healthy and all_up and any(router.ready for router in self.routers)

    @property
    def expects_hand_over(self) -> bool:
        """Whether the preferred leader of some partition could lead it but does not yet."""
        preferred = {one.id: one.preferred_leader for one in self.layout.partitions} if self.layout is not None else {}
        return any(
            replica.node == preferred.get(partition.id) and replica.role in ("follower", "candidate")
            for partition in self.partitions
            for replica in partition.replicas
        )

    def to_json(self) -> dict[str, Any]:
        values = asdict(replace(self, layout=None))
        del values["layout"]
        if not self.cache_nodes:
            del values["cache_nodes"]
        return {"healthy": self.healthy, **values}


def collect(
    settings: ClusterSettings,
    cluster_id: str,
    nodes: Sequence[NodeResponse],
    routers: Sequence[RouterResponse],
    pids: Mapping[str, int],
    cache_nodes: Sequence[CacheNodeResponse] = (),
) -> ClusterStatus:
    """Build the cluster's status from the responses of its processes. `pids` maps running processes to their pids."""
    statuses = [response.status for response in nodes if response.status is not None]
    layout = node_progress.newest_layout(statuses)
    by_partition: dict[int, dict[str, pb.ReplicaStatus]] = {}
    for response in nodes:
        for replica in response.status.replicas if response.status is not None else ():
            by_partition.setdefault(replica.partition, {})[response.node_id] = replica
    # If no replica responds, the layout says where the replicas are, or else the placement of a new cluster.
    catalog = layout or bootstrap_catalog(settings, cluster_id)
    first = {part.id: part for part in catalog.partitions}
    partitions = tuple(
        _partition_row(
            number,
            first[number].first_hash.hex() if number in first and number != 0 else "",
            by_partition.get(number, {}),
            first[number].replicas if number in first else (),
        )
        for number in sorted(first.keys() | by_partition.keys())
    )
    router_responses = {response.router_id: response for response in routers}
    return ClusterStatus(
        cluster=settings.cluster.name,
        cluster_id=cluster_id,
        nodes=_node_rows(settings, layout or catalog_pb2.Catalog(), nodes, partitions, pids),
        routers=tuple(
            RouterRow(
                id=router.id,
                az=router.az,
                endpoint=settings.endpoint_of(router),
                grpc_address=router.grpc_address,
                ready=router.id in router_responses and router_responses[router.id].ready,
                reason=router_responses[router.id].reason if router.id in router_responses else "not queried",
                pid=pids.get(router.id),
                takes_writes=router.id in router_responses and router_responses[router.id].takes_writes,
                compiled=router.id in router_responses and router_responses[router.id].compiled,
            )
            for router in settings.routers
        ),
        partitions=partitions,
        leaders_az=settings.leaders_az,
        moves=tuple(node_progress.moves_in_progress(catalog, statuses)),
        planned_moves=len(balance.planned_moves(catalog)),
        zones_in_need=tuple(balance.zones_in_need(catalog)),
        cache_nodes=tuple(_cache_node_row(settings, response, pids.get(response.node_id)) for response in cache_nodes),
        ranges=() if layout is None else tuple(family_of(layout, statuses)),
        layout=layout,
    )


def _not_running(reason: str) -> str:
    """Mark an unresponsive process without a pid file as not running, unless it timed out and so may be alive."""
    return reason if reason == TIMED_OUT else f"not running ({reason})"


def _cache_node_row(settings: ClusterSettings, response: CacheNodeResponse, pid: int | None) -> CacheNodeRow:
    node, status = settings.dax.node(response.node_id), response.status
    role = "leader" if status is not None and status.leader_id == node.id else "replica"
    return CacheNodeRow(
        id=node.id,
        az=node.az,
        endpoint=settings.dax_endpoint_of(node),
        up=status is not None,
        caching=not response.problem,
        reason=_not_running(response.problem) if status is None and pid is None else response.problem,
        pid=pid,
        role="" if response.problem else role,
    )


def _partition_row(
    number: int, first_hash: str, replicas: Mapping[str, pb.ReplicaStatus], placed: Sequence[str]
) -> PartitionRow:
    leader = leader_of(replicas)
    known = replicas.get(leader)
    last_index = known.last_index if known is not None else None
    current = most_current_replica(replicas)
    members = {*current.voters, *current.learners} if current is not None else set(placed)
    return PartitionRow(
        id=number,
        first_hash=first_hash,
        leader=leader,
        term=known.term if known is not None else max((replica.term for replica in replicas.values()), default=0),
        replicas=tuple(
            _replica_row(node, replicas.get(node), last_index, is_member=node in members, is_leader=node == leader)
            for node in sorted(members | set(replicas))
        ),
        index_backlog_records=known.index_backlog_records if known is not None else None,
        index_lag_ms=known.index_lag_ms if known is not None else None,
        target_replicas=tuple(current.target_replicas) if current is not None else (),
        missing_since_ms=max((replica.missing_since_ms for replica in replicas.values()), default=0),
        pair=tuple(current.pair) if current is not None else (),
    )


def _replica_row(
    node: str, replica: pb.ReplicaStatus | None, last_index: int | None, *, is_member: bool, is_leader: bool
) -> ReplicaRow:
    if replica is None:
        return ReplicaRow(node, "down", None, None, None, None)
    # The statuses are not taken at the same instant, so a replica can appear to be ahead of its leader.
    lag = max(0, last_index - replica.applied_index) if last_index is not None else None
    if not is_member:
        # The replica has left the group and is about to be deleted, so its lag is irrelevant.
        return ReplicaRow(node, "leaving", replica.commit_index, replica.applied_index, replica.last_index, None)
    role = role_of(replica, is_leader=is_leader)
    indexes = (replica.commit_index, replica.applied_index, replica.last_index)
    return ReplicaRow(node, role, *indexes, lag, replica.history_bytes, replica.history_bytes_max)


def _node_rows(
    settings: ClusterSettings,
    layout: catalog_pb2.Catalog,
    responses: Sequence[NodeResponse],
    partitions: Sequence[PartitionRow],
    pids: Mapping[str, int],
) -> tuple[NodeRow, ...]:
    local = {node.id for node in local_nodes(settings)}
    places = {node.id: (node.az, node.address) for node in settings.nodes if node.id not in layout.former_nodes}
    places |= {node.id: (node.az, node.address) for node in layout.nodes if node.id not in local}
    by_node = {response.node_id: response for response in responses}
    states, retired = node_progress.node_states(layout), node_progress.retired_nodes(layout)
    rows = []
    for name, (az, address) in places.items():
        response = by_node.get(name, NodeResponse(name, None, "not queried"))
        if response.status is None and name in local and name not in pids:
            response = replace(response, reason=_not_running(response.reason))
        row = _node_row(response, az, address, partitions, pids)
        rows.append(replace(row, state=states.get(name, ""), retired=name in retired))
    return tuple(rows)


def _node_row(
    response: NodeResponse, az: str, address: str, partitions: Sequence[PartitionRow], pids: Mapping[str, int]
) -> NodeRow:
    name, status = response.node_id, response.status
    return NodeRow(
        id=name,
        az=az,
        address=address,
        up=status is not None,
        reason=response.reason,
        pid=status.pid if status is not None and status.pid else pids.get(name),
        leads=sum(1 for partition in partitions if partition.leader == name),
        peers=tuple(sorted(status.connected_peers)) if status is not None else (),
        routers=status.connected_routers if status is not None else 0,
        uptime_s=status.uptime_s if status is not None else 0.0,
        fault_injection=status is not None and status.fault_injection,
        faults=tuple(status.faults) if status is not None else (),
        damage=status.damage if status is not None else "",
        compiled=status is not None and status.compiled,
    )
