"""How a cluster is, from what its processes say of themselves: leaders, and the sentence that sums it up.

Called by local.status.cluster_status and server.admin, so that the command and the console never differ. Pure.
Invariant: a leader is only who says so itself, in the highest term.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2 as pb


def leader_of(replicas: Mapping[str, pb.ReplicaStatus]) -> str:
    """Who leads a partition; empty: nobody. Who was cut off may not know of its successor: the higher term counts."""
    leaders = [(replica.term, node) for node, replica in replicas.items() if replica.role == "leader"]
    return max(leaders, default=(0, ""))[1]


def most_current_replica(replicas: Mapping[str, pb.ReplicaStatus]) -> pb.ReplicaStatus | None:
    """Whose word on the group's members counts: the leader's, without one that of whoever is furthest."""
    known = replicas.get(leader_of(replicas))
    return known or max(replicas.values(), key=lambda replica: (replica.term, replica.last_index), default=None)


def role_of(replica: pb.ReplicaStatus, *, is_leader: bool) -> str:
    """Its role in its group; `deposed`: it led an older term, and does not know yet that it has been replaced."""
    return "deposed" if replica.role == "leader" and not is_leader else replica.role


def full_disks(nodes: Iterable[pb.NodeStatus]) -> str:
    """Why some partition could not store a write though all who belong to it answer; empty when each could.

    A full disk shows itself by the write that ends its node: until then such a cluster looks well.
    """
    statuses = list(nodes)
    full = {node.node_id for node in statuses if node.disk_full}
    by_partition: dict[int, dict[str, pb.ReplicaStatus]] = {}
    for node in statuses if full else ():
        for replica in node.replicas:
            by_partition.setdefault(replica.partition, {})[node.node_id] = replica
    for replicas in by_partition.values():
        best = most_current_replica(replicas)
        voters = set(best.voters) if best is not None else set()
        if voters and 2 * len(voters - full) <= len(voters):
            return f"has no majority with free disk space: disk full on {', '.join(sorted(voters & full))}"
    return ""


def describe_partitions(partitions: Collection[int]) -> str:
    """Some partitions in words: `the catalog and partitions 1, 4`."""
    numbers = [str(number) for number in sorted(partitions) if number != CATALOG_PARTITION]
    names = ["the catalog"] if CATALOG_PARTITION in partitions else []
    if numbers:
        names.append(f"partition{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}")
    return " and ".join(names)


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """What is counted of a cluster. `leaders`: by partition, the catalog's group included; empty for none."""

    nodes: int
    nodes_up: int
    routers: int
    # Through which every partition takes writes.
    routers_serving: int
    leaders: Mapping[int, str]

    @property
    def catalog_leader(self) -> str:
        """Who leads the catalog group; empty: nobody."""
        return self.leaders.get(CATALOG_PARTITION, "")

    @property
    def with_leader(self) -> int:
        """How many data partitions have a leader."""
        return sum(1 for partition, leader in self.leaders.items() if leader and partition != CATALOG_PARTITION)

    @property
    def is_led(self) -> bool:
        """Does every partition, the catalog included, have a leader?"""
        return all(self.leaders.values())

    @property
    def takes_writes(self) -> bool:
        """Can clients write to every partition, through one router at least?"""
        return self.is_led and self.routers_serving > 0

    @property
    def summary(self) -> str:
        """One line: is the cluster whole?"""
        data = sum(1 for partition in self.leaders if partition != CATALOG_PARTITION)
        catalog = f"led by {self.catalog_leader}" if self.catalog_leader else "without a leader"
        return (
            f"{self.nodes_up} of {self.nodes} nodes up, {self.routers_serving} of {self.routers} routers serving,"
            f" {self.with_leader} of {data} partitions have a leader, catalog {catalog}"
        )
