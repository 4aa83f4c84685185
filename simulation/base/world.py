"""Virtual time: the event queue of a run, its digest and its optional trace.

Everything that happens in a run is an event in this queue. No simulated code may read a real clock, hash a memory
address or iterate over a set of strings, so that a seed has the same digest in every process, with or without a trace.
"""

import hashlib
import heapq
import random
from array import array
from collections.abc import Callable

from simulation.base.trace import Trace

Action = Callable[[], None]
# More events than this indicate an endless loop in which time barely advances.
EVENTS_MAX = 2_000_000


class Violation(Exception):
    """An invariant was violated. The message says which, where and when."""


class World:
    """The virtual time, random streams, digest and trace of one run."""

    def __init__(self, seed: int, trace: Trace | None = None) -> None:
        self.seed = seed
        self.now = 0.0
        self.randomness = self.random_stream("world")
        # Kept so that the run ends even if a coroutine swallows the exception.
        self.first_violation: Violation | None = None
        self.trace = trace
        self._queue: list[tuple[float, int, Action]] = []
        self._count = 0
        # The time of every event, for the digest. Any difference between two runs soon shifts an event's time.
        self._times = array("d")
        self._digest = hashlib.blake2b(digest_size=16)
        # Called with the bytes of messages and responses.
        self.add_to_digest = self._digest.update

    @property
    def events(self) -> int:
        return len(self._times)

    def random_stream(self, name: str) -> random.Random:
        """Return an independent random stream, so that draws in one component do not shift those in another."""
        return random.Random(f"{self.seed}/{name}")

    def at(self, delay_s: float, action: Action) -> None:
        """Schedule `action` in `delay_s` (>= 0) seconds. Events with the same time run in the order of scheduling."""
        self._count += 1
        heapq.heappush(self._queue, (self.now + delay_s, self._count, action))

    def run_until(self, end: float, is_over: Callable[[], bool] | None = None) -> None:
        """Handle events up to time `end`, or until `is_over` returns True after an event. Raises Violation."""
        queue, times, pop = self._queue, self._times, heapq.heappop
        while queue and queue[0][0] <= end:
            self.now, _, action = pop(queue)
            times.append(self.now)
            action()
            if self.first_violation is not None:
                raise self.first_violation
            if is_over is not None and is_over():
                return
            if len(times) > EVENTS_MAX:
                raise self.violation(f"more than {EVENTS_MAX} events: the cluster is in a livelock")
        self.now = end

    def wait_until_resolved(self, problem: Callable[[], str], bound_s: float, poll_s: float) -> None:
        """Run until `problem` returns an empty string. Raises Violation if that takes longer than `bound_s`."""
        end_s = self.now + bound_s
        while reason := problem():
            if self.now > end_s:
                raise self.violation(f"after {bound_s:.0f} s: {reason}")
            self.run_until(self.now + poll_s)

    def trace_event(self, text: str, *arguments: object, group: int | None = None, key: str | None = None) -> None:
        """Add a line to the trace, tagged with the group or key that it concerns.

        Without `arguments`, `text` is also added to the digest. With `arguments`, it is a str.format template that is
        formatted only if there is a trace, and the caller must get the information into the digest some other way.
        """
        if not arguments:
            self._digest.update(text.encode())
        if self.trace is not None:
            self.trace.add(self.now, text.format(*arguments) if arguments else text, group=group, key=key)

    def violation(self, what: str) -> Violation:
        """Return a Violation for the caller to raise. It ends the run even if it is caught."""
        violation = Violation(f"at {self.now:.6f} s: {what}")
        self.first_violation = self.first_violation or violation
        return violation

    @property
    def digest(self) -> str:
        digest = self._digest.copy()
        digest.update(self._times.tobytes())
        return digest.hexdigest()
