"""Applies the catalog commands that change a partition's current or target replicas.

The catalog records a partition's current replicas, their generation, and the target replicas of a move. The generation
is the index at which the partition's own log committed that membership. Invariant: the current replicas are replaced
only by those of a later generation, so late or duplicate commands have no effect. The functions never raise.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from topology.placement.assignment import REPLICAS
from topology.placement.nodes import is_serving
from wire import catalog_pb2 as pb


@dataclass(frozen=True, slots=True)
class MoveResult:
    """The outcome of a placement command. `partition` is the updated record, or None if nothing changes."""

    outcome: pb.CatalogOutcome
    partition: pb.Partition | None = None
    reason: str = ""


def wanted_replicas(partition: pb.Partition) -> tuple[str, ...]:
    """Return the target replicas if a move is in progress, and otherwise the current replicas."""
    return tuple(partition.target_replicas or partition.replicas)


def yields_to_split(partition: pb.Partition) -> bool:
    """Whether the partition's move has stalled, and is suspended until a planned split has happened."""
    return partition.is_move_stalled and bool(partition.split.child)


def find(catalog: pb.Catalog, partition_id: int) -> pb.Partition | None:
    return next((one for one in catalog.partitions if one.id == partition_id), None)


def holders(partition: pb.Partition) -> tuple[str, ...]:
    """Return the nodes that hold a replica, followed by those that are receiving one."""
    coming = [node_id for node_id in partition.target_replicas if node_id not in partition.replicas]
    return (*partition.replicas, *coming)


def is_assigned_to(partition: pb.Partition, node_id: str) -> bool:
    """Whether the node holds a replica of the partition or is the destination of its move."""
    return node_id in partition.replicas or node_id in partition.target_replicas


def with_target(partition: pb.Partition, command: pb.MovePartition, nodes: Iterable[pb.Node]) -> MoveResult:
    """Apply MovePartition, which starts or cancels a move, or marks it as stalled.

    A move can always be cancelled, by naming a target that consists only of current replicas.
    """
    if command.HasField("is_stalled"):
        return _with_stall_mark(partition, command)
    if command.is_placement and not partition.awaits_placement:
        return MoveResult(pb.CATALOG_OK)
    known = {node.id: node for node in nodes}
    az_of = {node.id: node.az for node in known.values()}
    reason = _refusal(command.target_replicas, az_of) or next(
        (
            f"node {node_id} is lost or being drained"
            for node_id in command.target_replicas
            if node_id not in partition.replicas and not is_serving(known[node_id])
        ),
        "",
    )
    if reason and command.is_placement:
        # The child stays where it is. Otherwise the balancer would retry forever.
        changed = _copy(partition)
        changed.awaits_placement = False
        return MoveResult(pb.CATALOG_OK, changed)
    if reason:
        return MoveResult(pb.CATALOG_REPLICAS_REFUSED, reason=reason)
    if command.if_generation != partition.generation:
        moved = f"its replicas have changed: they are at generation {partition.generation}, not {command.if_generation}"
        return MoveResult(pb.CATALOG_CONFLICT, reason=moved)
    target = _by_az(command.target_replicas, az_of)
    if target == wanted_replicas(partition) and not partition.awaits_placement:
        return MoveResult(pb.CATALOG_OK)
    if partition.target_replicas and not set(target) <= set(partition.replicas):
        in_progress = f"it is being moved to {', '.join(partition.target_replicas)}"
        return MoveResult(pb.CATALOG_CONFLICT, reason=in_progress)
    changed = _copy(partition)
    changed.awaits_placement = changed.is_move_stalled = False
    del changed.target_replicas[:]
    if set(target) != set(partition.replicas):
        changed.target_replicas.extend(target)
    return MoveResult(pb.CATALOG_OK, changed)


def _with_stall_mark(partition: pb.Partition, command: pb.MovePartition) -> MoveResult:
    is_same_move = bool(partition.target_replicas) and command.target_replicas == partition.target_replicas
    if not is_same_move or command.is_stalled == partition.is_move_stalled:
        return MoveResult(pb.CATALOG_OK)
    changed = _copy(partition)
    changed.is_move_stalled = command.is_stalled
    return MoveResult(pb.CATALOG_OK, changed)


def with_replicas(partition: pb.Partition, command: pb.SetReplicas, nodes: Iterable[pb.Node]) -> MoveResult:
    """Apply SetReplicas, which records the membership that the partition's own log has committed."""
    az_of = {node.id: node.az for node in nodes}
    reported = set(command.replicas)
    if len(reported) != len(command.replicas) or not reported:
        return MoveResult(pb.CATALOG_REPLICAS_REFUSED, reason=f"invalid replica set: {', '.join(command.replicas)}")
    if not reported <= az_of.keys():
        return MoveResult(pb.CATALOG_REPLICAS_REFUSED, reason=f"no node {', '.join(sorted(reported - az_of.keys()))}")
    if command.generation <= partition.generation:
        # The command is a duplicate, or comes from a deposed leader.
        return MoveResult(pb.CATALOG_OK)
    # A leader with a stale catalog may have completed a move that was cancelled meanwhile, so keep the target.
    wanted = wanted_replicas(partition)
    changed = _copy(partition)
    changed.generation, changed.is_move_stalled = command.generation, False
    del changed.replicas[:]
    changed.replicas.extend(_by_az(reported, az_of))
    del changed.target_replicas[:]
    if reported != set(wanted):
        changed.target_replicas.extend(wanted)
    if partition.preferred_leader not in reported:
        # The node that replaces the preferred leader becomes preferred, which keeps the leaders evenly spread.
        added = [node_id for node_id in changed.replicas if node_id not in partition.replicas]
        changed.preferred_leader = (added or changed.replicas)[0]
    return MoveResult(pb.CATALOG_OK, changed)


def _refusal(target: Sequence[str], az_of: dict[str, str]) -> str:
    """Return the reason why `target` is not a valid replica set, or "" if it is valid."""
    unknown = [node_id for node_id in target if node_id not in az_of]
    if unknown:
        return f"there is no node {', '.join(unknown)}"
    if len(target) != REPLICAS or len(set(target)) != REPLICAS:
        return f"{REPLICAS} different nodes are needed, not {', '.join(target) or 'none'}"
    if len({az_of[node_id] for node_id in target}) != REPLICAS:
        placed = ", ".join(f"{node_id} in {az_of[node_id]}" for node_id in target)
        return f"two of the nodes are in the same AZ: {placed}"
    return ""


def _by_az(node_ids: Iterable[str], az_of: dict[str, str]) -> tuple[str, ...]:
    """Sort node ids by AZ, which is the order of replicas in the catalog."""
    return tuple(sorted(node_ids, key=lambda node_id: (az_of[node_id], node_id)))


def _copy(partition: pb.Partition) -> pb.Partition:
    changed = pb.Partition()
    changed.CopyFrom(partition)
    return changed
