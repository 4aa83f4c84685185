"""Finds the tests that behave differently when they are watched, as with code that needs `type(items) is list`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from .report import Report
from .runs import Run


class Unwatched:
    def __init__(self, report: Report, rerun: Callable[[str], Run]) -> None:
        """`rerun` runs a test without a fault. It must watch the test unless that is in `tests`."""
        self.tests: set[str] = set()
        self._report = report
        self._rerun = rerun
        # The ways to a request on which watching has made no difference
        self._harmless: set[tuple[str, ...]] = set()

    def faithful_run(self, test: str, run: Run) -> Run:
        """Return the first run of a test that has passed, or an unwatched run if that sends other requests."""
        ways = {origin.lines for origin in run.origins.values() if origin.uses and origin.source != "test"}
        if not ways <= self._harmless:
            self.tests.add(test)
            plain = self._run_again(test)
            self.tests.remove(test)
            # A test can also differ from its first run because that has filled a cache.
            if not _differs(plain, run) or not _differs(plain, self._run_again(test)):
                self._harmless |= ways
            else:
                self.tests.add(test)
                run = replace(plain, allows_repeats=run.allows_repeats)
        if test in self.tests:
            self._report.leave_out(f"the watching of {test}, which failed or sent other requests when it was watched")
        return run

    def _run_again(self, test: str) -> Run:
        self._report.reruns += 1
        return self._rerun(test)


def _differs(plain: Run, watched: Run) -> bool:
    # The number of requests from one line may vary anyway, as when the code polls.
    sent = [{(request.caller, request.shape) for request in run.requests} for run in (plain, watched)]
    return not (plain.failure or plain.obstacle) and sent[0] != sent[1]
