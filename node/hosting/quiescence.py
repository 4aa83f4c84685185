"""Tracks whether all groups of a node are idle (quiescent), and how long the node may then sleep.

Invariant: quiescence ends before any event reaches a group. `end` then delivers to the groups the heartbeats that
arrived in the meantime (replication.batching.heartbeats).
"""

from collections.abc import Callable

from node.hosting.replica_registry import Replicas
from replication.batching.heartbeats import Heartbeats
from replication.group import ReplicationSettings
from replication.messages import Message
from runtime.clock import Clock


class Quiescence:
    """A node's quiescence state, and the shared heartbeats that continue while it is idle."""

    def __init__(
        self,
        replicas: Replicas,
        settings: ReplicationSettings,
        clock: Clock,
        send: Callable[[str, int, Message], None],
        take: Callable[[str, int, Message], None],
    ) -> None:
        """`send` sends a message to another node, and `take` delivers a received message to its group."""
        self._replicas = replicas
        self.heartbeats = Heartbeats(
            replicas.groups, settings, clock.monotonic, lambda group_id: replicas[group_id].has_work, send, take
        )
        self.is_on = False
        # While quiescent, the delay until the host's next timer call. `on_end` is called if quiescence ends sooner.
        self.seconds = 0.0
        self.on_end: Callable[[], None] = lambda: None
        self._next_event_at = 0.0
        self._begun = 0

    @property
    def number(self) -> int:
        """The number of the current quiescent period, or 0 if not quiescent. No group changes within one period."""
        return self._begun if self.is_on else 0

    def try_continue(self, now: float) -> bool:
        """Stay quiescent if possible, resending heartbeats when due. Return False if groups must be checked."""
        if not self.heartbeats.repeat_round(now):
            return False
        self.seconds = self.heartbeats.next_at - now
        return True

    def due(self, now: float) -> list[int]:
        """Return the groups with a timer due. Heartbeats that are due are sent here, batched for all groups."""
        heartbeats = self.heartbeats
        if now > heartbeats.next_at:
            heartbeats.begin_round(now)
        events = {group_id: replica.next_event_at for group_id, replica in self._replicas.items()}
        self._next_event_at = min([heartbeats.next_at, *events.values()])
        return [group_id for group_id, at in events.items() if now > at]

    def begin(self, now: float) -> None:
        """Enter or extend quiescence. Requires that no work is pending, and that `due()` has just returned no
        groups.
        """
        if not self.is_on:
            self.is_on = True
            self._begun += 1
        self.seconds = self._next_event_at - now
        self.heartbeats.quiesce()

    def end(self) -> None:
        """Leave quiescence. Call it before any event reaches a group."""
        if self.is_on:
            self.is_on = False
            self.heartbeats.wake()
            self.on_end()
