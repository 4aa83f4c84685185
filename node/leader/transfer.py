"""Transfers leadership to another replica. New work is paused until the target has the whole log.

Invariant: the pause always ends, whether the transfer succeeds, times out or the leadership is lost.
"""

from __future__ import annotations

from typing import Final

from replication.raft.replica import RaftReplica

# The longest time for which a transfer pauses new work. After that, this leader resumes.
TRANSFER_PAUSE_S: Final = 0.5


class Transfer:
    __slots__ = ("_group", "_is_invited", "_target", "paused_until")

    def __init__(self, group: RaftReplica) -> None:
        self._group = group
        # New work waits until this time. 0 if no transfer is in progress.
        self.paused_until = 0.0
        self._target: str | None = None
        self._is_invited = False

    @property
    def is_in_progress(self) -> bool:
        return self.paused_until > 0.0

    def start(self, now: float, target: str | None) -> None:
        """Start a transfer to `target`, or if that is None, to any replica that has the whole log."""
        if self._group.is_leader and not self.paused_until:
            self.paused_until = now + TRANSFER_PAUSE_S
            self._target = target
            self._is_invited = False

    def advance(self, now: float, *, is_idle: bool) -> bool:
        """Invite the target to campaign once no entries are in flight (`is_idle`). Called in every turn.

        Returns True when the transfer is over, so that the paused work gets a turn.
        """
        if is_idle and not self._is_invited and now < self.paused_until:
            self._is_invited = self._group.transfer_leadership(self._target)
        if now >= self.paused_until or not self._group.is_leader:
            self.paused_until = 0.0
            return True
        return False
