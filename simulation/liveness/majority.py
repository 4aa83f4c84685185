"""Heals a majority of each group without restarting it, and makes the faults of the other nodes permanent.

This finds bugs that a restart or a full heal would hide. TigerBeetle's simulator has the same phase.
"""

import math
import random
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import permutations

from replication.group import ReplicationSettings
from replication.membership import Membership
from simulation.cluster.assembly import Cluster
from simulation.cluster.machine import RESTART_S, Machine
from simulation.cluster.process import DRAIN_S
from simulation.network.peers import HELLO_TIMEOUT_S, NOTICED_LATE_S
from simulation.safety.disk_contents import DiskContents
from simulation.safety.quorums import has_majorities
from simulation.safety.recoverable import Disks, groups_on, intact_nodes, memberships_on
from simulation.safety.transactions import leaders_of
from topology.placement.assignment import REPLICAS
from wire import catalog_pb2

# Finishing a restart, and detecting and replacing a broken stream, take this long in the simulated environment.
_RECONNECT_BOUND_S = DRAIN_S + RESTART_S[1][1] + NOTICED_LATE_S[1] + HELLO_TIMEOUT_S + 1.0
# These three are scaled by `Knobs.pace`. Once the healed machines are connected, every group must serve within the
# first bound. From then on, it may go without writes and strong reads only for the second.
_FIRST_SERVED_BOUND_S = 4.0
_OUTAGE_BOUND_S = 2.0
_PROBE_INTERVAL_S = 0.3
# An election, a transfer that finishes a move, and a transfer to the preferred leader.
_NEW_TERMS_MAX = 3
_POLL_S = 0.1
_WRITES_MIN = 64
_DELAY_S = (0.05, 5.0)
_STAYS_SLOW_PROBABILITY = 0.4


class TermBudget:
    """How many new terms a group's placements explain. Repeats count once, so that a flapping planner fails."""

    def __init__(self) -> None:
        self._placements: set[tuple[str, ...]] = set()
        self._cancelled: set[frozenset[str]] = set()
        self._target: frozenset[str] = frozenset()

    def observe(self, partition: catalog_pb2.Partition) -> None:
        self._placements.add((partition.preferred_leader, *partition.replicas))
        target = frozenset(partition.target_replicas)
        if self._target and self._target not in (target, frozenset(partition.replicas)):
            self._cancelled.add(self._target)
        self._target = target

    def new_terms_max(self) -> int:
        # A leader that moves away may not pick the next preferred one.
        moves = max(0, len({placement[1:] for placement in self._placements}) - 1)
        # A leader may have stepped aside for a move that a lost node then cancels. It takes the leadership back.
        return _NEW_TERMS_MAX + max(0, len(self._placements) - 2) + moves + 2 * len(self._cancelled)


def check_service(cluster: Cluster, faulty: list[Machine], serve: Callable[[float], None], steady_s: float) -> None:
    """Check that every group keeps serving, until none has started a new term for `steady_s`. Raises Violation.

    `serve` writes and strongly reads in every partition, and raises Violation unless that succeeds in the given time.
    """
    world, pace, faulty_ids = cluster.world, cluster.knobs.pace, {machine.node_id for machine in faulty}
    # Healing does not speed up the messages and syncs that are already in flight.
    world.run_until(max(world.now, *map(cluster.slowed_until, cluster.machines)))
    # Known limit "Slow leader after a fault".
    leading = {leader.node_id for leader in leaders_of(cluster.machines).values()}
    delay_s = max(map(cluster.network.longest_delay_s, leading & faulty_ids), default=0.0)
    if delay_s > cluster.knobs.replication.election_timeout_min_s:
        world.run_until(world.now + 2 * delay_s)
    world.wait_until_resolved(partial(_missing_link, cluster, faulty), _RECONNECT_BOUND_S * pace, _POLL_S)
    # Seeds have far lower limits than a real node. A partition that sheds load because of them is not down, and a tiny
    # append window would make the backlog of a leader with slow links last for minutes. Only leaders use the window.
    slow_ids = set(filter(cluster.network.longest_delay_s, faulty_ids))
    raise_limits = partial(_set_limits, cluster, max(_WRITES_MIN, cluster.knobs.proposals_in_flight_max), slow_ids)
    raise_limits()
    serve(_FIRST_SERVED_BOUND_S * pace)
    terms: dict[int, set[int]] = defaultdict(set)
    budgets: dict[int, TermBudget] = defaultdict(TermBudget)
    changed_at = world.now
    while world.now < changed_at + steady_s:
        for partition in catalog.partitions if (catalog := cluster.newest_catalog()) else ():
            budgets[partition.id].observe(partition)
        for group_id, leader in leaders_of(cluster.machines).items():
            if (term := leader.host.group(group_id).term) not in terms[group_id]:
                terms[group_id].add(term)
                changed_at = world.now
            if term - (first := min(terms[group_id])) > budgets[group_id].new_terms_max():
                raise world.violation(f"group {group_id} went from term {first} to {term} with a majority healed")
        world.run_until(world.now + _PROBE_INTERVAL_S * pace)
        # Opening a replica resets the windows of its node.
        raise_limits()
        bound_s = _FIRST_SERVED_BOUND_S if is_move_hit_twice(cluster) else _OUTAGE_BOUND_S - _PROBE_INTERVAL_S
        serve(bound_s * pace)
    _set_limits(cluster, cluster.knobs.proposals_in_flight_max, slow_ids=set())


