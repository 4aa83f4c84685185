"""Heals a majority of each group without restarting it, and makes the faults of the other nodes permanent.

This finds bugs that a restart or a full heal would hide. TigerBeetle's simulator has the same phase.
"""

from __future__ import annotations

import math
import random
from collections import defaultdict

from replication.raft.log_survey import LogCondition
from simulation.cluster import Cluster
from simulation.disks.contents import DiskContents
from simulation.disks.recoverable import Disks, ancestors_of, groups_on, memberships_on, nodes_before_split
from simulation.knobs import Knobs
from simulation.network import HELLO_TIMEOUT_S, NOTICED_LATE_S
from simulation.process import DRAIN_S, Machine

_ELECTION_TIMEOUTS = 10
_VoterSets = dict[int, set[frozenset[str]]]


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
    possible = _possible_voters(cluster, disks)
    for minority in (*by_zone, *([machine] for machine in rng.sample(machines, len(machines))), []):
        healed = disks.keys() - {machine.node_id for machine in minority}
        partly_cut = {machine.node_id for machine in minority if machine.process and not machine.process.is_paused}
        usable = {group: healed - _awaiting_split(cluster, disks, possible, group, partly_cut) for group in possible}
        if all(_has_majority(disks, usable[group], group, voters) for group in possible for voters in possible[group]):
            return minority
    return None


def _possible_voters(cluster: Cluster, disks: Disks) -> _VoterSets:
    """Return, for each group, the voters of every membership under which it might count a quorum.

    That includes the voters of each group's newest commit, even if no disk holds the group any more.
    """
    possible: _VoterSets = defaultdict(set)
    for group_id, commit in cluster.checks.majorities.newest.items():
        possible[group_id].add(frozenset(commit.voters))
    for group_id in groups_on(disks):
        for membership in memberships_on(disks, group_id):
            # A learner may still be promoted, because its leader was in contact with it a moment ago.
            possible[group_id] |= {frozenset(membership.voters), frozenset(membership.members)}
    return possible


def _awaiting_split(cluster: Cluster, disks: Disks, possible: _VoterSets, child: int, partly_cut: set[str]) -> set[str]:
    """Return the nodes that have not applied an ancestor's split, and may be kept from opening the child.

    A node that was removed from the ancestor waits until the catalog has recorded that move (docs/decisions/0012). Any
    other waits for the ancestor's leader (0042). If the two groups have different voters, a node in `partly_cut` can
    keep leading the ancestor without reaching a majority of the child. A change of voters takes effect as soon as it
    is in a log, so uncommitted changes count too.
    """
    parents, commits = cluster.checks.ranges.children, cluster.checks.majorities.newest
    waiting = nodes_before_split(disks, child, parents)
    blocked: set[str] = set()
    for ancestor in ancestors_of(child, parents):
        if ancestor in commits:
            may_differ = len(possible[ancestor] | possible[child]) > 1
            may_have_cut_leader = any(voters & partly_cut for voters in possible[ancestor])
            blocked |= waiting if may_differ and may_have_cut_leader else waiting - set(commits[ancestor].voters)
        waiting = {node_id for node_id in waiting if ancestor not in disks[node_id].logs}
    return blocked


def _has_majority(disks: Disks, healed: set[str], group_id: int, voters: frozenset[str]) -> bool:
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
