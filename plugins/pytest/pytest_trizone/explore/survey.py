"""Collects what a suite's tests show when they run without faults. Pure."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace

from .advice import results_without_faults
from .dataflow import consulted_kinds
from .findings import Finding, Problem, Verdict
from .growth import Growth
from .injections import Injection
from .planning import Plan
from .runs import Run


class Survey:
    """The plan for a suite, and the results that need no rerun."""

    def __init__(self, *, includes_helpers: bool) -> None:
        """With `includes_helpers`, the helper functions in test files count as the application."""
        self.includes_helpers = includes_helpers
        self.plan = Plan()
        self.growth = Growth()
        self.requests_of_tests = self.requests = self.traced_requests = 0
        # As in Injection
        self.consulted: set[str] = set()
        # Each has the token that replays it.
        self._results: dict[tuple[str, ...], tuple[Finding, Injection]] = {}
        # The functions through which the tests have reached each line that sends requests
        self._callers: dict[str, set[str]] = defaultdict(set)
        # The lines at which a Scan with a filter has found several items
        self._listing: set[str] = set()

    def add(self, test: str, run: Run, duration_s: float) -> None:
        """Add a test that has passed."""
        run = replace(run, includes_helpers=self.includes_helpers)
        self.plan.add(run, test, duration_s)
        self.growth.add(run)
        self.consulted |= consulted_kinds(run)
        for request in run.requests:
            if not run.is_application(request):
                self.requests_of_tests += 1
                continue
            self.requests += 1
            if request.caller:
                self.traced_requests += 1
                self._callers[request.caller].update(filter(None, [run.origin(request).caller]))
        self.add_advice(test, run)

    def add_advice(self, test: str, run: Run) -> None:
        """Add the results of any test. Those of a test that cannot be rerun are only advice."""
        run = replace(run, includes_helpers=self.includes_helpers)
        self._listing.update(
            one.caller for one in run.requests if one.items_returned > 1 and "filter" in one.expressions
        )
        for result in results_without_faults(run):
            result = run.located(replace(result, test=test))
            if run.failure or run.obstacle:
                result = replace(result, verdict=Verdict.ADVICE)
            token = Injection(result.kind, result.request.operation, 1)
            self._results.setdefault((result.verdict.value, *result.identity, *result.path[:2]), (result, token))

    def results(self) -> list[tuple[Finding, Injection]]:
        return [
            (result, token)
            for result, token in self._results.values()
            if result.problem is not Problem.SCAN_FOR_ONE_ITEM or result.request.caller not in self._listing
        ]

    def marked_if_shared(self, result: Finding) -> Finding:
        """Mark a result whose line serves several callers, so that it is reported and accepted for each of them."""
        return replace(result, is_shared=len(self._callers[result.request.caller]) > 1)
