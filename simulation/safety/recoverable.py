"""Decides from the disks alone which groups must recover according to docs/decisions/0012. Pure.

It shares no code with the recovery itself. A node that is not in `disks` is permanently lost.
"""

from collections.abc import Iterator, Mapping

from replication.log.group_records import read_known_membership
from replication.membership import Membership
from replication.raft.log_survey import LogCondition
from simulation.safety.disk_contents import DiskContents
from simulation.safety.quorums import has_majorities

Disks = Mapping[str, DiskContents]


def groups_on(disks: Disks) -> list[int]:
    return sorted({group_id for disk in disks.values() for group_id in disk.logs})


def intact_nodes(disks: Disks, group_id: int) -> set[str]:
    return {name for name, disk in disks.items() if disk.condition(group_id) is LogCondition.INTACT}


def can_recover(disks: Disks, group_id: int, membership: Membership) -> bool:
    """Whether a majority of the voters is intact, or else all voters are present and a majority still has a log."""
    if has_majorities(intact_nodes(disks, group_id), membership):
        return True
    needed = membership.members if len(membership.voters) == 2 else membership.voters
    with_log = (name for name, disk in disks.items() if disk.condition(group_id) is not LogCondition.DISK_LOST)
    return all(node_id in disks for node_id in needed) and has_majorities(with_log, membership)


def memberships_on(disks: Disks, group_id: int) -> Iterator[Membership]:
    """Yield every membership that any replica of the group could use to count a quorum."""
    for disk in disks.values():
        if group_id in disk.logs:
            candidates = disk.logs[group_id].membership, read_known_membership(disk.store, group_id)
            yield from (membership for membership in candidates if membership.voters)


def misses_a_move(disks: Disks, group_id: int) -> bool:
    """Whether a replica with the group's newest log is unaware of a membership change that another disk records.

    If the group was created by a split, it may then be unable to elect a leader.
    """
    ends = {name: (log.last_term, log.last_index) for name, one in disks.items() if (log := one.logs.get(group_id))}
    known = {name: read_known_membership(disk.store, group_id).index for name, disk in disks.items()}
    return any(
        max(end[1], known[name]) < max(known.values()) for name, end in ends.items() if end == max(ends.values())
    )


def ancestors_of(group_id: int, parents: Mapping[int, int]) -> Iterator[int]:
    """Yield the group's parent, then its grandparent, and so on."""
    while group_id in parents:
        group_id = parents[group_id]
        yield group_id


def nodes_before_split(disks: Disks, child: int, parents: Mapping[int, int]) -> set[str]:
    """Return the nodes that have a replica of an ancestor partition, but no replica of `child`."""
    ancestors = set(ancestors_of(child, parents))
    return {node_id for node_id, disk in disks.items() if child not in disk.logs and ancestors & disk.logs.keys()}


def has_voter_before_split(disks: Disks, child: int, parents: Mapping[int, int]) -> bool:
    """Whether a voter of `child` has yet to apply an ancestor's split.

    That voter needs the catalog to open the child without its replica of the ancestor. So while the catalog is
    unavailable, a child that needs this voter may be blocked (the known limit "Missed split").
    """
    voters = {voter for membership in memberships_on(disks, child) for voter in membership.voters}
    return not voters.isdisjoint(nodes_before_split(disks, child, parents))


def may_stop(disks: Disks, group_id: int) -> bool:
    """Whether the group is allowed to stay without a leader."""
    logs = {node_id: disk.logs[group_id] for node_id, disk in disks.items() if group_id in disk.logs}
    if not logs:
        return True
    newest = max(logs.values(), key=lambda log: (log.last_term, log.last_index))
    known = max((read_known_membership(disk.store, group_id) for disk in disks.values()), key=lambda one: one.index)
    membership = known if known.index > newest.last_index else newest.membership
    # The group is blocked if only a former member has the most recent entries.
    best = [node_id for node_id, log in logs.items() if log.ends_with(newest.last_index, newest.last_term)]
    can_elect = has_majorities(intact_nodes(disks, group_id), membership)
    is_newest_on_non_voter = set(best).isdisjoint(membership.voters) and not can_elect
    return is_newest_on_non_voter or not can_recover(disks, group_id, membership)
