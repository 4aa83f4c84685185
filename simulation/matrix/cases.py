"""The runs of the matrix and of the pairs, and the limits that each must meet. Pure.

Invariant: the faults of a case leave every group a majority that can communicate, and one healthy router.
"""

import random
from collections.abc import Sequence
from functools import cache
from itertools import combinations, combinations_with_replacement, cycle, islice, product
from typing import NamedTuple

from simulation.base.knobs import ROUTERS, ZONES
from simulation.matrix import dax
from simulation.matrix.activities import ACTIVITIES, BOUND_S, Activity
from simulation.matrix.faults import DELAYS_MS, FAULTS, GAP_S_MAX, Fault, variants
from simulation.matrix.probes import PROBE_INTERVAL_S

# The row in which the faults hit cache nodes.
DAX = "dax"
# A leader's network can become this slow without an election timeout. Each write then crosses it four times.
UNNOTICED_DELAY_MS = 550
_SLOW_NETWORKS = ("node-slow", "az-slow")
PAIR_GAP_S_MAX = 3.0
TERMS_MAX = 3
PAIR_TERMS_MAX = 5
PAIR_ACTIVITIES = ("items", "transactions", "backfill", "streams", "move", "split")
# Noticing the failure, the pre-vote, the vote, the first entry and the next write each wait for the slow parts.
_WRITES_PER_FAILOVER = 5
# A transaction or a change of a table waits for up to this many writes in a row.
_WRITES_PER_REQUEST = 3
_TIMEOUT_S = Activity.knobs.operation_ms / 1000


class Case(NamedTuple):
    activity: str
    faults: tuple[Fault, ...]
    seed: int
    # When the first fault begins, as a percentage of the activity's steps.
    start: int
    # How much later the second fault begins.
    apart_s: float = 0.0

    @property
    def is_slow(self) -> bool:
        return any(fault.delay_ms for fault in self.faults)

    @property
    def has_healthy_majority(self) -> bool:
        """Whether there is one fault, and no group needs its victim because of an earlier loss."""
        return len(self.faults) == 1 and self.faults[0].victim != ACTIVITIES[self.activity].last_majority

    @property
    def write_s(self) -> float:
        """How much longer a write may take. One slow part is never needed, and neither is one beyond the timeout."""
        usable = [fault for fault in self.faults if fault not in _unusable(self.faults)]
        return sum(fault.write_s for fault in usable) if len(self.faults) > 1 else 0.0

    @property
    def has_time_for_rounds(self) -> bool:
        """Whether the timeout also allows the requests that need several writes or reads in a row."""
        return _WRITES_PER_REQUEST * self.write_s < _TIMEOUT_S

    @property
    def gap_s_max(self) -> float:
        fault, *others = self.faults
        if others:
            return PAIR_GAP_S_MAX + _WRITES_PER_FAILOVER * self.write_s
        if fault.name in _SLOW_NETWORKS and fault.delay_ms <= UNNOTICED_DELAY_MS:
            # A probe may have succeeded just before the fault, and a write also takes its usual time.
            return max(GAP_S_MAX, fault.write_s + 2 * PROBE_INTERVAL_S)
        return GAP_S_MAX

    @property
    def terms_max(self) -> int:
        return TERMS_MAX if len(self.faults) == 1 else PAIR_TERMS_MAX

    @property
    def bound_s(self) -> float:
        """The time limit of a job, which may have to copy hundreds of small chunks to a slow node."""
        needs = set(ACTIVITIES[self.activity].needs)
        needed_s = sum(fault.write_s for fault in self.faults if needs.intersection(fault.victim))
        return BOUND_S * (1 + 2 * max(needed_s, self.write_s))


def _nodes(activity: str) -> list[str]:
    return [node_id for node_id in ACTIVITIES[activity].knobs.nodes if node_id not in ACTIVITIES[activity].lost]


