"""Derives the leaders and the overall health of a cluster from the statuses that its processes report.

Shared by `trizone status` and the console. A node counts as leader only if it reports that role itself.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from topology.base.quorum import is_quorum
from topology.placement.assignment import CATALOG_PARTITION
from wire import data_pb2 as pb

_NAMES_SHOWN_MAX = 3


def leader_of(replicas: Mapping[str, pb.ReplicaStatus]) -> str:
    """Return the leader, or "". An isolated old leader may still claim the role, so the highest term wins."""
    leaders = [(replica.term, node) for node, replica in replicas.items() if replica.role == "leader"]
    return max(leaders, default=(0, ""))[1]


def most_current_replica(replicas: Mapping[str, pb.ReplicaStatus]) -> pb.ReplicaStatus | None:
    """Return the leader's status, or else the status with the highest term and log index."""
    known = replicas.get(leader_of(replicas))
    return known or max(replicas.values(), key=lambda replica: (replica.term, replica.last_index), default=None)


def role_of(replica: pb.ReplicaStatus, *, is_leader: bool) -> str:
    """Return the replica's role, or `deposed` if it still claims to lead although a newer leader exists."""
    return "deposed" if replica.role == "leader" and not is_leader else replica.role


def full_disks(nodes: Iterable[pb.NodeStatus]) -> str:
    """Describe a partition that cannot store writes because too many of its voters have full disks, or return "".

    Such a cluster looks healthy until a write fails and stops a node.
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
        if best is not None and voters and not is_quorum(voters - full, voters, best.pair):
            return f"has no majority with free disk space: disk full on {', '.join(sorted(voters & full))}"
    return ""


def listed(names: Sequence[str]) -> str:
    """Join the first few names, followed by the number of remaining names."""
    more = len(names) - _NAMES_SHOWN_MAX
    return ", ".join(names[:_NAMES_SHOWN_MAX]) + (f" and {more} more" if more > 0 else "")


def describe_partitions(partitions: Collection[int]) -> str:
    """Return text such as `the catalog and partitions 1, 4`."""
    numbers = [str(number) for number in sorted(partitions) if number != CATALOG_PARTITION]
    names = ["the catalog"] if CATALOG_PARTITION in partitions else []
    if numbers:
        names.append(f"partition{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}")
    return " and ".join(names)


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """The counts that summarize a cluster's health. `leaders` maps each partition, including 0, to a node or ""."""

    nodes: int
    nodes_up: int
    routers: int
    # The number of routers that can write to every partition.
    routers_serving: int
    leaders: Mapping[int, str]

    @property
    def catalog_leader(self) -> str:
        return self.leaders.get(CATALOG_PARTITION, "")

    @property
    def with_leader(self) -> int:
        return sum(1 for partition, leader in self.leaders.items() if leader and partition != CATALOG_PARTITION)

    @property
    def is_led(self) -> bool:
        """Whether every partition, including the catalog group, has a leader."""
        return all(self.leaders.values())

    @property
    def takes_writes(self) -> bool:
        """Whether clients can write to every partition through at least one router."""
        return self.is_led and self.routers_serving > 0

    @property
    def summary(self) -> str:
        data = sum(1 for partition in self.leaders if partition != CATALOG_PARTITION)
        catalog = f"led by {self.catalog_leader}" if self.catalog_leader else "without a leader"
        return (
            f"{self.nodes_up} of {self.nodes} nodes up, {self.routers_serving} of {self.routers} routers serving,"
            f" {self.with_leader} of {data} partitions have a leader, catalog {catalog}"
        )
