"""The statuses of a cluster's reachable nodes at one moment, for callers that wait for a condition.

Each `missing_` method describes the unmet part of its condition for an error message, or returns "" if it is met.
"""

from collections import Counter
from collections.abc import Iterable, Mapping

from topology.base.quorum import is_quorum
from topology.base.tunables import HELD_MS
from topology.placement.assignment import CATALOG_PARTITION
from topology.status.health import leader_of, most_current_replica
from topology.status.node_progress import newest_layout
from wire import catalog_pb2
from wire import data_pb2 as pb


class Snapshot:
    def __init__(self, statuses: Iterable[pb.NodeStatus]) -> None:
        self.statuses = {status.node_id: status for status in statuses}
        self.layout = newest_layout(list(self.statuses.values())) or catalog_pb2.Catalog()
        self._replicas: dict[int, dict[str, pb.ReplicaStatus]] = {one.id: {} for one in self.layout.partitions}
        for node, status in self.statuses.items():
            for replica in status.replicas:
                self._replicas.setdefault(replica.partition, {})[node] = replica
        self.leaders = {partition: leader_of(replicas) for partition, replicas in self._replicas.items()}

    @property
    def has_majority(self) -> bool:
        """Whether the nodes in this snapshot hold a majority of the replicas of every partition."""
        partitions = self.layout.partitions
        return bool(partitions) and all(self._has_quorum(one) for one in partitions)

    def _has_quorum(self, partition: catalog_pb2.Partition) -> bool:
        replicas = self._replicas[partition.id]
        best = most_current_replica(replicas) or pb.ReplicaStatus()
        return is_quorum(replicas, best.voters or partition.replicas, best.pair)

    @property
    def is_held(self) -> bool:
        """Whether the followers are held back for an injected stale read."""
        return self.layout.replica_delay_ms == HELD_MS

    @property
    def main_leader(self) -> str:
        """The node that leads the most data partitions."""
        counts = Counter(node for partition, node in self.leaders.items() if partition != CATALOG_PARTITION)
        return counts.most_common(1)[0][0]

    def misplaced_leaders(self) -> dict[int, str]:
        """Map each partition that is led by another node to its preferred leader, if that leader is reachable."""
        return {
            one.id: one.preferred_leader
            for one in self.layout.partitions
            if one.preferred_leader in self._replicas[one.id] and self.leaders[one.id] != one.preferred_leader
        }

    def log_ends(self) -> dict[int, int]:
        """Map each partition to a log index that includes every acknowledged write."""
        return {
            partition: max((replica.commit_index for replica in replicas.values()), default=0)
            for partition, replicas in self._replicas.items()
        }

    def missing_leaders(self) -> str:
        """Describe a partition that has no leader, or whose replicas do not all follow its leader. "" if there is
        none.
        """
        for partition, replicas in self._replicas.items():
            leader = self.leaders[partition]
            if not leader or any(replica.leader != leader for replica in replicas.values()):
                return f"partition {partition} has no leader"
        return ""

    def missing_connections(self, router_count: int) -> str:
        """Describe a node that lacks a connection to a peer, router or cache node, or return ""."""
        for node, status in self.statuses.items():
            if peers := sorted(self.statuses.keys() - {node, *status.connected_peers}):
                return f"node {node} is not connected to {', '.join(peers)}"
            if status.connected_routers < router_count:
                return f"node {node} is not connected to every router"
        return ""

    def missing_catalog(self, version: int) -> str:
        behind = [node for node, status in self.statuses.items() if status.catalog_version < version]
        return f"node {behind[0]} has an old catalog" if behind else ""

    def missing_entries(self, log_ends: Mapping[int, int]) -> str:
        """Describe a replica that has not applied its log up to `log_ends`, or return ""."""
        for partition, replicas in self._replicas.items():
            for node, replica in replicas.items():
                if replica.applied_index < log_ends.get(partition, 0):
                    return f"the replica of partition {partition} on {node} is behind"
        return ""

    def missing_index_updates(self) -> str:
        """Describe a partition whose changes have not all reached the global indexes, or return ""."""
        for partition, replicas in self._replicas.items():
            if any(replica.index_backlog_records for replica in replicas.values()):
                return f"the global indexes are behind partition {partition}"
        return ""
