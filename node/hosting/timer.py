"""Calls the host's timer: frequently while the node is active, and only at the next deadline while it is quiescent.

Waking an idle process costs more than the work that it then does. Invariant: while the host is not quiescent, its timer
is called every `interval_s`.
"""

from collections.abc import Callable
from typing import Final

from node.hosting.host import NodeHost

INTERVAL_S: Final = 0.02
# Added to a sleep, because a timer can fire slightly early by the host's clock.
_LATE_S: Final = 0.001


class HostTimer:
    def __init__(
        self,
        host: NodeHost,
        call_later: Callable[[float, Callable[[], None]], object],
        interval_s: float = INTERVAL_S,
    ) -> None:
        self._host = host
        self._call_later = call_later
        self._interval_s = interval_s
        # The number of the latest scheduled call. Earlier calls do nothing when they fire.
        self._number = 0
        host.quiescence.on_end = self._hurry
        self._hurry()

    def _hurry(self) -> None:
        self._schedule(self._interval_s)

    def _schedule(self, seconds: float) -> None:
        self._number = number = self._number + 1
        self._host.latency_watch.timer_scheduled(seconds)
        self._call_later(seconds, lambda: self._fire(number))

    def _fire(self, number: int) -> None:
        if number == self._number:
            self._host.timer()
            quiescence = self._host.quiescence
            self._schedule(quiescence.seconds + _LATE_S if quiescence.is_on else self._interval_s)
