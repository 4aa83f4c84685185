"""Reruns a command once for each kind of fault. Afterwards, bisection finds the request shapes that made runs fail.

Invariant: a finding that the request log does not prove has occurred in two runs with its replay token. If the only
evidence is that the command failed, the command has also passed another run without faults.
"""

import re
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from pytest_trizone.explore.advice import results_without_faults
from pytest_trizone.explore.findings import Finding, Problem, Verdict
from pytest_trizone.explore.injections import KINDS, STALE
from pytest_trizone.explore.planning import Plan
from pytest_trizone.explore.report import OUT_OF_TIME, Coverage, Report
from pytest_trizone.explore.runs import Run
from pytest_trizone.explore.verdicts import is_proven, judge, logged_findings

# Stale reads are left out, because they would also hit the test's own reads and make its assertions fail.
DEFAULT_KINDS: Final = tuple(kind for kind in KINDS if kind not in STALE)
RULE_S: Final = 86_400
_TIMEOUT: Final = re.compile(r"timed out|time-?out (of|exceeded)|deadline exceeded", re.IGNORECASE)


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


class _Step(NamedTuple):
    """A run that is waiting."""

    sweep: Sweep
    # What the summary says if the run never happens
    purpose: str
    # What the previous run with this sweep has shown, if this run is to confirm it
    doubtful: Finding | None = None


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
        lines = [request.caller for request in first.requests if first.is_application(request)]
        report.coverage = Coverage(len(lines), sum(map(bool, lines)))
        for result in results_without_faults(first):
            # A command has no token that replays a finding without a fault.
            report.add(replace(result, verdict=Verdict.ADVICE))
        planned = [(trial.injection.kind, trial.request.shape) for trials in plan.rounds() for trial in trials]
        if not lines:
            report.blind = "all requests came from test code. Run tests that reach DynamoDB through the application."
        sweeps = [Sweep(kind, tuple(dict.fromkeys(shape for one, shape in planned if one == kind))) for kind in kinds]
        # A run's follow-ups join the end of the queue, so every kind is tried before any is bisected.
        queue = deque(_Step(one, f"kinds of request on which to try {one.kind}") for one in sweeps if one.shapes)
        try:
            while queue:
                kind, waiting = queue[0].sweep.kind, len(queue) - 1
                show(f"run {report.reruns + 1}: {kind}, with {waiting} more waiting; {report.count()}")
                queue.extend(self._try(queue[0]))
                queue.popleft()
        except OutOfTime:
            pass
        finally:
            for step in queue:
                report.leave_out(f"{step.purpose}, {OUT_OF_TIME}", len(step.sweep.shapes))

    def _try(self, step: _Step) -> list[_Step]:
        """Inject the step's fault, report what the run proves, and return the steps that must follow."""
        sweep, run = step.sweep, self._rerun(step.sweep)
        if (result := judge(run)) is None:
            if step.doubtful:
                self._add_flaky(step.doubtful, "had two different results with this fault")
            return []
        logged = list(logged_findings(run))
        # An application that raises an error for unprocessed entries has not lost them, but which request was it?
        proven = [one for one in logged if _is_certain(one) and result.verdict is Verdict.FINDING]
        for finding in proven:
            symptom = result.symptom if len({one.request.shape for one in logged}) == 1 else ""
            replay = self._replay(Sweep(sweep.kind, (finding.request.shape,)))
            self._report.add(replace(finding, symptom=symptom, replay=replay))
        if run.failure is None and logged == proven:
            return []
        if len(sweep.shapes) == 1:
            return [] if proven else self._conclude(step, run, replace(result, replay=self._replay(sweep)))
        purpose = f"kinds of request to bisect for {sweep.kind} ({result.symptom or result.description})"
        return [_Step(Sweep(sweep.kind, part), purpose) for part in _parts(sweep.shapes, logged, proven) if part]

    def _conclude(self, step: _Step, run: Run, result: Finding) -> list[_Step]:
        """Report what a fault on a single shape has shown, or return the step that must confirm it."""
        if result.verdict is not Verdict.FINDING:
            self._report.add(result)
        elif result.problem is Problem.FAILED and len(run.injections) > 1 and _TIMEOUT.search(result.symptom):
            self._report.leave_out(f"kinds of request on which {result.kind} was so frequent that a test timed out")
        elif step.doubtful is None:
            return [_Step(step.sweep, f"runs to confirm a finding ({result.headline})", result)]
        elif result.problem is Problem.FAILED and (failure := self._rerun(None).failure):
            self._add_flaky(result, f"also failed without the fault: {failure.summary}")
        else:
            # Several source lines may send requests of the same shape, so report each of them.
            for finding in (result, *logged_findings(run)):
                self._report.add(replace(finding, symptom=result.symptom, replay=result.replay))
        return []

    def _add_flaky(self, result: Finding, symptom: str) -> None:
        self._report.add(replace(result, verdict=Verdict.FLAKY, symptom=symptom))

    def _rerun(self, sweep: Sweep | None) -> Run:
        run = self._run(sweep)
        self._report.reruns += 1
        return run


def _is_certain(finding: Finding) -> bool:
    """A test that has timed out continues during the next reset, after which any retry changes its item again."""
    is_overwrite = finding.kind == "lost-response" and not finding.request.increments
    return is_proven(finding) and not is_overwrite


def _parts(shapes: tuple[str, ...], logged: list[Finding], proven: list[Finding]) -> list[tuple[str, ...]]:
    """Split the shapes of a run that went wrong. Those that the log suspects get a run each, and proven ones none."""
    suspects = {finding.request.shape for finding in logged}.intersection(shapes)
    if not suspects:
        return [shapes[: len(shapes) // 2], shapes[len(shapes) // 2 :]]
    doubtful = suspects - {finding.request.shape for finding in proven}
    return [*((shape,) for shape in shapes if shape in doubtful), tuple(one for one in shapes if one not in suspects)]
