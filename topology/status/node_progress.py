"""Describes changes to a cluster's nodes: their states, the moves of replicas, and what the operator should do.

Shared by `trizone status`, `trizone node` and the console. Everything is derived from the nodes' responses to
Admin.Status, using the newest layout among them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Final

from topology.placement import balance, nodes
from topology.status.health import describe_partitions, leader_of
from wire import catalog_pb2, data_pb2

WAITING: Final = "waiting"
COPYING: Final = "copying"
CATCHING_UP: Final = "catching up"
SWITCHING_OVER: Final = "switching over"
STALLED: Final = "stalled"


@dataclass(frozen=True, slots=True)
class Move:
    partition: int
    source: str
    destination: str
    phase: str
    # Set only during the copying phase.
    copied_bytes: int = 0
    # An estimate of how much of the data the destination has.
    percent: int = 0

    @property
    def route(self) -> str:
        """The move as text, such as `partition 3 from n1 to n4`."""
        return f"{describe_partitions([self.partition])} from {self.source} to {self.destination}"

    @property
    def progress(self) -> str:
        """The progress as text, such as `copying, 12.0 MiB (about 40 %)`."""
        if self.phase != COPYING:
            return self.phase
        return f"{COPYING}, {self.copied_bytes / (1 << 20):.1f} MiB (about {self.percent} %)"


def newest_layout(statuses: Iterable[data_pb2.NodeStatus]) -> catalog_pb2.Catalog | None:
    """The layout with the highest version. None if no node has a catalog yet."""
    layouts = [status.layout for status in statuses if status.layout.nodes]
    return max(layouts, key=lambda layout: layout.version, default=None)


def node_states(layout: catalog_pb2.Catalog) -> dict[str, str]:
    """The state of each node, as topology.placement.nodes.state_name names it."""
    return {node.id: nodes.state_name(layout, node) for node in layout.nodes}


def retired_nodes(layout: catalog_pb2.Catalog) -> frozenset[str]:
    """The lost, drained and leaving nodes that hold no replicas. The cluster is healthy without them."""
    return frozenset(
        node.id for node in layout.nodes if not nodes.is_serving(node) and not nodes.held_by(layout, node.id)
    )


def moves_in_progress(layout: catalog_pb2.Catalog, statuses: Iterable[data_pb2.NodeStatus]) -> list[Move]:
    """Return the moves that have started. For the others, see topology.placement.balance.planned_moves."""
    by_partition: dict[int, dict[str, data_pb2.ReplicaStatus]] = {}
    for status in statuses:
        for replica in status.replicas:
            by_partition.setdefault(replica.partition, {})[status.node_id] = replica
    zones = {node.id: node.az for node in layout.nodes}
    return [
        Move(partition.id, source, destination, STALLED)
        if partition.is_move_stalled
        else _move(partition.id, source, destination, by_partition.get(partition.id, {}))
        for partition in layout.partitions
        for source, destination in routes(partition.replicas, partition.target_replicas, zones)
    ]


def routes(old: Sequence[str], new: Sequence[str], zones: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Pair each node that is only in `old` with the node of `new` that replaces it, in the same AZ if possible."""
    target = list(new)
    sources = [node_id for node_id in old if node_id not in new]
    kept_zones = {zones[node_id] for node_id in target}
    for source in sorted(sources, key=lambda node_id: zones[node_id] not in kept_zones):
        ranked = [(one in old, zones[one] != zones[source], one) for one in target]
        if ranked:
            destination = min(ranked)[2]
            target.remove(destination)
            yield source, destination


def _move(partition: int, source: str, destination: str, replicas: Mapping[str, data_pb2.ReplicaStatus]) -> Move:
    leader = replicas.get(leader_of(replicas), data_pb2.ReplicaStatus())
    copy = next((one for one in leader.copies if one.node_id == destination), None)
    if copy is not None:
        return Move(partition, source, destination, COPYING, copy.sent_bytes, copy.percent)
    if destination in leader.voters:
        return Move(partition, source, destination, SWITCHING_OVER, percent=100)
    if destination in leader.learners and destination in replicas and replicas[destination].applied_index:
        return Move(partition, source, destination, CATCHING_UP, percent=99)
    return Move(partition, source, destination, WAITING)


def advice(
    layout: catalog_pb2.Catalog, responding: Set[str], replace_after_ms: int, command: Callable[[str], str]
) -> list[str]:
    """Return lines that explain what will happen to down or non-serving nodes, and what the operator should do.

    `command` turns arguments such as `node remove n2` into the command line to show.
    """
    lines = [
        f"{az} needs a node: the replicas of {_stranded(layout, az)} have nowhere to go; "
        f"add one with: {command(f'node add --az {az}')}"
        for az in balance.zones_in_need(layout)
    ]
    lines += [
        f"{node.id} cannot receive replicas, because its disk is too full"
        for node in layout.nodes
        if node.full and nodes.is_serving(node) and nodes.is_changing(layout)
    ]
    retired = retired_nodes(layout)
    lines += [
        f"{node.id} is {nodes.state_name(layout, node)} and holds no replicas; "
        f"remove it with: {command(f'node remove {node.id}')}"
        for node in layout.nodes
        if node.id in retired and node.state != catalog_pb2.NODE_LEAVING
    ]
    present = [node for node in layout.nodes if not node.lost]
    silent = [node for node in present if node.id not in responding]
    holders = [node for node in silent if nodes.held_by(layout, node.id)]
    if not holders:
        return lines
    if nodes.is_outage(silent, len(present)):
        outage = f"more than a third of the nodes are down ({_names(silent)}); none is replaced automatically"
        return [*lines, f"{outage}; give up on one with: {command('node replace NAME')}"]
    return lines + [_outlook(layout, node, replace_after_ms) for node in holders if nodes.is_serving(node)]


def _stranded(layout: catalog_pb2.Catalog, az: str) -> str:
    in_zone = [node for node in layout.nodes if node.az == az]
    return _names([node for node in in_zone if not nodes.is_serving(node) and nodes.held_by(layout, node.id)])


def _names(some: Sequence[catalog_pb2.Node]) -> str:
    return ", ".join(node.id for node in some)


def _outlook(layout: catalog_pb2.Catalog, node: catalog_pb2.Node, replace_after_ms: int) -> str:
    seconds = replace_after_ms / 1000
    delay = f"{seconds / 60:g} min" if seconds % 60 == 0 else f"{seconds:g} s"
    if nodes.is_replaceable(layout, node):
        return f"the replicas of {node.id} will be rebuilt on other nodes once it has been down for {delay}"
    return (
        f"{node.id} will be marked as lost once it has been down for {delay}; "
        f"its replicas can be rebuilt only if {node.az} gets another node"
    )
