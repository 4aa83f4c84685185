"""Reruns a command once for each kind of fault. If a run goes wrong, bisection finds the request shape that caused it.

Invariant: a finding is reported only if it occurred in two runs, one of which used the finding's replay token. If the
only evidence is that the command failed, the command must also pass another run without faults.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from pytest_trizone.explore.advice import results_without_faults
from pytest_trizone.explore.findings import Finding, Verdict
from pytest_trizone.explore.planning import KINDS, STALE, Plan
from pytest_trizone.explore.report import Report
from pytest_trizone.explore.runs import Run
from pytest_trizone.explore.verdicts import judge, logged_findings

# Stale reads are left out, because they would also hit the test's own reads and make its assertions fail.
DEFAULT_KINDS: Final = tuple(kind for kind in KINDS if kind not in STALE)
RULE_S: Final = 86_400


class OutOfTime(Exception):
    """The time budget does not allow another run."""


@dataclass(frozen=True, slots=True)
class Sweep:
    """One kind of fault, injected into every request that has one of `shapes`.

    `str(sweep)` is the token that `trizone run --replay` takes.
    """

    kind: str
    shapes: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.kind}:{','.join(self.shapes)}"

    @classmethod
    def parse(cls, text: str) -> Sweep:
        """Parse a replay token. Raises ValueError if it is malformed."""
        kind, _, shapes = text.partition(":")
        if kind not in KINDS or not re.fullmatch(r"[0-9a-f]{8}(,[0-9a-f]{8})*", shapes):
            raise ValueError(f"expected a token that `trizone explore` has printed, not {text!r}")
        return cls(kind, tuple(shapes.split(",")))

    @property
    def rule(self) -> dict[str, Any]:
        """The request fault rule. It is `lasting`, so that it survives resets by the command's test plugin."""
        selection = {"kind": self.kind, "shapes": list(self.shapes), "count": 0, "spare_retries": True}
        return selection | {"lasting": True, "seconds": RULE_S}


class Search:
    def __init__(self, report: Report, rerun: Callable[[Sweep | None], Run], replay: Callable[[Sweep], str]) -> None:
        """`rerun` may raise OutOfTime. `replay` returns the command that repeats a run."""
        self._report = report
        self._run = rerun
        self._replay = replay

    def explore(self, first: Run, kinds: Sequence[str], show: Callable[[str], None]) -> None:
        """Run the command with each kind of fault. `first` is a run that passed without faults."""
        report, plan = self._report, Plan()
        plan.add(first)
        report.requests = len(first.requests)
        for result in results_without_faults(first):
            # A command has no token that replays a finding without a fault.
            report.add(replace(result, verdict=Verdict.ADVICE))
        planned = [(trial.injection.kind, trial.request.shape) for trials in plan.rounds() for trial in trials]
        sweeps = [Sweep(kind, tuple(dict.fromkeys(shape for one, shape in planned if one == kind))) for kind in kinds]
        sweeps, done = [sweep for sweep in sweeps if sweep.shapes], 0
        try:
            for sweep in sweeps:
                show(report.progress(done, len(sweeps)))
                self._search(sweep, is_repeat=False)
                done += 1
        except OutOfTime:
            pass
        finally:
            report.leave_out("kinds of fault after the end of the budget or an interruption", len(sweeps) - done)

    def _search(self, sweep: Sweep, *, is_repeat: bool) -> None:
        """Inject the sweep's fault, and bisect its request shapes to find those on which the fault exposes a bug.

        `is_repeat` means that the sweep has a single shape, for which an earlier run already logged a bug.
        """
        run = self._rerun(sweep)
        if len(sweep.shapes) == 1:
            self._conclude(sweep, run, is_repeat=is_repeat)
            return
        suspects = {finding.request.shape for finding in logged_findings(run)}.intersection(sweep.shapes)
        others = tuple(shape for shape in sweep.shapes if shape not in suspects)
        parts: list[tuple[str, ...]] = [(shape,) for shape in sweep.shapes if shape in suspects]
        if run.failure is not None or (not suspects and next(logged_findings(run), None)):
            parts += [others] if suspects else [others[: len(others) // 2], others[len(others) // 2 :]]
        for part in filter(None, parts):
            self._search(Sweep(sweep.kind, part), is_repeat=part[0] in suspects)

    def _conclude(self, sweep: Sweep, run: Run, *, is_repeat: bool) -> None:
        if (result := judge(run)) is None:
            return
        result, doubt = replace(result, replay=self._replay(sweep)), ""
        if result.verdict is Verdict.FINDING:
            is_logged = any(logged_findings(run))
            if not (is_repeat and is_logged) and judge(self._rerun(sweep)) is None:
                doubt = "had two different results with this fault"
            elif not is_logged and (failure := self._rerun(None).failure):
                doubt = f"also failed without the fault: {failure.summary}"
        if doubt:
            self._report.add(replace(result, verdict=Verdict.FLAKY, symptom=doubt))
            return
        # Several source lines may send requests of the same shape, so report each of them.
        others: list[Finding] = list(logged_findings(run)) if result.verdict is Verdict.FINDING else []
        for finding in (result, *others):
            self._report.add(replace(finding, symptom=result.symptom, replay=result.replay))

    def _rerun(self, sweep: Sweep | None) -> Run:
        run = self._run(sweep)
        self._report.reruns += 1
        return run
