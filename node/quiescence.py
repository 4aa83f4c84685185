"""Whether anything is under way in the groups of a node, and how long it may sleep when nothing is.

Owned by node.turns; node.timer reads the sleep time. Invariant: quiescence ends before anything reaches a group. `end`
passes on to the groups the heartbeats that arrived in the meantime (replication.batching.heartbeats).
"""

from __future__ import annotations

from collections.abc import Callable

from node.replicas import Replicas
from replication.batching.heartbeats import Heartbeats
from replication.group import ReplicationSettings
from replication.messages import Message
from runtime.clock import Clock


class Quiescence:
    """One node's, with the heartbeats that go on meanwhile."""

    def __init__(
        self,
        replicas: Replicas,
        settings: ReplicationSettings,
        clock: Clock,
        send: Callable[[str, int, Message], None],
        take: Callable[[str, int, Message], None],
    ) -> None:
        """`send` a message to a node; `take` one that came from a node for a group."""
        self._replicas = replicas
        self.heartbeats = Heartbeats(
            replicas.groups, settings, clock.monotonic, lambda group_id: replicas[group_id].has_work, send, take
        )
        self.is_on = False
        # While it is on: until the host's timer is to be called again, unless `on_end` is called before.
        self.seconds = 0.0
        self.on_end: Callable[[], None] = lambda: None
        self._next_event_at = 0.0
        self._begun = 0

    @property
    def number(self) -> int:
        """Of this quiescence, 0 when there is none: while it stays the same, nothing has reached any group."""
        return self._begun if self.is_on else 0

    def try_continue(self, now: float) -> bool:
        """Whether there is nothing to do but to say again that leaders live; that is done."""
        if not self.heartbeats.repeat_round(now):
            return False
        self.seconds = self.heartbeats.next_at - now
        return True

    def due(self, now: float) -> list[int]:
        """The groups whose time has come, but for those that have only a heartbeat to send: these leave together."""
        heartbeats = self.heartbeats
        if now > heartbeats.next_at:
            heartbeats.begin_round(now)
        events = {group_id: replica.next_event_at for group_id, replica in self._replicas.items()}
        self._next_event_at = min([heartbeats.next_at, *events.values()])
        return [group_id for group_id, at in events.items() if now > at]

    def begin(self, now: float) -> None:
        """Nothing is under way, and `due` has just found nothing."""
        if not self.is_on:
            self.is_on = True
            self._begun += 1
        self.seconds = self._next_event_at - now
        self.heartbeats.quiesce()

    def end(self) -> None:
        """Something is about to reach a group."""
        if self.is_on:
            self.is_on = False
            self.heartbeats.wake()
            self.on_end()
