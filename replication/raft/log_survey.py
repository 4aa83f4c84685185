"""Decides whether a group whose replicas have lost synced entries may recover, and from whose log.

If disks ignore syncs, one power failure can leave no intact majority. Under the rules for a lost disk, the group would
then stall forever, although nearly all of its data is still there.

Invariant: a recovery starts only if every voter has reported, the intact voters cannot hold an ordinary election, and a
quorum still has a log. The recovery uses the newest log, which contains everything that survived.
"""

import enum
from dataclasses import dataclass

from replication.membership import Membership


class LogCondition(enum.IntEnum):
    """How much of its log a replica still has. The numbers are part of the wire format."""

    INTACT = 0  # the replica has every entry that it ever acknowledged
    TAIL_LOST = 1  # the replica has its log as of some earlier time
    DISK_LOST = 2


@dataclass(frozen=True, slots=True)
class VoterReport:
    """One voter's response to a log survey."""

    term: int
    # The term and index of the newest entry that the voter knows it had.
    position: tuple[int, int]
    condition: LogCondition


def successor(
    reports: dict[str, VoterReport], membership: Membership, voters_since: tuple[int, int] = (0, 0)
) -> str | None:
    """Return the voter that should lead a recovery, or None if a recovery is impossible or unnecessary.

    `voters_since` is the term and the index of the log entry that contains `membership`.
    """
    voters = membership.voters
    if not voters or not reports.keys() >= set(voters):
        return None
    with_log = [voter for voter in voters if reports[voter].condition is not LogCondition.DISK_LOST]
    intact = [voter for voter in with_log if reports[voter].condition is LogCondition.INTACT]
    # If all intact voters lack the entry at `voters_since`, they use an older membership and may have no quorum.
    can_elect = membership.is_quorum(intact) and any(reports[voter].position >= voters_since for voter in intact)
    if can_elect or not membership.is_quorum(with_log):
        return None
    # Include voters that lost their disk: such a voter may since have copied the newest log, and would then reject
    # every other candidate. Ties go to the lowest id, because two simultaneous candidates would both fail.
    return max(sorted(voters), key=lambda voter: (reports[voter].position, voter in with_log))
