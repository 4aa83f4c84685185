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
from .injections import AS_FAILED_CONDITION, EMPTY_PAGE, KINDS, LIMIT_BEFORE_FILTER, REPEAT, UNRELATED_ERROR, Injection
from .outside import SENDS_OUTSIDE
from .planning import Trial
from .report import OUT_OF_TIME, Coverage, Report
from .runs import CLUSTER_FAILED, DELIVERY, NOT_SET_UP, Run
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
    """Call `record` for each test that has run without faults, and then `explore`."""

    def __init__(self, report: Report, runner: Runner) -> None:
        self._report = report
        self._runner = runner
        self._application = Survey(includes_helpers=False)
        self._helpers = Survey(includes_helpers=True)
        self._order: dict[str, int] = {}
        self._flaky: set[str] = set()
        self._repeated: set[str] = set()
        self._evaluated = 0

    @property
    def _survey(self) -> Survey:
        """A suite whose requests all come from test files keeps its application in their helper functions."""
        return self._application if self._application.traced_requests else self._helpers

    def record(self, test: str, run: Run, duration_s: float) -> None:
        """A test that has failed or has an obstacle gets advice, but no reruns."""
        if run.failure or run.obstacle:
            self._application.add_advice(test, run)
            self._helpers.add_advice(test, run)
            return
        self._order[test] = self._report.tests = len(self._order) + 1
        self._report.requests += len(run.requests)
        self._application.add(test, run, duration_s)
        if not self._application.traced_requests:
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
        for result, token in survey.results():
            replay = self._runner.replay_command(result.test, token) if result.verdict is Verdict.FINDING else ""
            report.add(survey.marked_if_shared(replace(result, replay=replay)))
        # Within a round, the order of the suite saves setting up the fixtures of a module twice.
        rounds = [sorted(one, key=lambda trial: self._order[trial.test]) for one in survey.plan.rounds()]
        rounds = [[trial for trial in one if trial.injection.family in kinds] for one in rounds]
        left = {id(trial): trial for trial in chain.from_iterable(rounds)}
        total, trials = len(left), iter(arrange(rounds))
        try:
            while left and has_time() and (trial := next(trials, None)):
                show(report.progress(total - len(left), total))
                if self._is_worth_trying(trial):
                    self._try(trial)
                del left[id(trial)]
        finally:
            untried = Counter(trial.injection.family for trial in left.values() if self._is_worth_trying(trial))
            for kind, count in untried.items():
                report.leave_out(f"reruns for {kind}, {OUT_OF_TIME}", count)
            for obstacle, count in Counter(filter(None, survey.plan.writers.values())).items():
                report.leave_out(f"repeats of functions, because {obstacle}", count)
            report.coverage = Coverage(
                survey.requests, survey.traced_requests, len(survey.plan.writers), len(self._repeated)
            )
            report.blind = self._blindness(has_trials=total > 0, is_cut_short=bool(left))

    def _blindness(self, *, has_trials: bool, is_cut_short: bool) -> str | None:
        survey = self._survey
        refusal = next((reason for reason in self._report.left_out if SENDS_OUTSIDE in reason), None)
        if refusal and not (self._evaluated or is_cut_short):
            return f"no rerun could be evaluated, and it left out {refusal}"
        if not self._order:
            return (
                "no test both uses the cluster and passes without a fault. Make the tests pass without exploring first."
            )
        if not survey.requests:
            return (
                "the application sent no request in a test that passes. Select tests that reach DynamoDB through the "
                "application, without mocking its client."
            )
        if 2 * survey.traced_requests < survey.requests:
            return (
                "most requests have no known calling line. Send them from the test's own process, with boto3, "
                "aiobotocore, PynamoDB, or the AWS SDK v2 or v3 for JavaScript."
            )
        if has_trials and not self._evaluated and not self._report.of(Verdict.FINDING):
            if is_cut_short:
                return "it was stopped before the end of its first rerun. Give it more time."
            return "no rerun could be evaluated. See what was left out, and whether the tests can run twice."
        if sum(self._report.left_out.get(reason, 0) for reason in (CLUSTER_FAILED, NOT_SET_UP)) > self._evaluated:
            return (
                "the cluster or the tests' set-up failed in most reruns. Check that the machine has free disk space "
                "and memory, and that the tests can run twice."
            )
        return None

    def _is_worth_trying(self, trial: Trial) -> bool:
        return trial.test not in self._flaky and not self._report.covers(self._failure_of(trial))

    def _failure_of(self, trial: Trial) -> Finding:
        kind = trial.injection.kind if trial.injection.rival else trial.injection.family
        if trial.injection.kind == EMPTY_PAGE and trial.request.limit is not None:
            kind = LIMIT_BEFORE_FILTER
        failure = Finding(Problem.FAILED, kind, trial.request, test=trial.test, path=trial.path)
        return self._survey.marked_if_shared(failure)

    def _try(self, trial: Trial) -> None:
        try:
            results = self._results_of(trial)
            for result in results:
                if result.verdict is Verdict.FINDING and self._is_doubtful(trial, result):
                    self._confirm(trial, result)
        except _LeftOut as reason:
            self._report.leave_out(str(reason))
        except _Flaky as symptom:
            self._flaky.add(trial.test)
            self._report.add(replace(self._failure_of(trial), verdict=Verdict.FLAKY, symptom=str(symptom)))
        else:
            self._evaluated += 1
            if trial.repeated_function:
                self._repeated.add(trial.repeated_function)
            for result in results:
                replay = self._runner.replay_command(trial.test, trial.injection.for_result(result.kind))
                self._report.add(replace(result, test=trial.test, replay=replay))

    def _is_doubtful(self, trial: Trial, result: Finding) -> bool:
        if trial.injection.ignores_assertions or self._report.covers(replace(result, is_shared=False)):
            return False
        # Sometimes only the test's failure shows that the code needed the next page.
        return not is_proven(result) or (result.problem is Problem.NOT_CONTINUED and bool(result.symptom))

    def _confirm(self, trial: Trial, result: Finding) -> None:
        """Raise _Flaky unless the test passes without the fault, and has the same result with it."""
        if failure := self._rerun(trial.test, None).failure:
            raise _Flaky(f"failed when it was run again without a fault: {failure.summary}")
        again = [(other.verdict, other.identity) for other in self._results_of(trial)]
        if (result.verdict, result.identity) not in again:
            raise _Flaky(f"had two different results with the fault {trial.injection}")

    def _results_of(self, trial: Trial) -> list[Finding]:
        trial = replace(trial, injection=replace(trial.injection, consulted=frozenset(self._survey.consulted)))
        run = self._rerun(trial.test, trial.injection)
        if trial.injection.repeats_call:
            results = list(run.repeated)
        else:
            if run.failure is not None and run.hit is None:
                raise _Flaky(f"failed before the fault was injected: {run.failure.summary}")
            if run.hit is None or not _is_same_line(run.hit, trial.request):
                raise _LeftOut("faults whose request came at another position in the rerun")
            result = judge(run, trial)
            if result and (result.kind, result.verdict) == ("conflict", Verdict.FINDING):
                result = result if self._is_mistaken(trial, run) else replace(result, verdict=Verdict.NOT_HANDLED)
            if result and result.problem is Problem.NOT_CONTINUED and self._survey.growth.stays_small(run, run.hit):
                result = replace(result, verdict=Verdict.ADVICE)
            results = [result] if result else []
        run = replace(run, origins={**trial.origins, **run.origins})
        return [self._survey.marked_if_shared(run.located(result)) for result in results]

    def _is_mistaken(self, trial: Trial, run: Run) -> bool:
        """Whether the conflict in `run` ends as a failed condition does, and not as any other error does."""

        def ends_alike(kind: str) -> bool:
            other = self._rerun(trial.test, replace(trial.injection, kind=kind))
            return run.failure is not None and run.failure.resembles(other.failure)

        return not ends_alike(UNRELATED_ERROR) and ends_alike(AS_FAILED_CONDITION)

    def _rerun(self, test: str, injection: Injection | None) -> Run:
        self._report.reruns += 1
        run = self._runner.rerun(test, injection)
        if run.obstacle:
            raise _LeftOut(run.obstacle)
        return replace(run, includes_helpers=self._survey.includes_helpers)
