"""The faults of the matrix, and the possible victims of each. No fault is ever healed."""

import math
from collections.abc import Callable, Sequence
from itertools import combinations, permutations, product
from typing import NamedTuple

from simulation.base.knobs import ROUTERS, ZONES
from simulation.cluster.assembly import Cluster

# The delays of the slow faults. A link is delayed once in each direction.
DELAYS_MS = (50, 200, 450, 1200, 5000)
# How long one fault may interrupt a partition.
GAP_S_MAX = 2.0
# The nodes and routers that fail together, or the two ends of a link.
Victim = tuple[str, ...]


def _kill(cluster: Cluster, victim: Victim) -> None:
    for name in victim:
        if name in cluster.routers:
            cluster.routers[name].has_power = False
            cluster.routers[name].crash()
        else:
            cluster.machines[name].is_kept_down = True
            cluster.machines[name].crash(power_loss=False)


def _pause(cluster: Cluster, victim: Victim) -> None:
    process = cluster.machines[victim[0]].process
    assert process is not None
    process.pause(math.inf)


def _cut_one_way(cluster: Cluster, link: Victim) -> None:
    source, target = link
    cluster.network.cut(source, target, math.inf)
    cluster.pipes.cut(source, target, math.inf)


def _cut(cluster: Cluster, link: Victim) -> None:
    for direction in permutations(link):
        _cut_one_way(cluster, direction)


def _outer_links(cluster: Cluster, victim: Victim) -> list[Victim]:
    return list(product(victim, [name for name in (*cluster.machines, *cluster.routers) if name not in victim]))


def _isolate(cluster: Cluster, victim: Victim) -> None:
    for link in _outer_links(cluster, victim):
        _cut(cluster, link)


def _slow_link(cluster: Cluster, link: Victim, delay_s: float) -> None:
    for source, target in permutations(link):
        cluster.network.slow(source, target, math.inf, delay_s)


def _slow_network(cluster: Cluster, victim: Victim, delay_s: float) -> None:
    for link in _outer_links(cluster, victim):
        _slow_link(cluster, link, delay_s)


def _slow_disk(cluster: Cluster, victim: Victim, delay_s: float) -> None:
    cluster.machines[victim[0]].slow_down_syncs(math.inf, delay_s)


def _hang_syncs(cluster: Cluster, victim: Victim) -> None:
    _slow_disk(cluster, victim, 1e9)


def _hang_reads(cluster: Cluster, victim: Victim) -> None:
    cluster.machines[victim[0]].hang_reads()


def _each(names: Sequence[str]) -> list[Victim]:
    return [(name,) for name in names]


def _zones(nodes: Sequence[str]) -> list[Victim]:
    zones = sorted({ZONES[node_id] for node_id in nodes})
    return [tuple(name for name in (*nodes, *ROUTERS) if ZONES[name] == zone) for zone in zones]


def _links(nodes: Sequence[str]) -> list[Victim]:
    return list(combinations(nodes, 2))


def _router_links(nodes: Sequence[str]) -> list[Victim]:
    return list(product(ROUTERS, nodes))


class FaultKind(NamedTuple):
    # Takes the cluster and the victim. For a slow fault, it also takes the delay in seconds.
    inject: Callable[..., None]
    # Returns the possible victims, given the running nodes.
    victims: Callable[[Sequence[str]], list[Victim]] = _each
    # Whether the victim is a link, whose two ends remain healthy.
    is_link: bool = False
    is_zone: bool = False
    # For a slow fault, how many of its delays one write may have to wait for.
    delays_per_write: int = 0


FAULTS = {
    "node-killed": FaultKind(_kill),
    "node-paused": FaultKind(_pause),
    "node-isolated": FaultKind(_isolate),
    "az-killed": FaultKind(_kill, _zones, is_zone=True),
    "az-isolated": FaultKind(_isolate, _zones, is_zone=True),
    "link-cut": FaultKind(_cut, _links, is_link=True),
    "link-cut-one-way": FaultKind(_cut_one_way, lambda nodes: list(permutations(nodes, 2)), is_link=True),
    "router-link-cut": FaultKind(_cut, _router_links, is_link=True),
    "syncs-hang": FaultKind(_hang_syncs),
    "reads-hang": FaultKind(_hang_reads),
    "router-killed": FaultKind(_kill, lambda _nodes: _each(ROUTERS)),
    # A write waits for the sync that is running, and then for its own.
    "disk-slow": FaultKind(_slow_disk, delays_per_write=2),
    "link-slow": FaultKind(_slow_link, _links, is_link=True, delays_per_write=2),
    "router-link-slow": FaultKind(_slow_link, _router_links, is_link=True, delays_per_write=2),
    "node-slow": FaultKind(_slow_network, delays_per_write=4),
    "az-slow": FaultKind(_slow_network, _zones, is_zone=True, delays_per_write=4),
}


class Fault(NamedTuple):
    name: str
    victim: Victim
    delay_ms: int = 0

    @property
    def kind(self) -> FaultKind:
        return FAULTS[self.name]

    @property
    def write_s(self) -> float:
        """How much longer a write can take if it needs the victim."""
        return self.kind.delays_per_write * self.delay_ms / 1000

    def inject(self, cluster: Cluster) -> None:
        kind, victim = self.kind, self.victim
        cluster.world.trace_event(f"fault injected: {self.name} {victim} {self.delay_ms or ''}")
        for name in victim:
            if name in cluster.machines and not set(victim) & set(cluster.routers if kind.is_link else ()):
                cluster.machines[name].is_faulty = True
            elif name in cluster.routers and not kind.is_link:
                cluster.routers[name].is_faulty = True
        cluster.progress.note_fault()
        kind.inject(cluster, victim, *([self.delay_ms / 1000] if self.delay_ms else []))


def variants(name: str, victims: Sequence[Victim]) -> list[Fault]:
    """Return a fault for each victim, and for each delay if it is a slow one."""
    delays_ms = DELAYS_MS if FAULTS[name].delays_per_write else (0,)
    return [Fault(name, victim, delay_ms) for delay_ms in delays_ms for victim in victims]
