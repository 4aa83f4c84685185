"""Assigns replicas to nodes by weighted rendezvous hashing with bounded load, one replica in each of three AZs.

`bootstrap_catalog` calls `place` for the initial placement. Invariants: no two replicas of a partition share an AZ. A
joining node takes only its share, and nothing moves between the other nodes. The result is deterministic.

Rendezvous hashing: Thaler and Ravishankar, "Using name-based mappings to increase hit rates" (1998), with the weighted
score -weight / ln(hash). Bounded load: Mirrokni et al., "Consistent hashing with bounded loads" (2016).
"""

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from hashlib import blake2b

REPLICAS = 3
CATALOG_PARTITION = 0

Placement = dict[int, tuple[str, ...]]

# Shares are sums of fractions, so a difference below this is a rounding error.
EPSILON = 1e-9


@dataclass(frozen=True, slots=True)
class PlacementNode:
    """A node that can hold replicas. Within an AZ, replicas are assigned in proportion to weight."""

    id: str
    az: str
    weight: float = 1.0


class PlacementError(ValueError):
    """No placement can keep the replicas of a partition in three AZs."""


@lru_cache(maxsize=1 << 16)
def _uniform(partition: int, name: str) -> float:
    """Hash the arguments to a uniformly distributed number in (0, 1)."""
    digest = blake2b(f"{partition}/{name}".encode(), digest_size=8).digest()
    return (int.from_bytes(digest, "big") + 1) / ((1 << 64) + 1)


def score(partition: int, name: str, weight: float) -> float:
    """Return the rendezvous score. A candidate has the highest score with a probability proportional to its weight."""
    uniform = min(_uniform(partition, name), 1.0 - 2**-53)
    return -weight / math.log(uniform)


def fair_shares(nodes: Sequence[PlacementNode], partition_count: int) -> dict[str, float]:
    """Return the number of replicas that each node should hold, in proportion to the node's weight.

    An AZ holds at most one replica of each partition. Raises PlacementError with fewer than three AZs.
    """
    weights: dict[str, float] = {}
    for node in nodes:
        weights[node.az] = weights.get(node.az, 0.0) + node.weight
    if len(weights) < REPLICAS:
        raise PlacementError(
            f"{REPLICAS} replicas need {REPLICAS} AZs, but there are only {len(weights)}: {sorted(weights)}"
        )
    zones: dict[str, float] = {}
    open_zones = dict(weights)
    left = float(REPLICAS * partition_count)
    while open_zones:
        total = sum(open_zones.values())
        full = [az for az, weight in open_zones.items() if left * weight / total >= partition_count - EPSILON]
        if not full:
            zones.update({az: left * weight / total for az, weight in open_zones.items()})
            break
        # An AZ with a replica of every partition is full, and the rest of its share goes to the others.
        for az in full:
            zones[az] = float(partition_count)
            left -= partition_count
            del open_zones[az]
    return {node.id: zones[node.az] * node.weight / weights[node.az] for node in nodes}


def _bounded(bound: Callable[[float], int], share: float) -> int:
    """Round `share` with floor or ceil, tolerating floating-point errors such as 2.0000000001."""
    return bound(share + EPSILON) if bound is math.floor else bound(share - EPSILON)


