"""Decides whether a cluster under test is healthy, and which of its replicas lag."""

from chaos.targets.base import Target
from local.status.cluster_status import ClusterStatus
from topology.placement.nodes import state_name
from topology.placement.splits import has_plans

# The lag that still counts as caught up. Under load, the newest entries are always in flight.
LAG_ENTRIES_MAX = 50
# The roles of a healthy replica. A replica that is learning, rebuilding or installing a snapshot has another role.
ORDINARY_ROLES = frozenset(("leader", "follower"))


def lagging_replicas(status: ClusterStatus, goals: dict[int, int] | None = None) -> list[tuple[str, int]]:
    """Return the (node, partition) of every replica that lags, or is neither a leader nor a follower.

    `goals` has the log index that each partition's replicas must have applied, however small their lag is. A partition
    that has a leader but no goal yet gets its current commit index.
    """
    if goals is not None:
        for partition in status.partitions:
            if partition.leader:
                goals.setdefault(partition.id, max(replica.commit_index or 0 for replica in partition.replicas))
    return [
        (replica.node, partition.id)
        for partition in status.partitions
        for replica in partition.replicas
        if replica.lag is None
        or replica.lag > LAG_ENTRIES_MAX
        or replica.role not in ORDINARY_ROLES
        or (replica.applied_index or 0) < (goals or {}).get(partition.id, 0)
    ]


def has_caught_up(target: Target, node: str) -> bool:
    """Whether the node is up, none of its replicas lags, and every partition has a leader."""
    status = target.status()
    is_up = any(row.id == node and row.up for row in status.nodes)
    return is_up and status.is_led and all(name != node for name, _ in lagging_replicas(status))


def unhealthy_reason(target: Target, goals: dict[int, int] | None = None) -> str:
    """Return why the cluster is not yet healthy, or "" if all processes are up and all replicas have caught up."""
    down = [member.name for member in target.members if not target.is_running(member.name)]
    if down:
        return f"not running: {', '.join(down)}"
    status = target.status()
    late = [f"{node} in partition {partition}" for node, partition in lagging_replicas(status, goals)]
    if not status.is_led:
        return "a partition has no leader"
    layout = target.roster.layout
    if changing := [f"{one.id} is {state}" for one in layout.nodes if (state := state_name(layout, one)) != "active"]:
        return ", ".join(changing)
    if has_plans(layout):
        return "a partition is being split"
    routers = sum(member.is_router for member in target.members)
    apart = [node.id for node in status.nodes if len(node.peers) < len(status.nodes) - 1 or node.routers < routers]
    if apart:
        return f"not connected to all other processes: {', '.join(apart)}"
    return f"lagging: {', '.join(late)}" if late else ""
