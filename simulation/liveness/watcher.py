"""Samples the background jobs of one cluster, and fails the run if one is stuck (simulation.liveness.rows).

Invariant: it changes nothing in the cluster, and draws no random numbers.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from simulation.base.situations import JOB_WAITS_FOR_SPACE
from simulation.liveness.rows import rows
from simulation.liveness.stalls import Stalls
from simulation.liveness.view import ClusterSnapshot

if TYPE_CHECKING:
    from simulation.cluster.assembly import Cluster
    from simulation.cluster.jobs import Workers

# Scaled by `Knobs.pace`.
_SAMPLE_S = 0.5
# With a low rate limit for copies, a move may pause for minutes. Waiting that long would make runs too slow.
_AWAITED_BOUND_S_MAX = 75.0


class ProgressWatcher:
    def __init__(self, cluster: Cluster) -> None:
        self.workers: Workers | None = None
        self.are_regions_healthy: Callable[[], bool] = lambda: False
        # Other regions read this value from the latest sample, because a ClusterSnapshot goes stale immediately.
        self.can_run_workers = False
        self._view: ClusterSnapshot | None = None
        self._cluster = cluster
        self._interval_s = _SAMPLE_S * cluster.knobs.pace
        self._rows = [(row, Stalls(row.job, row.bound_s)) for row in rows(cluster.knobs, cluster.settings)]
        self._is_disturbed = False

    def begin(self) -> None:
        self._cluster.world.at(self._interval_s, self._sample)

    def note_fault(self) -> None:
        """Excuse every job from making progress in the next sample, which could miss a brief fault."""
        self._is_disturbed = True

    def wait_for_progress(self) -> None:
        """Run until every pending, healthy job has made progress, so that a later restart cannot hide a stall."""
        world = self._cluster.world
        awaited = [stalls for row, stalls in self._rows if row.is_awaited and row.bound_s <= _AWAITED_BOUND_S_MAX]
        world.run_until(world.now + (2 if self._is_disturbed else 1) * self._interval_s)
        since_s = world.now
        while not all(stalls.have_progressed(since_s) for stalls in awaited):
            world.run_until(world.now + self._interval_s)

    def _sample(self) -> None:
        cluster = self._cluster
        view = self._view = ClusterSnapshot(cluster, self._view)
        self.can_run_workers = view.can_run_workers
        for row, stalls in self._rows:
            samples = (one._replace(is_healthy=False) if self._is_disturbed else one for one in row.due(view))
            if problem := stalls.check(samples, view.now, view.delay_s):
                raise cluster.world.violation(problem)
        self._is_disturbed = False
        if any(process.host.space.waiting_jobs() for process in view.running.values()):
            cluster.checks.situations.add(JOB_WAITS_FOR_SPACE)
        self.begin()
