"""Holds the response to a write until its global index changes are applied, if `index_wait_ms` is set.

Invariant: the write is already committed and applied, so the response is the same whether it is released because the
changes were applied, the wait timed out or the leadership ended. The outbox's size limit bounds how many are held.
"""

import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.machine.indexes import SEQUENCE_OFFSET_BITS, OutboxRecord


@dataclass(slots=True)
class _Held:
    """The held responses of one log entry."""

    index: int
    respond: Callable[[], None]
    # The sequence number of the entry's last change, by target partition.
    needed: dict[int, int]
    until: float = math.inf


class HeldResponses:
    def __init__(self) -> None:
        self._held: deque[_Held] = deque()

    def __len__(self) -> int:
        return len(self._held)

    @property
    def next_event_at(self) -> float:
        return self._held[0].until if self._held else math.inf

    def hold(self, index: int, outbox: Mapping[int, deque[OutboxRecord]], respond: Callable[[], None]) -> bool:
        """Hold the responses of the just-applied entry at `index`. Returns False if it changes no global index."""
        needed = {
            target: waiting[-1].sequence
            for target, waiting in outbox.items()
            if waiting[-1].sequence >> SEQUENCE_OFFSET_BITS == index
        }
        if needed:
            self._held.append(_Held(index, respond, needed))
        return bool(needed)

    def readdress(self, outbox: Mapping[int, deque[OutboxRecord]]) -> None:
        """Recompute which targets each entry waits for, after a target has split."""
        needed: dict[int, dict[int, int]] = {one.index: {} for one in self._held}
        for target, waiting in outbox.items():
            for record in waiting:
                if (last := needed.get(record.sequence >> SEQUENCE_OFFSET_BITS)) is not None:
                    last[target] = record.sequence
        for one in self._held:
            one.needed = needed[one.index]

    def release(self, now: float, wait_s: float, applied_by: Callable[[int], int]) -> None:
        """Send the held responses whose index changes are applied, or whose wait has timed out.

        `applied_by` takes a target partition, and returns the sequence number of the last change that it has applied.
        """
        held, self._held = self._held, deque()
        for one in held:
            one.until = min(one.until, now + wait_s)
            if now >= one.until or all(applied_by(target) >= last for target, last in one.needed.items()):
                one.respond()
            else:
                self._held.append(one)

    def release_all(self) -> None:
        """Send all held responses. Called after losing the leadership, because only a leader hears of index
        progress.
        """
        held, self._held = self._held, deque()
        for one in held:
            one.respond()