@cache
def cases(seed: int) -> list[Case]:
    """Return every victim of every cell. The victims of a cell get evenly spaced starts, which the seed shifts."""
    found = []
    for (name, activity), (fault_name, kind) in product(ACTIVITIES.items(), FAULTS.items()):
        # No cluster survives a second failure within one group.
        nodes, needed = _nodes(name), set(activity.last_majority)
        may_be_needed = kind.is_link and not kind.delays_per_write
        faults = variants(fault_name, [one for one in kind.victims(nodes) if len(needed & set(one)) <= may_be_needed])
        shift = (rng := random.Random(f"{seed}/{name}/{fault_name}")).random()
        if kind.delays_per_write and name != "items":
            faults = _covering(faults, rng)
        elif fault_name in _SLOW_NETWORKS:
            faults += [Fault(fault_name, victim, UNNOTICED_DELAY_MS) for victim in kind.victims(nodes)]
        if fault_name == "link-slow" and needed:
            faults += [Fault(fault_name, activity.last_majority, delay_ms) for delay_ms in DELAYS_MS[:3]]
        for number, fault in enumerate(faults):
            # An AZ with two nodes is most dangerous while a replica moves between them, so it gets more starts.
            runs = 6 if len(set(nodes).intersection(fault.victim)) > 1 and kind.is_zone and not fault.delay_ms else 1
            starts = (shift + number / len(faults) + run / runs for run in range(runs))
            found += [Case(name, (fault,), seed, int(100 * start) % 100) for start in starts]
    return found + [Case(DAX, (one,), seed, 0) for name in dax.FAULTS for one in variants(name, dax.victims(name))]


def _covering(faults: list[Fault], rng: random.Random) -> list[Fault]:
    """Return a sample in which each victim and each delay occurs at least once."""
    victims, delays_ms = sorted({one.victim for one in faults}), sorted({one.delay_ms for one in faults})
    rng.shuffle(victims)
    rng.shuffle(delays_ms)
    pairs = islice(zip(cycle(victims), cycle(delays_ms)), max(len(victims), len(delays_ms)) if faults else 0)
    return [faults[0]._replace(victim=victim, delay_ms=delay_ms) for victim, delay_ms in pairs]


@cache
def pair_cases(seed: int) -> list[Case]:
    """Return a sample of victims, delays and starts for every pair of kinds that can leave a majority."""
    found = []
    for activity, names in product(PAIR_ACTIVITIES, combinations_with_replacement(FAULTS, 2)):
        nodes, rng = _nodes(activity), random.Random(f"{seed}/{activity}/{names}")
        possible = product(*(variants(name, FAULTS[name].victims(nodes)) for name in names))
        pairs = [pair for pair in possible if _is_survivable(pair, nodes)]
        # The hardest pairs leave no majority without a slow part.
        hard = [pair for pair in pairs if not _has_majority(pair, nodes)]
        if pairs:
            first, second = rng.sample(rng.choice(hard if hard and rng.random() < 0.5 else pairs), 2)
            found.append(Case(activity, (first, second), seed, rng.randrange(100), rng.choice((0.0, 0.7, 2.0, 4.0))))
    return found


def _unusable(faults: Sequence[Fault]) -> list[Fault]:
    """Return the faults whose victims cannot serve a write within the timeout."""
    usable = sorted((fault for fault in faults if 0 < fault.write_s < _TIMEOUT_S), key=lambda fault: fault.write_s)
    usable = usable if sum(fault.write_s for fault in usable) < _TIMEOUT_S else usable[:1]
    return [fault for fault in faults if fault not in usable]


def _is_survivable(pair: Sequence[Fault], nodes: list[str]) -> bool:
    """Whether both faults have an effect, and each possible set of voters keeps a majority."""
    stopped = [set(fault.victim) for fault in pair if not (fault.kind.is_link or fault.delay_ms)]
    first, second = (set(fault.victim) for fault in pair)
    if first == second or (first in stopped and second in stopped and first & second):
        return False
    if set(ROUTERS) <= {name for fault in pair if not fault.kind.is_link for name in fault.victim}:
        return False
    return _has_majority(_unusable(pair), nodes)


def _has_majority(faults: Sequence[Fault], nodes: list[str]) -> bool:
    """Whether the nodes of two AZs can commit without any victim of these faults."""
    down = {name for fault in faults if not fault.kind.is_link for name in fault.victim}
    cut = [set(fault.victim) for fault in faults if fault.kind.is_link]
    zones = [[node for node in nodes if ZONES[node] == zone] for zone in sorted({ZONES[node] for node in nodes})]
    # During a move, the two nodes of an AZ share one vote, which needs both.
    majorities = ({*one, *other} for one, other in combinations(zones, 2))
    return any(not (members & down or any(link <= members for link in cut)) for members in majorities)
