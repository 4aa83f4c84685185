"""Decides which replicas move next when nodes join, drain or are lost, and after a split.

Called by node.membership.planner on the catalog leader. Invariants: the plan depends only on the catalog and on the
nodes' reports, so a new leader continues where the old one stopped. A move replaces one replica and keeps the three in
different AZs. Replicas move only off non-serving nodes, onto joining nodes, and once for the child of a split, so
finished manual moves are never undone. A partition that cannot move does not block others.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Set
from types import MappingProxyType
from typing import Final

from topology.base.quorum import is_quorum
from topology.placement.assignment import CATALOG_PARTITION, preferred_leaders
from topology.placement.moves import wanted_replicas
from topology.placement.nodes import is_changing, is_serving
from topology.placement.spare_cpu import NodeLoad, nodes_with_spare_cpu
from wire import catalog_pb2 as pb

# The limit on concurrent moves in the cluster, not counting stalled ones. Each node receives one replica at a time.
MOVES_MAX: Final = 2
# A node that joins N - 1 others receives at most JOIN_SHARE_MAX / N of the stored data.
JOIN_SHARE_MAX: Final = 1.2
# Added to every estimated size, so that partitions with little data count as equal.
_BASE_BYTES: Final = 16 << 20


class _Plan:
    """Where the replicas will be once the moves in progress, and those planned so far, are complete."""

    def __init__(self, catalog: pb.Catalog, alive: Set[str], sizes: Mapping[int, int]) -> None:
        self.nodes = {node.id: node for node in catalog.nodes}
        self.partitions = {partition.id: partition for partition in catalog.partitions}
        self.replicas = {partition.id: wanted_replicas(partition) for partition in catalog.partitions}
        self.alive = alive
        # Unresponsive nodes are left out, so that they do not block other moves.
        self.receivers = receivers(catalog) & alive
        # The partitions that cannot change their members at present.
        self.blocked: set[int] = set()
        self._sizes = {one: sizes.get(one, 0) + _BASE_BYTES for one in self.partitions if one != CATALOG_PARTITION}
        self.loads = Counter(node_id for one in self._sizes for node_id in self.replicas[one])

    def replace(self, partition: int, old: str, new: str) -> None:
        self.replicas[partition] = tuple(new if node_id == old else node_id for node_id in self.replicas[partition])
        if partition != CATALOG_PARTITION:
            self.loads.update({old: -1, new: 1})

    def _fits(self, partition: int, old: str, new: str) -> bool:
        zones = {self.nodes[node_id].az for node_id in self.replicas[partition] if node_id != old}
        return new != old and not self.nodes[new].full and self.nodes[new].az not in zones

    def successor(self, partition: int, old: str, avoided: Set[str] = frozenset()) -> str | None:
        """The least loaded node that can take over a replica, preferably in the same AZ."""
        eligible = self.alive - avoided
        fitting = [
            node
            for node in self.nodes.values()
            if is_serving(node) and node.id in eligible and self._fits(partition, old, node.id)
        ]
        az = self.nodes[old].az
        return min(((self.loads[node.id], node.az != az, node.id) for node in fitting), default=(0, 0, None))[2]

    def evacuations(self) -> list[tuple[int, str]]:
        """The replicas on nodes that do not serve, as (partition, node). Those of lost nodes come first."""
        found = [(one, node_id) for one, replicas in self.replicas.items() for node_id in replicas]
        leaving = [(one, node_id) for one, node_id in found if not is_serving(self.nodes[node_id])]
        return sorted(leaving, key=lambda replica: (not self.nodes[replica[1]].lost, replica))

    def donations(self, receiver: str) -> Iterator[tuple[int, str]]:
        """Yield (partition, donor node) for each replica that `receiver`, a joining node, could take, best first.

        The moves even out the load. The caller may plan a move before it takes the next pair, which then allows for it.
        """
        stored = sum(size * len(self.replicas[one]) for one, size in self._sizes.items())
        held = sum(size for one, size in self._sizes.items() if receiver in self.replicas[one])
        budget_bytes = JOIN_SHARE_MAX * stored / sum(is_serving(node) for node in self.nodes.values()) - held
        # Each donor's replicas as (size, partition), smallest last.
        offers: dict[str, list[tuple[int, int]]] = {}
        for size, one in sorted(((size, one) for one, size in self._sizes.items()), reverse=True):
            for donor in self.replicas[one]:
                offers.setdefault(donor, []).append((size, one))
        while donors := [one for one, left in offers.items() if left and self.loads[one] - self.loads[receiver] >= 2]:
            donor = min((-self.loads[one], offers[one][-1], one) for one in donors)[2]
            size, partition = offers[donor].pop()
            if size <= budget_bytes and donor in self.replicas[partition] and self._fits(partition, donor, receiver):
                yield partition, donor
                if receiver in self.replicas[partition]:
                    budget_bytes -= size

    def joining(self) -> list[str]:
        found = [node for node in self.nodes.values() if node.state == pb.NODE_JOINING and not node.lost]
        return [node.id for node in found if node.id in self.alive]

    def must_cancel_move(self, partition: pb.Partition) -> bool:
        """Whether a move in progress goes to a node that cannot take it, or delays the repair of a lost replica."""
        return any(
            self.nodes[node_id].full or not is_serving(self.nodes[node_id])
            if node_id not in partition.replicas
            else self.nodes[node_id].lost and self.successor(partition.id, node_id) is not None
            for node_id in partition.target_replicas
        )


def has_work(catalog: pb.Catalog) -> bool:
    """Whether replicas may have to move, so that the sizes of partitions and disks must be known."""
    return is_changing(catalog) or _has_unsettled_children(catalog)


def _has_unsettled_children(catalog: pb.Catalog) -> bool:
    return any(one.awaits_placement or (one.parent and one.target_replicas) for one in catalog.partitions)


def next_commands(
    catalog: pb.Catalog,
    alive: Set[str],
    sizes: Mapping[int, int],
    leaders_az: str = "",
    cpu_loads: Mapping[str, NodeLoad] = MappingProxyType({}),
    *,
    leaderless: Set[int] = frozenset(),
    failed_receivers: Mapping[int, Set[str]] = MappingProxyType({}),
) -> list[pb.CatalogCommand]:
    """Return the catalog commands to issue now.

    Starting or cancelling moves comes first, then placing the child of a split, then completing a node's join. `sizes`
    holds each partition's estimated bytes, and `leaders_az` comes from the settings. `failed_receivers` has an entry
    for each partition whose new replica does not respond to the leader: the nodes already tried as its destination.
    """
    is_steady = all(node.state == pb.NODE_ACTIVE and not node.lost for node in catalog.nodes)
    if is_steady and not _has_unsettled_children(catalog):
        return []
    plan = _Plan(catalog, alive, sizes)
    if cancelled := [partition for partition in catalog.partitions if plan.must_cancel_move(partition)]:
        return [_move(partition, tuple(partition.replicas)) for partition in cancelled]
    plan.blocked = {
        one.id
        for one in catalog.partitions
        if one.id in leaderless or one.is_move_stalled or not is_quorum(alive, one.replicas)
    }
    if moves := _redirected_move(plan, failed_receivers) or list(_new_moves(plan)):
        return moves
    for child in (one for one in catalog.partitions if one.awaits_placement and one.id not in plan.blocked):
        spare_nodes = nodes_with_spare_cpu(catalog, child, cpu_loads) if child.reason == pb.SPLIT_BY_LOAD else []
        if commands := _placement(plan, child, [node_id for node_id in spare_nodes if node_id in alive], leaders_az):
            return commands
    return _completed_joins(plan, leaders_az)


def cancel_moves_into_outage(
    catalog: pb.Catalog, working_zones: Set[str], leaderless: Set[int]
) -> list[pb.CatalogCommand]:
    """Cancel the stalled moves into an AZ that is down, because they keep the partition's other replicas from moving.

    A partition without a leader keeps its move, because its quorum may depend on a new replica.
    """
    down = {node.id for node in catalog.nodes if node.az not in working_zones}
    stalled = (one for one in catalog.partitions if one.is_move_stalled and one.id not in leaderless)
    return [_move(one, tuple(one.replicas)) for one in stalled if down.intersection(_newcomers(one))]


def receivers(catalog: pb.Catalog) -> set[str]:
    """The nodes that moves in progress go to, not counting stalled moves."""
    return {node_id for one in catalog.partitions if not one.is_move_stalled for node_id in _newcomers(one)}


def _newcomers(partition: pb.Partition) -> list[str]:
    return [node_id for node_id in partition.target_replicas if node_id not in partition.replicas]


def _redirected_move(plan: _Plan, failed_receivers: Mapping[int, Set[str]]) -> list[pb.CatalogCommand]:
    """Give a stalled move another destination node, if the move is from a non-serving node and a destination is
    free.
    """
    for partition_id, tried in failed_receivers.items():
        partition, target = plan.partitions[partition_id], plan.replicas[partition_id]
        sources = [plan.nodes[node_id] for node_id in partition.replicas if node_id not in target]
        if len(plan.receivers) >= MOVES_MAX or all(is_serving(node) for node in sources):
            continue
        for old in _newcomers(partition):
            if (new := plan.successor(partition_id, old, {*tried, *plan.receivers})) is not None:
                plan.replace(partition_id, old, new)
                return [_move(partition, tuple(partition.replicas)), _move(partition, plan.replicas[partition_id])]
    return []


def _new_moves(plan: _Plan) -> Iterator[pb.CatalogCommand]:
    busy = list(plan.receivers)
    ready = {one.id for one in plan.partitions.values() if not one.target_replicas} - plan.blocked
    for partition, old, new in _candidates(plan):
        if len(busy) >= MOVES_MAX:
            return
        if partition in ready and new not in busy:
            ready.remove(partition)
            busy.append(new)
            plan.replace(partition, old, new)
            yield _move(plan.partitions[partition], plan.replicas[partition])


def _candidates(plan: _Plan) -> Iterator[tuple[int, str, str]]:
    """Possible moves as (partition, from, to), most urgent first."""
    repairing = set()
    for partition, old in plan.evacuations():
        if partition in repairing or partition in plan.blocked:
            continue
        if (new := plan.successor(partition, old)) is not None:
            # Even if this move has to wait, no less urgent move may start in its partition.
            repairing.add(partition)
            yield partition, old, new
    donations = {} if repairing else {receiver: plan.donations(receiver) for receiver in plan.joining()}
    while donations:
        receiver = min((plan.loads[one], one) for one in donations)[1]
        if donation := next(donations[receiver], None):
            yield *donation, receiver
        else:
            del donations[receiver]


def _placement(plan: _Plan, child: pb.Partition, spare_nodes: list[str], leaders_az: str) -> list[pb.CatalogCommand]:
    """Return the commands that place a split's child: move a replica, move its leadership, or leave it in place.

    The list is empty if the placement has to wait. `spare_nodes` lists the nodes with spare CPU time if load caused the
    split, and is otherwise empty.
    """
    replicas, leader = tuple(child.replicas), child.preferred_leader
    # While one of the child's nodes is down, only the leadership moves.
    may_move = plan.alive >= set(replicas)
    if spare_nodes := [node_id for node_id in spare_nodes if may_move or node_id in replicas]:
        outsider = next((node_id for node_id in spare_nodes if node_id not in replicas), "")
        old, new, next_leader = leader, outsider, outsider or spare_nodes[0]
    else:
        old, new = _emptier_node(plan, child) if may_move else ("", "")
        next_leader = _emptier_leader(plan, child, leaders_az)
    if new and (new in plan.receivers or len(plan.receivers) >= MOVES_MAX):
        return []
    move = _move(child, tuple(new if new and node_id == old else node_id for node_id in replicas))
    move.move_partition.is_placement = True
    # A node that replaces the preferred leader becomes the preferred leader.
    if (new and old == leader) or next_leader in (leader, old if new else ""):
        return [move]
    return [move, pb.CatalogCommand(set_preferred_leaders=pb.SetPreferredLeaders(leaders={child.id: next_leader}))]


def _emptier_node(plan: _Plan, child: pb.Partition) -> tuple[str, str]:
    """Return a node that holds both parent and child, and a less loaded node to take the child, or ("", "")."""
    options = [
        (plan.loads[new] - plan.loads[old], old != child.preferred_leader, old, new)
        for old in child.replicas
        if old in plan.replicas[child.parent]
        and (new := plan.successor(child.id, old)) is not None
        and plan.loads[new] < plan.loads[old]
    ]
    return min(options)[2:] if options else ("", "")


def _emptier_leader(plan: _Plan, child: pb.Partition, leaders_az: str) -> str:
    """Return the node that should lead the child: of its eligible replicas, the one that leads the fewest partitions.

    On a tie, another node is chosen over the child's current preferred leader.
    """
    others = [one for one in plan.partitions.values() if one.id not in (CATALOG_PARTITION, child.id)]
    led = Counter(one.preferred_leader for one in others)
    alive = [plan.nodes[node_id] for node_id in child.replicas if node_id in plan.alive]
    eligible = [node for node in alive if is_serving(node) and leaders_az in ("", node.az)]
    ranked = [(led[node.id], node.id == child.preferred_leader, node.id) for node in eligible]
    return min(ranked)[2] if ranked else child.preferred_leader


def _completed_joins(plan: _Plan, leaders_az: str) -> list[pb.CatalogCommand]:
    # A node whose disk was too full for any replica keeps waiting for its share.
    joined = [node_id for node_id in plan.joining() if plan.loads[node_id] or not plan.nodes[node_id].full]
    # A node whose remaining moves have stalled keeps waiting too.
    waiting = {node_id for one in plan.partitions.values() for node_id in _newcomers(one)}
    joined = [node_id for node_id in joined if node_id not in waiting]
    if not joined or plan.receivers or next(_candidates(plan), None) is not None:
        return []
    eligible = {
        one: [node_id for node_id in replicas if is_serving(plan.nodes[node_id])] or replicas
        for one, replicas in plan.replicas.items()
    }
    leaders = preferred_leaders(eligible, {node.id: node.az for node in plan.nodes.values()}, leaders_az)
    return [
        pb.CatalogCommand(set_preferred_leaders=pb.SetPreferredLeaders(leaders=leaders)),
        *(pb.CatalogCommand(change_node=pb.ChangeNode(node_id=one, change=pb.ACTIVATE_NODE)) for one in joined),
    ]


def _move(partition: pb.Partition, target: tuple[str, ...]) -> pb.CatalogCommand:
    move = pb.MovePartition(partition=partition.id, target_replicas=target, if_generation=partition.generation)
    return pb.CatalogCommand(move_partition=move)


def planned_moves(catalog: pb.Catalog) -> list[tuple[int, str, str]]:
    """The moves that have not started yet, as (partition, from, to), assuming that all serving nodes are alive."""
    plan = _Plan(catalog, {node.id for node in catalog.nodes}, {})
    moves: list[tuple[int, str, str]] = []
    while True:
        before = len(moves)
        for move in _candidates(plan):
            plan.replace(*move)
            moves.append(move)
        if len(moves) == before:
            return moves


def zones_in_need(catalog: pb.Catalog) -> list[str]:
    """The AZs that need a node, because replicas of a lost or draining node have nowhere to go."""
    plan = _Plan(catalog, {node.id for node in catalog.nodes}, {})
    return sorted({plan.nodes[old].az for one, old in plan.evacuations() if plan.successor(one, old) is None})
