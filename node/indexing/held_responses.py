"""Answers to writes that wait for their entries in global indexes, where somebody asked for that (index_wait_ms).

Owned by node.replica. Invariant: the write is committed and applied, so the answer is the same whenever it leaves:
when the entries are there, when the time is over, or when this leader is none any more. As many wait as changes do.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from node.machine.indexes import SEQUENCE_OFFSET_BITS, OutboxRecord


@dataclass(slots=True)
class _Held:
    """The answers of one log entry."""

    index: int
    respond: Callable[[], None]
    # By target partition, the last of its changes.
    needed: dict[int, int]
    until: float = math.inf


class HeldResponses:
    def __init__(self) -> None:
        self._held: deque[_Held] = deque()

    def __len__(self) -> int:
        return len(self._held)

    @property
    def next_event_at(self) -> float:
        """When the first one leaves whatever is there; infinite without any."""
        return self._held[0].until if self._held else math.inf

    def hold(self, index: int, outbox: Mapping[int, deque[OutboxRecord]], respond: Callable[[], None]) -> bool:
        """Keep the answers of the entry at `index`, just applied; false when it changes no global index."""
        needed = {
            target: waiting[-1].sequence
            for target, waiting in outbox.items()
            if waiting[-1].sequence >> SEQUENCE_OFFSET_BITS == index
        }
        if needed:
            self._held.append(_Held(index, respond, needed))
        return bool(needed)

    def readdress(self, outbox: Mapping[int, deque[OutboxRecord]]) -> None:
        """A target has split, so some changes now wait for its children."""
        needed: dict[int, dict[int, int]] = {one.index: {} for one in self._held}
        for target, waiting in outbox.items():
            for record in waiting:
                if (last := needed.get(record.sequence >> SEQUENCE_OFFSET_BITS)) is not None:
                    last[target] = record.sequence
        for one in self._held:
            one.needed = needed[one.index]

    def release(self, now: float, wait_s: float, applied_by: Callable[[int], int]) -> None:
        """Let go what need not wait any more; `applied_by` tells up to which change a target has applied."""
        held, self._held = self._held, deque()
        for one in held:
            one.until = min(one.until, now + wait_s)
            if now >= one.until or all(applied_by(target) >= last for target, last in one.needed.items()):
                one.respond()
            else:
                self._held.append(one)

    def release_all(self) -> None:
        """Let all of them go: nobody here hears how far the targets are."""
        held, self._held = self._held, deque()
        for one in held:
            one.respond()
