"""The transfer of a leadership to another replica: new work waits until the target has the whole log.

Owned by node.replica. Invariant: the pause ends, whether the leadership was transferred, refused or lost.
"""

from __future__ import annotations

from typing import Final

from replication.raft.replica import RaftReplica

# How long new writes wait while a leadership is being transferred, before this leader goes on.
TRANSFER_PAUSE_S: Final = 0.5


class Transfer:
    """That of one replica's leadership, if one is under way."""

    __slots__ = ("_group", "_is_invited", "_target", "paused_until")

    def __init__(self, group: RaftReplica) -> None:
        self._group = group
        # New work waits until then; 0: no transfer is under way.
        self.paused_until = 0.0
        self._target: str | None = None
        self._is_invited = False

    @property
    def is_in_progress(self) -> bool:
        """Whether one was started and neither happened nor was given up."""
        return self.paused_until > 0.0

    def start(self, now: float, target: str | None) -> None:
        """Transfer the leadership to `target` (None: whoever has the whole log) as soon as it is ready."""
        if self._group.is_leader and not self.paused_until:
            self.paused_until = now + TRANSFER_PAUSE_S
            self._target = target
            self._is_invited = False

    def advance(self, now: float, *, is_idle: bool) -> bool:
        """Invite the target once nothing is under way any more (`is_idle`).

        Called each turn. True, once: the transfer is over, and work that waited must get a turn.
        """
        if is_idle and not self._is_invited and now < self.paused_until:
            self._is_invited = self._group.transfer_leadership(self._target)
        if now >= self.paused_until or not self._group.is_leader:
            self.paused_until = 0.0
            return True
        return False
