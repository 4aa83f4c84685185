"""Whether a group whose replicas forgot what they had synced may go on, and with whose log. Pure.

Used by replication.raft.recovery. Syncs that never reached the disks and one power cut leave no majority that
remembers: by the rules of a lost disk (replication.log.marks) the group would stand still for ever, with nearly all of
its data there.

Invariant: only when every voter has said what it has, those that remember everything are no majority (or cannot know
that they are one), and a majority has a log. Then the newest log is taken: it holds whatever survived anywhere.
"""

from __future__ import annotations

import enum
from collections.abc import Collection
from dataclasses import dataclass


class LogCondition(enum.IntEnum):
    """How much of its log a replica still has. The numbers are part of the wire format."""

    INTACT = 0  # all that it ever acknowledged
    TAIL_LOST = 1  # all up to some moment
    DISK_LOST = 2  # it lost its disk


@dataclass(frozen=True, slots=True)
class VoterReport:
    """One voter's response to a census."""

    term: int
    # Term and index of the newest entry that it ever had, as far as it remembers.
    position: tuple[int, int]
    condition: LogCondition


def successor(
    reports: dict[str, VoterReport], voters: Collection[str], voters_since: tuple[int, int] = (0, 0)
) -> str | None:
    """Who shall ask all voters to elect it; None: nobody, for somebody is missing, or a majority can do without.

    `voters_since` is the term and the index of the entry that lists `voters`.
    """
    if not voters or not reports.keys() >= set(voters):
        return None
    majority = len(voters) // 2 + 1
    with_log = [voter for voter in voters if reports[voter].condition is not LogCondition.DISK_LOST]
    intact = [voter for voter in with_log if reports[voter].condition is LogCondition.INTACT]
    # Intact voters that all lack that entry count by the previous membership, in which they may be no majority.
    can_elect = len(intact) >= majority and any(reports[voter].position >= voters_since for voter in intact)
    if can_elect or len(with_log) < majority:
        return None
    # A voter that lost its disk may have copied the most recent log since. It would reject every other candidate.
    # Among equals the first is chosen, because two candidates at once would both fail.
    return max(sorted(voters), key=lambda voter: (reports[voter].position, voter in with_log))
