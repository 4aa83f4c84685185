"""Runs the trials of a suite within the time budget, and confirms each finding. It knows nothing about pytest.

Invariant: a finding that the request log does not prove has occurred twice, though perhaps for different callers of
its line. If it shows as a failure of the test, the test has also passed without the fault between those two runs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable
from dataclasses import replace
from itertools import chain
from typing import Protocol

from ..request_log import Request
from .findings import Finding, Problem, Verdict
from .planning import KINDS, REPEAT, Injection, Trial
from .report import OUT_OF_TIME, Report
from .runs import DELIVERY, Run
from .survey import Survey
from .verdicts import is_proven, judge


class Runner(Protocol):
    def rerun(self, test: str, injection: Injection | None) -> Run: ...

    def replay_command(self, test: str, injection: Injection) -> str: ...


class _LeftOut(Exception):
    """A rerun cannot be evaluated. The argument says why."""


class _Flaky(Exception):
    """A test's results vary between runs. The argument says how."""


def _is_same_line(one: Request, other: Request) -> bool:
    # A delivery has its function's name in place of a line, and that of a URL may contain a random port.
    return one.caller == other.caller or one.operation == DELIVERY


class Suite:
    """Call `record` for each test that has passed without faults, and then `explore`."""

    def __init__(self, report: Report, runner: Runner) -> None:
        self._report = report
        self._runner = runner
        self._application = Survey(includes_helpers=False)
        self._helpers = Survey(includes_helpers=True)
        self._order: dict[str, int] = {}
        self._flaky: set[str] = set()

    @property
    def _survey(self) -> Survey:
        """A suite whose requests all come from test files keeps its application in their helper functions."""
        return self._application if self._application.has_application else self._helpers

    def record(self, test: str, run: Run, duration_s: float) -> None:
        self._order[test] = self._report.tests = len(self._order) + 1
        self._report.requests += len(run.requests)
        self._application.add(test, run, duration_s)
        if not self._application.has_application:
            self._helpers.add(test, run, duration_s)

    def explore(
        self,
        has_time: Callable[[], bool],
        show: Callable[[str], None],
        kinds: Collection[str] = (*KINDS, REPEAT),
        arrange: Callable[[list[list[Trial]]], Iterable[Trial]] = chain.from_iterable,
    ) -> None:
        """`arrange` gets the rounds of the plan, and yields all their trials in the order in which to run them."""
        survey, report = self._survey, self._report
        report.leave_out("requests that the tests send by themselves", survey.requests_of_tests)
        for result, token in survey.results.values():
            replay = self._runner.replay_command(result.test, token) if result.verdict is Verdict.FINDING else ""
            report.add(survey.marked_if_shared(replace(result, replay=replay)))
        # Within a round, the order of the suite saves setting up the fixtures of a module twice.
        rounds = [sorted(one, key=lambda trial: self._order[trial.test]) for one in survey.plan.rounds()]
        rounds = [[trial for trial in one if trial.injection.kind in kinds] for one in rounds]
        left = {id(trial): trial for trial in chain.from_iterable(rounds)}
        total, trials = len(left), iter(arrange(rounds))
        try:
            while left and has_time() and (trial := next(trials, None)):
                show(report.progress(total - len(left), total))
                if self._is_worth_trying(trial):
                    self._try(trial)
                del left[id(trial)]
        finally:
            untried = Counter(trial.injection.kind for trial in left.values() if self._is_worth_trying(trial))
            for kind, count in untried.items():
                report.leave_out(f"reruns for {kind}, {OUT_OF_TIME}", count)

    def _is_worth_trying(self, trial: Trial) -> bool:
        return trial.test not in self._flaky and not self._report.covers(self._failure_of(trial))

    def _failure_of(self, trial: Trial) -> Finding:
        failure = Finding(Problem.FAILED, trial.injection.kind, trial.request, test=trial.test, path=trial.path)
        return self._survey.marked_if_shared(failure)

    def _try(self, trial: Trial) -> None:
        try:
            results = self._results_of(trial)
            findings = [replace(one, is_shared=False) for one in results if one.verdict is Verdict.FINDING]
            if not all(is_proven(one) or self._report.covers(one) for one in findings):
                results = self._confirmed(trial, results)
        except _LeftOut as reason:
            self._report.leave_out(str(reason))
        except _Flaky as symptom:
            self._flaky.add(trial.test)
            self._report.add(replace(self._failure_of(trial), verdict=Verdict.FLAKY, symptom=str(symptom)))
        else:
            for result in results:
                replay = self._runner.replay_command(trial.test, trial.injection.for_result(result.kind))
                self._report.add(replace(result, test=trial.test, replay=replay))

    def _confirmed(self, trial: Trial, results: list[Finding]) -> list[Finding]:
        """Return the results that occur again."""
        is_repeat = trial.injection.kind == REPEAT
        if not is_repeat and (failure := self._rerun(trial.test, None).failure):
            raise _Flaky(f"failed when it was run again without a fault: {failure.summary}")
        again = {(result.verdict, result.identity) for result in self._results_of(trial)}
        confirmed = [result for result in results if (result.verdict, result.identity) in again]
        if not confirmed and not is_repeat:
            raise _Flaky(f"had two different results with the fault {trial.injection}")
        return confirmed

    def _results_of(self, trial: Trial) -> list[Finding]:
        run = self._rerun(trial.test, trial.injection)
        if trial.injection.kind == REPEAT:
            results = list(run.repeated)
        elif run.failure is not None and not run.injections:
            raise _Flaky(f"failed before the fault was injected: {run.failure.summary}")
        elif not run.injections or not _is_same_line(run.requests[run.injections[0]], trial.request):
            raise _LeftOut("faults whose request came at another position in the rerun")
        else:
            results = list(filter(None, [judge(run, call_wrote=trial.call_writes)]))
        return [self._survey.marked_if_shared(replace(one, path=run.origin(one.request).path)) for one in results]

    def _rerun(self, test: str, injection: Injection | None) -> Run:
        self._report.reruns += 1
        run = self._runner.rerun(test, injection)
        if run.obstacle:
            raise _LeftOut(run.obstacle)
        return replace(run, includes_helpers=self._survey.includes_helpers)
