"""The model's safety properties, and the predicates for states that serve and states that must recover."""

from functools import cache
from typing import Any

from replication.membership import Membership
from simulation.model.disk import GROUP_IDS, Disk
from simulation.model.rules import Rules, known_membership
from simulation.model.state import CHILD, EMPTY, GROUP_NAMES, INTACT, NODES, PARENT, Group, Replica, State
from simulation.safety.quorums import has_majorities
from simulation.safety.recoverable import may_stop


def violation_in(state: State, rules: Rules) -> str | None:
    if state.undecided:
        return None
    for name, group in zip(GROUP_NAMES, state.groups, strict=True):
        if len(set(group.terms)) < len(group.terms):
            return f"the {name} has had two leaders in term {group.terms[-1]}"
        if _has_lost_entry(group):
            return f"the {name} has lost a committed entry"
    parent, child = _serving_leader(state, PARENT), _serving_leader(state, CHILD)
    if parent and child and not parent.has_split:
        return "the parent and the child serve the same keys"
    return _too_few_rows(state) or _stale_lease(state, rules)


def _has_lost_entry(group: Group) -> bool:
    committed = group.committed
    if committed is None:
        return False
    for one in group.replicas:
        if one.leads and one.log and one.term >= committed.term and not one.log.contains(committed):
            return True
        if one.commit and not (committed.contains(one.commit) or one.commit.contains(committed)):
            return True
    return not any(one.log and one.log.contains(committed) for one in group.replicas)


def _too_few_rows(state: State) -> str | None:
    """Check that after a committed split, a majority of the voters have the child's rows.

    A voter counts if it has the child, or a parent that will still create the child, or if its disk has failed.
    """
    committed = state.groups[PARENT].committed
    entry = committed and committed.split_entry
    if entry is None:
        return None
    holders = []
    for node in entry.membership.voters:
        parent, child = state.replica(PARENT, node), state.replica(CHILD, node)
        will_create = child.log is None and not parent.has_split and parent.log and parent.log.contains(entry)
        if will_create or child.log not in (None, EMPTY) or child.mark is not INTACT:
            holders.append(node)
    if has_majorities(holders, entry.membership):
        return None
    return f"the child's rows are only on {', '.join(holders) or 'no node'}"


def _stale_lease(state: State, rules: Rules) -> str | None:
    parent = state.groups[PARENT]
    for node, leader in parent.by_node().items() if state.left.leases else ():
        if leader.log and leader.commit and not leader.commit.contains(parent.committed):
            promised = [follower for follower, holder in state.promises if holder == node]
            if rules.has_lease(node, leader.log.membership, promised):
                return f"{node} holds a lease but lacks a commit"
    return None


def _serving_leader(state: State, group: int) -> Replica | None:
    """Return the leader that has committed an entry in its term and is still followed by an intact quorum."""
    replicas = state.groups[group].replicas
    for leader in replicas:
        if leader.log and leader.commit:
            following = (
                node
                for node, one in zip(NODES, replicas, strict=True)
                if one.log and one.term == leader.term and one.mark is INTACT and node not in state.down
            )
            if has_majorities(following, leader.log.membership):
                return leader
    return None


def is_serving(state: State) -> bool:
    """Whether all keys are served. If an AZ is down, any move must also have been finished or cancelled."""
    parent, catalog = _serving_leader(state, PARENT), state.catalog
    if parent is None or parent.log is None:
        return False
    if state.down and not parent.log.membership.members == catalog.replicas == catalog.wanted:
        return False
    return not parent.has_split or _serving_leader(state, CHILD) is not None


@cache
def _disk(parent: Replica, child: Replica, known: Membership) -> Disk:
    return Disk([(PARENT, parent), (CHILD, child)], known)


def is_recoverable(state: State) -> bool:
    """Whether docs/decisions/0012 guarantees that all groups recover from `state`. An outage alone is no excuse."""
    if state.down:
        return all(replica.mark is INTACT for group in state.groups for replica in group.replicas)
    known = known_membership(state.catalog)
    # An empty log never adopts the catalog's voters, so a moved partition is blocked if no such voter has an entry.
    if known.index > 1 and all((state.replica(PARENT, node).log or EMPTY).before is None for node in known.voters):
        return False
    disks: Any = {node: _disk(state.replica(PARENT, node), state.replica(CHILD, node), known) for node in NODES}
    has_child = any(replica.has_split for replica in state.groups[PARENT].replicas)
    return not any(may_stop(disks, group_id) for group_id in GROUP_IDS[: 1 + has_child])
