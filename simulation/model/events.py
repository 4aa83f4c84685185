"""Generates all steps from a state: those of its groups, and external events (moves, lease expiry, failures)."""

from collections.abc import Iterator
from functools import cache
from itertools import product

from simulation.model.rules import Rules, known_membership
from simulation.model.state import (
    CHILD,
    DISK_LOST,
    FOUNDERS,
    FOUNDING,
    MOVED,
    NODES,
    PARENT,
    TAIL_LOST,
    ZONES,
    Log,
    Replica,
    State,
    Step,
)
from simulation.model.steps import GroupSteps


def steps_from(state: State, rules: Rules) -> Iterator[Step]:
    """Yield the steps that are possible in `state`, in a deterministic order."""
    if state.undecided:
        yield from _power_returns(state)
        return
    groups = [
        GroupSteps(state, group, rules) for group in ((PARENT, CHILD) if state.catalog.child_replicas else (PARENT,))
    ]
    # This restriction prunes most states: after the last fault, followers catch up first and in a fixed order.
    left = state.left
    for group in () if left.losses or left.cuts or left.leader_changes or left.outages else groups:
        if steps := group.catch_up():
            yield from steps
            return
    for group in groups:
        yield from group
    for follower, leader in sorted(state.promises):
        after = state._replace(promises=state.promises - {(follower, leader)})
        yield Step(f"the lease that {follower} granted {leader} ends", after)
    if state.left.moves:
        wanted = MOVED if state.catalog.wanted == FOUNDERS else FOUNDERS
        after = state.spend("moves")._replace(catalog=state.catalog._replace(wanted=wanted))
        yield Step(f"catalog: the parent must move to {', '.join(wanted)}", after, True)
    if state.left.upgrades:
        after = state.spend("upgrades")._replace(catalog=state.catalog._replace(is_upgraded=True))
        yield Step("the cluster is upgraded", after, True)
    yield from _outages(state)
    if state.left.losses or state.left.cuts:
        used = tuple(node for node in NODES if node in FOUNDERS or state.replica(PARENT, node) != Replica())
        for node in used if state.left.losses else ():
            yield Step(f"{node} loses its disk", _excuse_lost_entries(_lose_disk(state.spend("losses"), node)), True)
        if state.left.cuts:
            yield Step("the power fails", state.spend("cuts")._replace(undecided=used), True)


def _outages(state: State) -> Iterator[Step]:
    """Yield the failure of each AZ, or the cancellation of a move into the AZ that has failed."""
    catalog = state.catalog
    if set(catalog.wanted).difference(catalog.replicas).intersection(state.down):
        yield Step("catalog: the move is cancelled", state._replace(catalog=catalog._replace(wanted=catalog.replicas)))
    for zone in ZONES if state.left.outages else ():
        after = state.spend("outages")._replace(down=zone)
        for group, node in product((PARENT, CHILD), zone):
            after = after.with_replica(group, node, after.replica(group, node)._replace(leads=False, commit=None))
        yield Step(f"the AZ of {' and '.join(zone)} fails", after, True)


def _with_disk(state: State, node: str, parent: Replica, child: Replica) -> State:
    # Without a split, the child's rebuild marks would only add redundant states.
    child = child if state.left.splits else Replica()
    return state.with_replica(PARENT, node, parent).with_replica(CHILD, node, child)


def _lose_disk(state: State, node: str) -> State:
    return _with_disk(
        state, node, Replica(FOUNDING if node in FOUNDERS else None, mark=DISK_LOST), Replica(mark=DISK_LOST)
    )


def _power_returns(state: State) -> Iterator[Step]:
    """Yield what a power cut may have done to the next node's disk. One step for all nodes would repeat much work."""
    node, state = state.undecided[0], state._replace(undecided=state.undecided[1:])
    outcomes = [(f"{node} is not affected", state)]
    for text, parent, child in _earlier_disks(node, state.replica(PARENT, node), state.replica(CHILD, node)):
        outcomes.append((f"{node}'s disk loses its tail: {text}", _with_disk(state, node, parent, child)))
    if all(replica.mark is not DISK_LOST for replica in state.groups[PARENT].replicas):
        outcomes.append((f"{node}'s disk is lost", _lose_disk(state, node)))
    for text, after in outcomes:
        yield Step(text, after if after.undecided else _excuse_lost_entries(after), True)


@cache
def _earlier_disks(node: str, parent: Replica, child: Replica) -> list[tuple[str, Replica, Replica]]:
    """Return the states that a disk may roll back to. The split and the child's creation are one write batch."""
    disks = []
    no_child = _with_lost_tail(child, None)
    # A rollback may undo the deletion of a replica.
    newest = parent.log or parent.former
    for log in newest.prefixes() if newest else ():
        if node in FOUNDERS or node in log.membership.members:
            text = f"the parent's log ends at {log.index}"
            disks.append((text, _with_lost_tail(parent, log), no_child))
            if log.split_entry and (parent.has_split or not parent.log):
                applied = _with_lost_tail(parent, log)._replace(has_split=True)
                for rest in child.log.prefixes() if child.log else ():
                    disks.append((f"{text}, the child's at {rest.index}", applied, _with_lost_tail(child, rest)))
    if parent.log is None or node not in FOUNDERS:
        disks.append(("it has no replica", _with_lost_tail(parent, None)._replace(former=parent.former), no_child))
    return disks


def _with_lost_tail(replica: Replica, log: Log | None) -> Replica:
    return Replica(log, log.term if log else 0, DISK_LOST if replica.mark is DISK_LOST else TAIL_LOST)


def _excuse_lost_entries(state: State) -> State:
    """Stop expecting committed entries that no voter has any more. Recovery ignores learners and former voters."""
    for number, group in enumerate(state.groups):
        known = known_membership(state.catalog, number)
        logs = [
            log
            for node, (log, *_) in group.by_node().items()
            if log and node in log.membership.voters and (node in known.voters or log.index > known.index)
        ]
        prefixes = group.committed.prefixes() if group.committed else ()
        kept = next((one for one in prefixes if any(log.contains(one) for log in logs)), None)
        state = state.with_group(number, group._replace(committed=kept))
    return state
