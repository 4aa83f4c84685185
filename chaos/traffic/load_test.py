"""Runs a workload of `trizone load` for the duration of a scenario, and saves its usual report."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from chaos.result import Sample, Total, Verdict
from chaos.targets.base import TargetError
from chaos.targets.local import LocalTarget
from chaos.traffic.base import POLL_INTERVAL_S, Traffic
from load import saved
from load.planning import access_of, endpoints_of
from load.result import ALL, LoadResult
from load.runner import LoadPlan, Run, RunFailed, now
from local.data_dir.folder import ClusterFolder
from router.http.authorization import DEFAULT_REGION

# A light closed loop, which leaves processor time for the probes. The target deletes the table after healing.
light_plan = partial(
    LoadPlan, via="http", sign=False, workers=1, clients=8, rate=None, warmup_s=1.0, verify=False, keep_table=True
)


class LoadTest(Traffic):
    kind = "load"
    file = f"load/{saved.REPORT}"

    def __init__(self, target: LocalTarget, folder: Path, plan: Callable[..., LoadPlan]) -> None:
        """`plan` takes the fields that depend on the cluster."""
        super().__init__(target, folder)
        self._plan = plan
        self._warnings: list[str] = []
        self._result: LoadResult | None = None
        self._measured_from_s = 0.0

    async def _run(self, prefix: str) -> None:
        data = self._target.data
        plan = self._plan(
            table=f"{prefix}-load",
            region=self._target.roster.settings.regions.own or DEFAULT_REGION,
            endpoints=endpoints_of(None, data, "http"),
            access=access_of(None, data, sign=False),
            cluster=ClusterFolder(data),
        )
        run = Run(plan, self._warnings.append)
        task = asyncio.create_task(run.run())
        while not task.done() and not self._stopping.is_set():
            self.has_begun = run.began_s > 0
            await asyncio.sleep(POLL_INTERVAL_S)
        self._measured_from_s = run.began_s + plan.warmup_s
        if self.has_begun:
            # Let the current second end, because only complete seconds become samples.
            await asyncio.wait((task,), timeout=(self._measured_from_s - now()) % 1 + POLL_INTERVAL_S)
        if not run.interrupt() and not self.has_begun:
            task.cancel()
        try:
            self._result = replace(await task, interrupted=False)
        except RunFailed as error:
            raise TargetError(f"the load failed: {error}") from error
        saved.save(self._path.parent, self._result)

    def verdict(self) -> Verdict:
        assert self._result is not None, "the load has ended"
        total = self._result.all
        counts = f"{self._result.workload}: {total.done} operations succeeded, {total.failed} failed"
        return Verdict(name=self.kind, held=total.done > 0, detail="; ".join((counts, *self._warnings)))

    def measurements(self, zero_s: float) -> tuple[list[Sample], list[Total]]:
        return (samples_of(self._result, self._measured_from_s - zero_s) if self._result else []), []


def samples_of(result: LoadResult, from_s: float) -> list[Sample]:
    """Return a sample for each complete second of a load test whose warm-up ended at `from_s`."""
    return [
        Sample(
            at_s=round(from_s + row.second, 3),
            width_s=1.0,
            kind=LoadTest.kind,
            ok=row.done,
            failed=row.failed - row.unknown - row.not_sent,
            throttled=row.throttled,
            unknown=row.unknown,
            not_sent=row.not_sent,
            p50_ms=row.p50_ms,
            p99_ms=row.p99_ms,
            max_ms=row.max_ms,
        )
        for row in result.seconds_of(ALL, -int(result.warmup_s))
    ]
