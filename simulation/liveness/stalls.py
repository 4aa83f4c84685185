"""Decides from samples of one kind of background job whether it is stuck, or ignores a full disk. Pure.

Invariant: only an unbroken series of healthy samples counts against a job's time limit.
"""

from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

RESTARTS_MAX = 5
# One step is tolerated, because the first step of a rewrite is counted if it follows an earlier rewrite's cleanup.
STEPS_WITHOUT_SPACE_MAX = 1
# A slow part is healthy, but one step of a job, which may include an election, can wait for it this many times.
DELAYS_PER_STEP = 8


class Sample(NamedTuple):
    """The state of one pending job at one point in time."""

    subject: str
    # Only a value that is new for this job counts as progress, so cycling through old values does not.
    measure: Hashable
    # Whether everything that the job needs is available.
    is_healthy: bool
    # Changes whenever the job restarts. None between two attempts.
    attempt: Hashable = None
    # The job's step count, which must not grow. Set only if its disk has been low on space since the previous sample.
    frozen_steps: int | None = None
    # The nodes that the job needs besides the leaders and their fastest majorities.
    needs: Collection[str] = ()


@dataclass(slots=True)
class _Series:
    progressed_at: float
    measures: set[Hashable]
    # The longest delay of a part that the job needs, since the last progress.
    delay_s: float = 0.0
    attempts: set[Hashable] = field(default_factory=set)


class Stalls:
    def __init__(self, job: str, bound_s: float) -> None:
        self._job = job
        self._bound_s = bound_s
        self._healthy: dict[str, _Series] = {}
        self._without_space: dict[str, int] = {}

    def have_progressed(self, since_s: float) -> bool:
        """Whether every pending, healthy job has made progress after `since_s`."""
        return all(series.progressed_at > since_s for series in self._healthy.values())

    def check(
        self, samples: Iterable[Sample], now: float, delay_of: Callable[[Collection[str]], float] = lambda _: 0.0
    ) -> str:
        """Record the samples of all pending jobs. Return a description of the first problem, or an empty string.

        `delay_of` returns the delay of the slowest part that a job with the given `needs` has to wait for.
        """
        healthy, self._healthy = self._healthy, {}
        without_space, self._without_space = self._without_space, {}
        for sample in samples:
            subject, measure = sample.subject, sample.measure
            if (steps := sample.frozen_steps) is not None:
                first = self._without_space[subject] = without_space.get(subject, steps)
                if steps - first > STEPS_WITHOUT_SPACE_MAX:
                    return f"the {self._job} of {subject} continues although its disk is short of space"
            if sample.is_healthy:
                series = self._healthy[subject] = healthy.get(subject) or _Series(now, {measure})
                series.delay_s = max(series.delay_s, delay_of(sample.needs))
                if problem := self._extend(series, sample, now):
                    return f"the {self._job} of {subject} {problem}, although everything that it needs is healthy"
        return ""

    def _extend(self, series: _Series, sample: Sample, now: float) -> str:
        if sample.measure not in series.measures:
            series.measures.add(sample.measure)
            series.progressed_at, series.delay_s = now, 0.0
        if sample.attempt is not None:
            series.attempts.add(sample.attempt)
        if len(series.attempts) - 1 > RESTARTS_MAX:
            return f"has restarted {len(series.attempts) - 1} times"
        if now - series.progressed_at > self._bound_s + DELAYS_PER_STEP * series.delay_s:
            return f"has made no progress for {now - series.progressed_at:.0f} s (at {str(sample.measure)[:300]})"
        return ""
