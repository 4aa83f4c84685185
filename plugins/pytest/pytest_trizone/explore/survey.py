"""Collects what a suite's tests show when they run without faults. Pure."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace

from .advice import results_without_faults
from .findings import Finding
from .planning import Injection, Plan
from .runs import Run


class Survey:
    """The plan for a suite, and the results that need no rerun."""

    def __init__(self, *, includes_helpers: bool) -> None:
        """With `includes_helpers`, the helper functions in test files count as the application."""
        self.includes_helpers = includes_helpers
        self.plan = Plan()
        # Each has the token that replays it.
        self.results: dict[tuple[str, ...], tuple[Finding, Injection]] = {}
        self.has_application = False
        self.requests_of_tests = 0
        # The functions through which the tests have reached each line that sends requests
        self._callers: dict[str, set[str]] = defaultdict(set)

    def add(self, test: str, run: Run, duration_s: float) -> None:
        run = replace(run, includes_helpers=self.includes_helpers)
        self.plan.add(run, test, duration_s)
        for request in run.requests:
            if not run.is_application(request):
                self.requests_of_tests += 1
            elif request.caller:
                self.has_application = True
                self._callers[request.caller].update(filter(None, [run.origin(request).caller]))
        for result in results_without_faults(run):
            result = replace(result, test=test, path=run.origin(result.request).path)
            token = Injection(result.kind, result.request.operation, 1)
            self.results.setdefault((result.verdict.value, *result.identity, *result.path[:2]), (result, token))

    def marked_if_shared(self, result: Finding) -> Finding:
        """Mark a result whose line serves several callers, so that it is reported and accepted for each of them."""
        return replace(result, is_shared=len(self._callers[result.request.caller]) > 1)