def is_move_hit_twice(cluster: Cluster) -> bool:
    """Whether some leader is in the known limit "Slow disk and cut link in a move", or a promotion can put it there.

    The slow disk then matters only once both replicas share a vote, which can be after the group has first served.
    """
    for group_id, leader in leaders_of(cluster.machines).items():
        own, membership = leader.machine, leader.host.group(group_id).membership
        partners = [one for one in cluster.machines.values() if one is not own and one.az == own.az]
        others = set(membership.voters) - {one.node_id for one in (own, *partners)}
        links = [link for voter in others for link in permutations((own.node_id, voter))]
        has_slow_partner = any(one.sync_delay_s and one.node_id in membership.members for one in partners)
        if has_slow_partner and any(cluster.network.is_cut(*link) for link in links):
            return True
    return False


def _set_limits(cluster: Cluster, writes_max: int, slow_ids: set[str]) -> None:
    """Limit a partition's writes in flight. `slow_ids` get the default append window, and other nodes the seed's."""
    for node_id, machine in cluster.machines.items():
        if machine.process is None:
            continue
        windows = ReplicationSettings() if node_id in slow_ids else cluster.knobs.replication
        entries, size = windows.append_window_entries, windows.append_window_bytes
        machine.process.host.memory.operations_max = writes_max
        for parts in (group.parts for group in machine.process.host.replicas.groups.values()):
            parts.use_settings(replace(parts.settings, append_window_entries=entries, append_window_bytes=size))


def _missing_link(cluster: Cluster, faulty: list[Machine]) -> str:
    """Describe a healed machine that is not running yet, or that has no working stream to another one."""
    healed = {name: machine.process for name, machine in cluster.machines.items() if machine not in faulty}
    for name, process in healed.items():
        if process is None or process.is_restarting:
            return f"{name} does not start"
        for peer in sorted(process.host.directory.peers.keys() & healed.keys()):
            if not cluster.network.is_working(name, peer):
                return f"{name} does not connect to {peer}"
    return ""


def choose_faulty_minority(cluster: Cluster, rng: random.Random) -> list[Machine] | None:
    """Choose the machines that stay faulty: a whole zone, a single machine, or none.

    A group that has already lost a replica must keep a quorum without them. Any other group must survive the loss of
    any zone, whatever its membership. Returns None if some group has no intact quorum at all (the known limit
    "No majority").
    """
    machines = list(cluster.machines.values())
    disks = {machine.node_id: DiskContents(machine, machine.store.crash()) for machine in machines}
    zones = list(dict.fromkeys(machine.az for machine in machines))
    by_zone = [[machine for machine in machines if machine.az == az] for az in rng.sample(zones, len(zones))]
    degraded = list(_degraded_memberships(cluster, disks))
    for minority in (*by_zone, *([machine] for machine in rng.sample(machines, len(machines))), []):
        faulty = {machine.node_id for machine in minority}
        if all(has_majorities(intact - faulty, membership) for membership, intact in degraded):
            return minority
    return None


def _degraded_memberships(cluster: Cluster, disks: Disks) -> Iterator[tuple[Membership, set[str]]]:
    """Yield each membership that a group might use and that lacks a replica, with the group's intact nodes.

    That includes the membership of each group's newest commit, even if no disk holds the group any more.
    """
    possible = [(group_id, commit.membership) for group_id, commit in cluster.checks.majorities.newest.items()]
    possible += [(group_id, one) for group_id in groups_on(disks) for one in memberships_on(disks, group_id)]
    zones = {machine.node_id: machine.az for machine in (*cluster.machines.values(), *cluster.retired)}
    for group_id, membership in possible:
        intact = intact_nodes(disks, group_id)
        if len(membership.voters) < REPLICAS or not intact.issuperset(membership.members):
            yield membership, intact
            # A learner may still be promoted, because its leader was in contact with it a moment ago.
            for learner in membership.learners:
                pairs = ((voter, learner) for voter in membership.voters if zones[voter] == zones[learner])
                yield Membership(membership.members, pair=next(pairs, ())), intact


def draw_delay_s(rng: random.Random) -> float:
    """Sample the delay of a slow link or disk. Short and long delays are equally likely on a logarithmic scale."""
    return math.exp(rng.uniform(*map(math.log, _DELAY_S)))


def keep_faulty(cluster: Cluster, machine: Machine, rng: random.Random) -> None:
    """Give a machine a fault that lasts until everything is healed."""
    process = machine.process
    peers = [name for name in (*cluster.machines, *cluster.routers) if name != machine.node_id]
    if process is None:
        cluster.world.trace_event(f"{machine.node_id} stays down")
        machine.is_kept_down = True
    elif process.is_paused:
        cluster.world.trace_event(f"{machine.node_id} stays paused")
        process.pause(math.inf)
    elif rng.random() < _STAYS_SLOW_PROBABILITY:
        delay_s, is_disk = draw_delay_s(rng), rng.random() < 0.5
        cluster.world.trace_event(
            f"the {'disk' if is_disk else 'network'} of {machine.node_id} stays slow: {delay_s} s"
        )
        if is_disk:
            machine.slow_down_syncs(math.inf, delay_s)
        for peer in () if is_disk else peers:
            cluster.network.slow(machine.node_id, peer, math.inf, delay_s)
            cluster.network.slow(peer, machine.node_id, math.inf, delay_s)
    else:
        for peer in peers:
            links = cluster.pipes if peer in cluster.routers else cluster.network
            outgoing, incoming = (machine.node_id, peer), (peer, machine.node_id)
            for pair in rng.choice(((outgoing,), (incoming,), (outgoing, incoming), ())):
                cluster.world.trace_event(f"link {pair[0]}>{pair[1]} stays cut")
                links.cut(*pair, math.inf)
