"""Explores a suite of tests: plans the trials, runs them within the time budget, and confirms each finding.

It knows nothing about pytest. Invariant: a finding has occurred twice with its fault, and between those two runs its
test has passed without the fault.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Protocol

from .advice import advice_for
from .findings import Finding, Problem, Verdict
from .planning import Injection, Plan, Trial
from .report import Report
from .runs import Run
from .verdicts import judge


class Runner(Protocol):
    def rerun(self, test: str, injection: Injection | None) -> Run: ...

    def replay_command(self, test: str, injection: Injection) -> str: ...


class Suite:
    def __init__(self, report: Report, runner: Runner) -> None:
        self._report = report
        self._runner = runner
        self._order: dict[str, int] = {}
        # A plan and its advice for each value of `includes_helpers`. True is used if all requests come from test files.
        self._plans = {includes_helpers: (Plan(), list[Finding]()) for includes_helpers in (False, True)}
        self._includes_helpers = True
        self._requests_of_tests = {False: 0, True: 0}
        self._flaky: set[str] = set()

    def record(self, test: str, run: Run, duration_s: float) -> None:
        """Add a test that has passed without faults."""
        self._order[test] = self._report.tests = len(self._order) + 1
        self._report.requests += len(run.requests)
        if any(request.caller and run.is_application(request) for request in run.requests):
            self._includes_helpers = False
        for includes_helpers in {False, self._includes_helpers}:
            (plan, advice), seen = self._plans[includes_helpers], replace(run, includes_helpers=includes_helpers)
            plan.add(seen, test, duration_s)
            advice[:] = {one.identity: one for one in (*advice_for(seen), *advice)}.values()
            self._requests_of_tests[includes_helpers] += sum(not seen.is_application(one) for one in run.requests)

    def explore(self, has_time: Callable[[], bool], show: Callable[[str], None]) -> None:
        plan, advice = self._plans[self._includes_helpers]
        report, rounds = self._report, plan.rounds()
        for one in advice:
            report.add(one)
        report.leave_out("requests that the tests send by themselves", self._requests_of_tests[self._includes_helpers])
        # Within a round, the order of the suite saves setting up the fixtures of a module twice.
        trials = [trial for one in rounds for trial in sorted(one, key=lambda trial: self._order[trial.test])]
        done = 0
        try:
            while done < len(trials) and has_time():
                show(report.progress(done, len(trials)))
                if self._is_open(trials[done]):
                    self._try(trials[done])
                done += 1
        finally:
            report.leave_out(
                "reruns after the end of the budget or an interruption", sum(map(self._is_open, trials[done:]))
            )

    def _is_open(self, trial: Trial) -> bool:
        identity = Finding(Problem.FAILED, trial.injection.kind, trial.request).identity
        return trial.test not in self._flaky and not self._report.has(identity, Verdict.FINDING, Verdict.ACCEPTED)

    def _try(self, trial: Trial) -> None:
        run = self._rerun(trial, trial.injection)
        if run.obstacle or (run.failure is not None and not run.injections):
            self._report_flaky(trial, run, "failed before the fault was injected")
            return
        if not run.injections or run.requests[run.injections[0]].caller != trial.request.caller:
            self._report.leave_out("faults whose request came at another position in the rerun")
            return
        if (result := judge(run, call_wrote=trial.call_writes)) is None:
            return
        if result.verdict is Verdict.FINDING and not self._report.has(result.identity, Verdict.FINDING):
            if (run := self._rerun(trial, None)).failure or run.obstacle:
                self._report_flaky(trial, run, "failed when it was run again without a fault")
                return
            again = judge(run := self._rerun(trial, trial.injection), call_wrote=trial.call_writes)
            if again is None or (again.verdict, again.identity) != (result.verdict, result.identity):
                self._report_flaky(trial, run, f"had two different results with the fault {trial.injection}")
                return
        replay = self._runner.replay_command(trial.test, trial.injection)
        self._report.add(replace(result, test=trial.test, replay=replay))

    def _rerun(self, trial: Trial, injection: Injection | None) -> Run:
        self._report.reruns += 1
        return replace(self._runner.rerun(trial.test, injection), includes_helpers=self._includes_helpers)

    def _report_flaky(self, trial: Trial, run: Run, why: str) -> None:
        """Report the trial's test as flaky. If `run` cannot be evaluated, report the trial as left out instead."""
        if run.obstacle:
            self._report.leave_out(run.obstacle)
            return
        why += f": {run.failure.summary}" if run.failure else ""
        self._flaky.add(trial.test)
        self._report.add(Finding(Problem.FAILED, trial.injection.kind, trial.request, Verdict.FLAKY, why, trial.test))
