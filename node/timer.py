"""When a host looks at its clock: often while something happens, else when the next thing is due.

Started by node.process and by the simulation. Waking an idle process costs more than what it then does, so one that
is quiescent is not woken for nothing. Invariant: while a host has anything under way it is asked every `interval_s`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from node.host import NodeHost

INTERVAL_S: Final = 0.02
# A timer may fire a little before its time by the clock that the host looks at.
_LATE_S: Final = 0.001


class HostTimer:
    """Calls `host.timer` until its process ends."""

    def __init__(
        self,
        host: NodeHost,
        call_later: Callable[[float, Callable[[], None]], object],
        interval_s: float = INTERVAL_S,
    ) -> None:
        self._host = host
        self._call_later = call_later
        self._interval_s = interval_s
        # Of the call that counts: one that was planned before it comes for nothing.
        self._number = 0
        host.quiescence.on_end = self._hurry
        self._hurry()

    def _hurry(self) -> None:
        self._schedule(self._interval_s)

    def _schedule(self, seconds: float) -> None:
        self._number = number = self._number + 1
        self._call_later(seconds, lambda: self._fire(number))

    def _fire(self, number: int) -> None:
        if number == self._number:
            self._host.timer()
            quiescence = self._host.quiescence
            self._schedule(quiescence.seconds + _LATE_S if quiescence.is_on else self._interval_s)