class _Planner:
    def __init__(self, partitions: Sequence[int], nodes: Sequence[PlacementNode]) -> None:
        self.partitions = partitions
        self.nodes = {node.id: node for node in nodes}
        self.shares = fair_shares(nodes, len(partitions))
        self.zones: dict[str, list[PlacementNode]] = {}
        for node in nodes:
            self.zones.setdefault(node.az, []).append(node)
        self.zone_shares = {az: sum(self.shares[node.id] for node in members) for az, members in self.zones.items()}
        self.loads = dict.fromkeys(self.nodes, 0)
        self.zone_loads = dict.fromkeys(self.zones, 0)
        # partition -> AZ -> node
        self.chosen: dict[int, dict[str, str]] = {partition: {} for partition in partitions}

    def assign(self, partition: int, node_id: str) -> None:
        az = self.nodes[node_id].az
        self.chosen[partition][az] = node_id
        self.loads[node_id] += 1
        self.zone_loads[az] += 1

    def release(self, partition: int, az: str) -> None:
        self.loads[self.chosen[partition].pop(az)] -= 1
        self.zone_loads[az] -= 1

    def keep(self, previous: Mapping[int, Sequence[str]]) -> None:
        """Keep the previous placement, except for replicas on departed nodes and second replicas in one AZ."""
        for partition in self.partitions:
            for node_id in previous.get(partition, ()):
                node = self.nodes.get(node_id)
                if node is not None and node.az not in self.chosen[partition] and self._missing(partition) > 0:
                    self.assign(partition, node_id)

    def fill(self) -> None:
        """Assign the missing replicas of every partition."""
        for partition in self.partitions:
            while self._missing(partition) > 0:
                zone = self._pick_zone(partition)
                self.assign(partition, self._pick_node(partition, zone))

    def _missing(self, partition: int) -> int:
        return REPLICAS - len(self.chosen[partition])

    def _pick_zone(self, partition: int) -> str:
        candidates = [az for az in self.zones if az not in self.chosen[partition]]
        for bound in (math.floor, math.ceil):
            below_share = [az for az in candidates if self.zone_loads[az] < _bounded(bound, self.zone_shares[az])]
            if below_share:
                return max(below_share, key=lambda az: (score(partition, az, self.zone_shares[az]), az))
        return min(candidates, key=lambda az: (self.zone_loads[az] / self.zone_shares[az], az))

    def _pick_node(self, partition: int, az: str) -> str:
        members = self.zones[az]
        # Fill every node to the floor of its share first. With only the ceiling, the last node could end up one replica
        # short, and closing that gap would move a replica between two existing nodes.
        for bound in (math.floor, math.ceil):
            below_share = [node for node in members if self.loads[node.id] < _bounded(bound, self.shares[node.id])]
            if below_share:
                return max(below_share, key=lambda node: (score(partition, node.id, node.weight), node.id)).id
        return min(members, key=lambda node: (self.loads[node.id] / self.shares[node.id], node.id)).id

    def rebalance(self) -> None:
        """Bring every node up to its share (rounded down), taking from the nodes that are furthest above theirs."""
        for node_id in sorted(self.nodes, key=lambda name: (self.loads[name] - self.shares[name], name)):
            while self.loads[node_id] + 1 <= self.shares[node_id] + EPSILON and self._take(self.nodes[node_id]):
                pass

    def _take(self, receiver: PlacementNode) -> bool:
        """Move one replica to `receiver`. Returns False if no node has a surplus replica that it can take."""
        best: tuple[tuple[float, float, int], int, str] | None = None
        for partition, by_zone in self.chosen.items():
            # A replica already in the receiver's AZ can only be replaced there.
            donors = [by_zone[receiver.az]] if receiver.az in by_zone else list(by_zone.values())
            for donor in donors:
                surplus = self.loads[donor] - self.shares[donor]
                if donor == receiver.id or surplus <= EPSILON:
                    continue
                rank = (surplus, score(partition, receiver.id, receiver.weight), partition)
                if best is None or rank > best[0]:
                    best = (rank, partition, self.nodes[donor].az)
        if best is None:
            return False
        _, partition, donor_az = best
        self.release(partition, donor_az)
        self.assign(partition, receiver.id)
        return True

    def result(self) -> Placement:
        """Return the replicas of each partition, ordered by AZ name."""
        return {partition: tuple(by_zone[az] for az in sorted(by_zone)) for partition, by_zone in self.chosen.items()}


def place(
    partitions: Iterable[int],
    nodes: Iterable[PlacementNode],
    previous: Mapping[int, Sequence[str]] | None = None,
) -> Placement:
    """Choose three nodes in three AZs for each partition.

    No node gets more than its fair share rounded up, as far as one replica per AZ allows. With `previous`, replicas
    move only off departed nodes and onto nodes that are at least one replica below their share. Raises PlacementError
    with fewer than three AZs, and ValueError for a duplicate node or a weight that is not positive.
    """
    members = sorted(nodes, key=lambda node: node.id)
    if len({node.id for node in members}) != len(members):
        raise ValueError("duplicate node id")
    if any(not (node.weight > 0 and math.isfinite(node.weight)) for node in members):
        raise ValueError("a node's weight must be positive")
    planner = _Planner(sorted(set(partitions)), members)
    planner.keep(previous or {})
    planner.fill()
    planner.rebalance()
    return planner.result()


