"""Heals a majority of each group without restarting it, and makes the faults of the other nodes permanent.

This finds bugs that a restart or a full heal would hide. TigerBeetle's simulator has the same phase.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator

from replication.raft.log_survey import LogCondition
from simulation.cluster import Cluster
from simulation.disks.contents import DiskContents
from simulation.disks.recoverable import Disks, groups_on, memberships_on
from simulation.knobs import Knobs
from simulation.network import HELLO_TIMEOUT_S, NOTICED_LATE_S
from simulation.process import DRAIN_S, Machine

_ELECTION_TIMEOUTS = 10


def progress_bound_s(knobs: Knobs) -> float:
    """Return the time allowed for finishing a drain, for detecting and replacing a broken stream, and for elections."""
    elections_s = _ELECTION_TIMEOUTS * knobs.replication.election_timeout_max_s
    return DRAIN_S + NOTICED_LATE_S[1] + HELLO_TIMEOUT_S + elections_s


def choose_faulty_minority(cluster: Cluster, rng: random.Random) -> list[Machine] | None:
    """Choose the machines that stay faulty: a whole zone, a single machine, or none.

    Every group keeps an intact majority without them. Returns None if some group has no intact majority at all.
    """
    machines = list(cluster.machines.values())
    disks = {machine.node_id: DiskContents(machine, machine.store.crash()) for machine in machines}
    zones = list(dict.fromkeys(machine.az for machine in machines))
    by_zone = [[machine for machine in machines if machine.az == az] for az in rng.sample(zones, len(zones))]
    for minority in (*by_zone, *([machine] for machine in rng.sample(machines, len(machines))), []):
        healed = disks.keys() - {machine.node_id for machine in minority}
        partly_cut = {machine.node_id for machine in minority if machine.process and not machine.process.is_paused}
        if all(
            _has_majority(disks, healed - _awaiting_split(cluster, disks, group_id, partly_cut), group_id, voters)
            for group_id, voters in _voters(cluster, disks)
        ):
            return minority
    return None


def _voters(cluster: Cluster, disks: Disks) -> Iterator[tuple[int, tuple[str, ...]]]:
    """Yield (group id, voters) for each membership under which a group might count a quorum.

    That includes the voters of each group's newest commit, even if no disk holds the group any more.
    """
    for group_id, commit in cluster.checks.majorities.newest.items():
        yield group_id, commit.voters
    for group_id in groups_on(disks):
        for membership in memberships_on(disks, group_id):
            yield group_id, membership.voters
            # A learner may still be promoted, because its leader was in contact with it a moment ago.
            yield group_id, membership.members


def _awaiting_split(cluster: Cluster, disks: Disks, child: int, partly_cut: set[str]) -> set[str]:
    """Return the nodes that have not applied the split of the group's parent, and may be kept from opening the child.

    A node that was removed from the parent waits until the catalog has recorded that move (docs/decisions/0012). Any
    other waits for the parent's leader (0042). If the two groups have different voters, a node in `partly_cut` can
    keep leading the parent without reaching any other voter of the child.
    """
    parent, commits = cluster.checks.ranges.children.get(child), cluster.checks.majorities.newest
    if parent is None or parent not in commits:
        return set()
    before_split = {node_id for node_id, disk in disks.items() if parent in disk.logs and child not in disk.logs}
    voters = set(commits[parent].voters)
    has_moved = child in commits and set(commits[child].voters) != voters
    return before_split if has_moved and voters & partly_cut else before_split - voters


def _has_majority(disks: Disks, healed: set[str], group_id: int, voters: tuple[str, ...]) -> bool:
    intact = [one for one in voters if one in healed and disks[one].condition(group_id) is LogCondition.INTACT]
    return 2 * len(intact) > len(voters)


def keep_faulty(cluster: Cluster, machine: Machine, rng: random.Random) -> None:
    """Give a machine a fault that lasts until everything is healed."""
    process = machine.process
    if process is None:
        cluster.world.trace_event(f"{machine.node_id} stays down")
        machine.is_kept_down = True
    elif process.is_paused:
        cluster.world.trace_event(f"{machine.node_id} stays paused")
        process.pause(math.inf)
    else:
        for peer in (one for one in cluster.machines if one != machine.node_id):
            outgoing, incoming = (machine.node_id, peer), (peer, machine.node_id)
            for pair in rng.choice(((outgoing,), (incoming,), (outgoing, incoming), ())):
                cluster.world.trace_event(f"link {pair[0]}>{pair[1]} stays cut")
                cluster.network.cut(*pair, math.inf)
