"""Transfers leadership to another replica. New work is paused until the target has the whole log.

Invariant: the pause always ends, whether the transfer succeeds, is refused, times out or the leadership is lost.
"""

from __future__ import annotations

from typing import Final

from replication.raft.replica import RaftReplica

# The longest time for which a transfer pauses new work. After that, this leader resumes.
TRANSFER_PAUSE_S: Final = 0.5
# A leader with a hung disk starts a transfer at most this often, so that it still serves cached items in between.
HAND_OVER_RETRY_S: Final = 1.0


class Transfer:
    __slots__ = ("_can_commit", "_group", "_hand_over_at", "_is_invited", "_refused", "_target", "paused_until")

    def __init__(self, group: RaftReplica) -> None:
        self._group = group
        # New work waits until this time. 0 if no transfer is in progress.
        self.paused_until = 0.0
        self._target: str | None = None
        self._is_invited = False
        # The followers that had already refused when the invitation was sent.
        self._refused: set[str] = set()
        self._can_commit = True
        self._hand_over_at = 0.0

    @property
    def is_in_progress(self) -> bool:
        return self.paused_until > 0.0

    def start(self, now: float, target: str | None, *, can_commit: bool = True) -> None:
        """Start a transfer to `target`, or if that is None, to any replica that has the whole log."""
        if self._group.is_leader and not self.paused_until:
            self.paused_until = now + TRANSFER_PAUSE_S
            self._target = target
            self._is_invited = False
            self._can_commit = can_commit

    def try_hand_over(self, now: float, *, can_commit: bool) -> bool:
        """Start a transfer because the disk hangs, if a follower could take over. Return whether one was started.

        A leader that cannot commit does not wait for its entries in flight. Its successor commits them.
        """
        group = self._group
        if not group.is_leader or self.is_in_progress or now < self._hand_over_at:
            return False
        if not any(group.is_nearly_caught_up(voter) for voter in group.members.transfer_candidates):
            return False
        self._hand_over_at = now + HAND_OVER_RETRY_S
        self.start(now, None, can_commit=can_commit)
        return True

    def advance(self, now: float, *, is_idle: bool) -> bool:
        """Invite the target to campaign once no entries are in flight (`is_idle`). Called in every turn.

        Returns True when the transfer is over, so that the paused work gets a turn.
        """
        group, refused = self._group, self._group.members.refused_transfer
        awaits_response = self._is_invited and refused <= self._refused
        if (is_idle or not self._can_commit) and not awaits_response and now < self.paused_until:
            self._is_invited, self._refused = group.transfer_leadership(self._target), refused
        is_refused = self._target in refused or (bool(refused) and group.is_transfer_refused_by_all())
        if now >= self.paused_until or is_refused or not group.is_leader:
            self.paused_until = 0.0
            return True
        return False