def preferred_leaders(
    placement: Mapping[int, Sequence[str]], az_of: Mapping[str, str], only_az: str = ""
) -> dict[int, str]:
    """Choose a preferred leader for each partition, spreading the leaders evenly over nodes and then over AZs.

    With `only_az`, a partition that has a replica in that AZ is led by that replica. The catalog group has little load,
    so it is assigned last, to the replica that leads the fewest data partitions.
    """
    eligible = {
        partition: tuple(node for node in replicas if az_of[node] == only_az) or tuple(replicas)
        for partition, replicas in placement.items()
    }
    leaders = _Leaders({p: nodes for p, nodes in eligible.items() if p != CATALOG_PARTITION}, az_of)
    leaders.balance()
    chosen = dict(leaders.chosen)
    if CATALOG_PARTITION in eligible:
        nodes = eligible[CATALOG_PARTITION]
        chosen[CATALOG_PARTITION] = min(nodes, key=lambda node: (leaders.loads.get(node, 0), node))
    return dict(sorted(chosen.items()))


class _Leaders:
    """Balances leaders by passing leadership along chains of replicas, like augmenting paths in bipartite matching.

    A chain u -> v -> w exists if u leads a partition with a replica on v, and v leads one with a replica on w. The sum
    of squared leader counts is minimal exactly when no chain goes from a node to one that leads at least two fewer.
    """

    def __init__(self, placement: Mapping[int, tuple[str, ...]], az_of: Mapping[str, str]) -> None:
        self._placement = placement
        self._az_of = az_of
        self.loads = {node: 0 for replicas in placement.values() for node in replicas}
        self.zone_loads = {az_of[node]: 0 for node in self.loads}
        self.chosen: dict[int, str] = {}
        for partition, replicas in sorted(placement.items()):
            leader = min(replicas, key=lambda node: (self.loads[node], self.zone_loads[az_of[node]], node))
            self.chosen[partition] = leader
            self.loads[leader] += 1
            self.zone_loads[az_of[leader]] += 1

    def balance(self) -> None:
        """Pass leadership along chains to even out the leader counts of the nodes or, failing that, of the AZs."""
        while self._improve():
            pass

    def _improve(self) -> bool:
        led: dict[str, list[int]] = {}
        for partition, leader in self.chosen.items():
            led.setdefault(leader, []).append(partition)
        for start in sorted(self.loads, key=lambda node: (-self.loads[node], node)):
            came_from = self._reachable(start, led)
            ends = [node for node in came_from if self._helps(start, node)]
            if ends:
                end = min(ends, key=lambda node: (self.loads[node], self.zone_loads[self._az_of[node]], node))
                self._apply(came_from, end)
                return True
        return False

    def _helps(self, start: str, end: str) -> bool:
        difference = self.loads[start] - self.loads[end]
        from_zone, to_zone = self._az_of[start], self._az_of[end]
        return difference >= 2 or (difference == 1 and self.zone_loads[from_zone] - self.zone_loads[to_zone] >= 2)

    def _reachable(self, start: str, led: Mapping[str, Sequence[int]]) -> dict[str, tuple[str, int]]:
        """Find the nodes that can take load off `start` through a chain of leadership transfers.

        Maps each of these nodes to the previous node in its chain, and to the partition that the previous node hands
        over.
        """
        came_from: dict[str, tuple[str, int]] = {}
        queue = deque([start])
        while queue:
            node = queue.popleft()
            for partition in led.get(node, ()):
                for replica in self._placement[partition]:
                    if replica != start and replica not in came_from:
                        came_from[replica] = (node, partition)
                        queue.append(replica)
        return came_from

    def _apply(self, came_from: Mapping[str, tuple[str, int]], end: str) -> None:
        node = end
        self.loads[end] += 1
        self.zone_loads[self._az_of[end]] += 1
        while node in came_from:
            giver, partition = came_from[node]
            self.chosen[partition] = node
            node = giver
        self.loads[node] -= 1
        self.zone_loads[self._az_of[node]] -= 1
