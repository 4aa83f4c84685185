"""Explains diverged replicas and partitions that cannot recover from lost writes, and names the way out. Pure.

Used by `trizone status`, `trizone up`, the console and the simulation, in which a partition may stay unavailable only
if it is reported here.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from runtime.plurals import listed
from topology.placement.assignment import CATALOG_PARTITION
from topology.placement.moves import holders
from topology.status.health import describe_partitions, leader_of
from topology.status.node_progress import newest_layout
from topology.status.problems import Problem
from wire.data_pb2 import NodeStatus, ReplicaStatus

# Turns arguments such as `stop n1` into the command line to show.
Command = Callable[[str], str]
_NEW_CLUSTER = "move to a new cluster (docs/operations/repair.md#a-partition-does-not-recover)"


def _rebuild(node_id: str, command: Command) -> str:
    return f"run `{command(f'stop {node_id}')}` and `{command(f'start {node_id} --rebuild')}`"


def loss_time(since_ms: int, time_text: Callable[[int], str]) -> str:
    """Format ReplicaStatus.missing_since_ms, which is 1 if no surviving write marks the start of the loss."""
    return time_text(since_ms) if since_ms > 1 else "an unknown time"


def awaiting_founders(node_id: str, founders: Sequence[str]) -> Problem:
    detail = "start every node; if this one had data, stop it and restore its directory, or start it with --rebuild"
    return Problem("founding", f"node {node_id} is empty, and waits to hear from {listed(founders)}", detail)


def recovery_problems(nodes: Sequence[NodeStatus], command: Command = "trizone {}".format) -> Iterator[Problem]:
    """Yield one problem for all partitions that have the same cause and remedy. `nodes` are those that respond."""
    found: dict[tuple[str, str, str], list[int]] = {}
    for node in nodes:
        if node.awaited_founders:
            yield awaiting_founders(node.node_id, node.awaited_founders)
        for partition, divergence in node.diverged.items():
            detail = "it does not serve that data, and is setting it aside"
            if divergence.problem:
                detail = f"it cannot replace that data, because {divergence.problem}; {_rebuild(node.node_id, command)}"
            elif divergence.kept_in:
                detail = f"it has taken the majority's data, and kept its own in {divergence.kept_in}"
            subject = f"node {node.node_id} disagreed with the majority about {{}}"
            found.setdefault(("diverged", subject, detail), []).append(partition)
        for replica in node.replicas:
            if replica.leader in replica.disagrees_with and replica.partition not in node.diverged:
                subject = f"node {node.node_id} disagrees with the leader about {{}}"
                detail = f"it does not serve that data; if this lasts for a minute, {_rebuild(node.node_id, command)}"
                found.setdefault(("diverged", subject, detail), []).append(replica.partition)
    for partition, way_out in blocked_partitions(nodes, command).items():
        found.setdefault(("recovery", "the recovery of {} from lost writes is waiting", way_out), []).append(partition)
    for (kind, subject, detail), partitions in found.items():
        yield Problem(kind, subject.format(describe_partitions(partitions)), detail)


def blocked_partitions(nodes: Sequence[NodeStatus], command: Command) -> dict[int, str]:
    """Return the way out for each partition that does not serve because replicas have lost data."""
    replicas: dict[int, dict[str, ReplicaStatus]] = {}
    for node in nodes:
        for replica in node.replicas:
            replicas.setdefault(replica.partition, {})[node.node_id] = replica
    layout = newest_layout(nodes)
    placed = {partition.id: holders(partition) for partition in layout.partitions} if layout is not None else {}
    responding = {node.node_id for node in nodes}
    ways_out = {
        partition: _way_out(replicas.get(partition, {}), placed.get(partition, ()), responding, command)
        for partition in sorted({*replicas, *placed})
    }
    for child in sorted(layout.partitions, key=lambda one: one.created_at_ms) if layout is not None else ():
        # A node that has lost the split gets its replica of the child only once the parent has recovered.
        held = replicas.get(child.id, {})
        if child.parent and not leader_of(held) and not responding.intersection(placed[child.id]) <= held.keys():
            ways_out[child.id] = ways_out[child.id] or ways_out.get(child.parent)
    if placed and leader_of(replicas.get(CATALOG_PARTITION, {})):
        for partition in [one for one in ways_out if one not in placed and not leader_of(replicas[one])]:
            rebuilds = ", then ".join(_rebuild(node_id, command) for node_id in sorted(replicas[partition]))
            ways_out[partition] = f"its split may have been lost; if this lasts for a minute, {rebuilds}"
    return {partition: way_out for partition, way_out in ways_out.items() if way_out is not None}


def _way_out(
    replicas: Mapping[str, ReplicaStatus], placed: Sequence[str], responding: set[str], command: Command
) -> str | None:
    if leader := leader_of(replicas):
        is_waiting = replicas[leader].awaits_catalog
        return (
            "it serves once its leader reaches the catalog's leader; repair the catalog first" if is_waiting else None
        )
    # A voter's campaign makes the voters that have lost their replicas open new ones. A learner does not campaign, and
    # a voter that has missed a move asks the node that has left instead of its successor.
    missing, current = responding.intersection(placed) - replicas.keys(), {*placed, *replicas}
    is_gone = bool(missing) and not any(
        node_id in replica.voters and (current.issuperset(replica.voters) or missing.intersection(replica.voters))
        for node_id, replica in replicas.items()
    )
    if not (is_gone or any(replica.role == "rebuilding" or replica.disagrees_with for replica in replicas.values())):
        return None
    members = {*placed, *(node for replica in replicas.values() for node in (*replica.voters, *replica.learners))}
    if silent := sorted(members - responding):
        return f"start {listed(silent)}, with --rebuild if the data is gone; if that is impossible, {_NEW_CLUSTER}"
    newest = max(replicas, key=lambda node: (replicas[node].last_index, node in placed), default=None)
    advice = f"{_rebuild(newest, command)}, or else " if placed and newest and newest not in placed else ""
    return f"this normally takes seconds; after a minute, {advice}{_NEW_CLUSTER}"
