"""Decides when the built-in generator sends which request, and records the responses. Pure.

A run is either a closed loop on each connection or an open loop at a fixed rate. Invariant: at a fixed rate, responses
never affect when a request is due, and latency counts from that time. A stall therefore counts against every request
that was due during it, which avoids the coordinated omission of closed loops.
"""

import asyncio
import math
from array import array
from collections import Counter, deque
from collections.abc import Callable, Sequence
from random import Random
from typing import Protocol

from load.keys import Chooser, Uniform

# Means that no request is due yet. It is compared by identity.
IDLE = b""
# The limit on due requests that wait for a free connection. Further ones count as errors.
WAITING_MAX = 100_000


class Sender(Protocol):
    """A connection."""

    def send_next(self) -> None:
        """Get the next request from the run, and send it."""
        ...


class Run:
    """The state that all connections of a closed-loop run share."""

    def __init__(
        self,
        requests: Sequence[bytes],
        seconds: float,
        limit: int,
        now: Callable[[], float],
        *,
        in_order: bool = False,
        chooser: Chooser | None = None,
    ) -> None:
        """With a `limit`, send that many requests, each once. With 0, send requests for `seconds`.

        The latter are chosen by `chooser`, or with `in_order` one after the other in a cycle.
        """
        self.now = now
        self._in_order = in_order
        self._next = 0
        self.latencies_s = array("d")
        self.errors = 0
        self.first_error = ""
        self.open = 0
        self.ended = asyncio.Event()
        self.began = self.ends_at = 0.0
        self._requests = requests
        self._count = len(requests)
        self._seconds = seconds
        self._left = limit
        self._by_time = limit == 0
        self._choose = (chooser or Uniform(Random(2))).choose
        self._responses_by_second: Counter[int] = Counter()

    def begin(self) -> None:
        """Start the clock."""
        self.began = self.now()
        self.ends_at = self.began + self._seconds

    def next_request(self, connection: Sender) -> bytes | None:
        """The request to send. None means that the run is over, and IDLE that `connection` will be called later."""
        if self._by_time:
            if self.now() >= self.ends_at:
                return None
            return self._choose_request()
        if not self._left:
            return None
        self._left -= 1
        return self._requests[self._left]

    def _choose_request(self) -> bytes:
        number = self._choose(self._count)
        if self._in_order:
            number, self._next = self._next, (self._next + 1) % self._count
        request: bytes = self._requests[number]
        return request

    def latency_start(self) -> float:
        """The time from which the latency of the latest request counts. In a closed loop, it is sent right away."""
        return self.now()

    def record_response(self, latency_s: float, ok: bool, response: bytes) -> None:
        if ok:
            self.latencies_s.append(latency_s)
            self._responses_by_second[int(self.now() - self.began)] += 1
        else:
            self.record_error(response.decode("utf-8", errors="replace"))

    def worst_second(self) -> int | None:
        """The fewest successful responses in any whole second so far, or None before the first second is over."""
        whole_seconds = int(min(self.now(), self.ends_at) - self.began + 1e-6)
        return min((self._responses_by_second[second] for second in range(whole_seconds)), default=None)

    def record_error(self, reason: str) -> None:
        self.errors += 1
        self.first_error = self.first_error or reason[:500]

    def connection_finished(self) -> None:
        """Record that a connection has finished. The run ends with the last one."""
        self.open -= 1
        if not self.open:
            self.ended.set()

    def finish(self) -> None:
        """Called after the last response."""


class RateRun(Run):
    """An open-loop run. Requests are due at random times, `rate` per second on average, and use any free connection."""

    def __init__(self, requests: Sequence[bytes], seconds: float, rate: float, now: Callable[[], float]) -> None:
        super().__init__(requests, seconds, 0, now)
        self._rate = rate
        self._gaps = Random(3).random
        self._next_due = 0.0
        self._due_at = 0.0
        self._waiting: deque[float] = deque()
        self._idle: list[Sender] = []
        self._all_due = False

    def begin(self) -> None:
        super().begin()
        self._next_due = self.began + self._gap_s()

    def _gap_s(self) -> float:
        return -math.log(1.0 - self._gaps()) / self._rate

    def send_due(self) -> bool:
        """Hand the requests that are due to idle connections. Returns False when none are left to send."""
        now = self.now()
        while self._next_due <= now and self._next_due < self.ends_at:
            if len(self._waiting) < WAITING_MAX:
                self._waiting.append(self._next_due)
            else:
                self.record_error(f"more than {WAITING_MAX} requests were due and not sent")
            self._next_due += self._gap_s()
        while self._waiting and self._idle:
            # A connection that has been lost takes no request.
            self._idle.pop().send_next()
        self._all_due = self._next_due >= self.ends_at
        if self._all_due and not self._waiting:
            idle, self._idle = self._idle, []
            for connection in idle:
                connection.send_next()
        return not self._all_due or bool(self._waiting)

    def next_request(self, connection: Sender) -> bytes | None:
        """The request that has waited longest."""
        if self._waiting:
            self._due_at = self._waiting.popleft()
            return self._choose_request()
        if self._all_due:
            return None
        self._idle.append(connection)
        return IDLE

    def latency_start(self) -> float:
        """The time at which the latest request was due."""
        return self._due_at

    def finish(self) -> None:
        """Count the requests that were never sent as errors."""
        for _ in self._waiting:
            self.record_error("a request was due and no connection was free until the end")


def percentile(ordered: array[float] | list[float], fraction: float) -> float:
    """The nearest-rank percentile of sorted values, or 0 if there are none."""
    if not ordered:
        return 0.0
    return ordered[max(0, math.ceil(len(ordered) * fraction) - 1)]


def summarise(run: Run, elapsed_s: float) -> dict[str, object]:
    """The run's results, under the field names of `Measurement`."""
    ordered = sorted(run.latencies_s)
    return {
        "operations": len(ordered),
        "elapsed_s": elapsed_s,
        "p50_ms": percentile(ordered, 0.50) * 1000,
        "p99_ms": percentile(ordered, 0.99) * 1000,
        "max_ms": ordered[-1] * 1000 if ordered else 0.0,
        "errors": run.errors,
        "first_error": run.first_error,
        "worst_second": run.worst_second(),
    }
