"""A replica's most recent state changes, each as a sentence with its reason (docs/chaos/raft.md).

Invariants: events are kept only in memory, and nothing in Raft reads them. Ordinary appends and heartbeats record none.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Literal

EVENTS_MAX: Final = 128
# After this long without a repeat, the same sentence describes a new incident.
_REPEAT_WITHIN_S: Final = 15.0

EventKind = Literal[
    "started",
    "leader_lost",
    "pre_vote",
    "vote",
    "elected",
    "following",
    "stepped_down",
    "transfer",
    "declined",
    "truncated",
    "snapshot",
    "membership",
    "recovery",
]


@dataclass(slots=True)
class Event:
    at_s: float
    last_at_s: float
    kind: str
    term: int
    # The sentence without its subject, which is the replica's node.
    text: str
    is_attempt: bool
    count: int = 1


class Events:
    def __init__(self, now: Callable[[], float], term: Callable[[], int]) -> None:
        self._now = now
        self._term = term
        self.recent: deque[Event] = deque(maxlen=EVENTS_MAX)

    def record(self, kind: EventKind, text: str) -> None:
        now = self._now()
        self.recent.append(Event(now, now, kind, self._term(), text, is_attempt=False))

    def record_attempt(self, kind: EventKind, text: str) -> None:
        """Record a step that may be retried many times. Repeats are only counted, so they cannot evict their cause."""
        now = self._now()
        for event in reversed(self.recent):
            if not event.is_attempt:
                break
            if event.text == text and now - event.last_at_s < _REPEAT_WITHIN_S:
                event.last_at_s, event.count = now, event.count + 1
                return
        self.recent.append(Event(now, now, kind, self._term(), text, is_attempt=True))
