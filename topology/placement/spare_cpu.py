"""Which nodes have CPU time to spare for one half of a busy partition. Pure."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from topology.placement.nodes import is_serving
from wire import catalog_pb2 as pb

# Percent of one core. A node that uses more has no CPU time to spare.
CPU_PERCENT_MAX: Final = 50


class NodeLoad(NamedTuple):
    # Equal for nodes that share cores.
    machine_id: str
    cpu_percent: int


def nodes_with_spare_cpu(
    catalog: pb.Catalog, partition: pb.Partition, loads: Mapping[str, NodeLoad], acting_leader: str = ""
) -> list[str]:
    """Return the nodes that could take load off the partition's preferred leader, least busy first.

    A candidate is either a follower, or a node to which the leader's replica could move. `loads` has the load of each
    live node. While the preferred leader is down, `acting_leader` takes its place.
    """
    leader_id = partition.preferred_leader if partition.preferred_leader in loads else acting_leader
    leader = loads.get(leader_id)
    if leader is None:
        return []
    followers = set(partition.replicas) - {leader_id}
    zones = {node.az for node in catalog.nodes if node.id in followers}
    found = [
        (load.cpu_percent, node.id)
        for node in catalog.nodes
        if (load := loads.get(node.id)) is not None
        and is_serving(node)
        and (node.id in followers or not (node.full or node.az in zones))
        and load.machine_id != leader.machine_id
        and load.cpu_percent <= CPU_PERCENT_MAX
        and load.cpu_percent < leader.cpu_percent
    ]
    return [node_id for _, node_id in sorted(found)]
