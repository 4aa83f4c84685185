"""Runs around each pytest test: installs the fault rule, and collects the test's requests and its failure."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from linecache import getline
from traceback import format_exception_only, walk_tb
from typing import Any, Final

import pytest

from ..errors import TrizoneError
from ..lifecycle import Lifecycle
from ..races.race import CALL_S_MAX
from ..request_log import Request, requests_in
from .planning import EXPERIMENTS, KINDS, REPEAT, Injection
from .repeating import Repeater
from .runs import DELIVERY, Failure, Run

# A test can end while a stream function is still running.
DELIVERY_WAIT_S_MAX: Final = 2.0
DELIVERY_POLL_S: Final = 0.02
SUMMARY_CHARACTERS_MAX: Final = 200
_SERVER_ERRORS: Final = ("InternalServerError", "ServiceUnavailable")
_CLUSTER_FAILED: Final = "runs in which the cluster itself failed"


class Recording:
    """One run of one test."""

    def __init__(self, lifecycle: Lifecycle, injection: Injection | None, call_limit_s: float = CALL_S_MAX) -> None:
        """`call_limit_s` limits each run of a call that is repeated."""
        self._lifecycle = lifecycle
        self._injection = injection
        self._cursor: object = None
        self._fault: int | None = None
        self._repeater: Repeater | None = None
        if injection is not None and injection.kind in (REPEAT, *EXPERIMENTS):
            self._repeater = Repeater(lifecycle, injection, call_limit_s)
        self.run = Run((), source_of=lifecycle.callers.source_of, obstacle="tests that do not use the cluster")

    def start(self) -> None:
        """Start recording, after the reset and before the function-scoped fixtures. Raises TrizoneError."""
        call = self._lifecycle.shared.call
        self._cursor, self._lifecycle.callers.origins = call("requests", last=0)["cursor"], {}
        self._lifecycle.callers.before_request = self._repeater.before_request if self._repeater else None
        if self._injection is not None and self._injection.kind in KINDS:
            self._fault = call("request_fault", **self._injection.rule)["fault"]

    def begin_call(self) -> None:
        """Call it after the fixtures have been set up."""
        if self._repeater is not None:
            self._repeater.watch_arguments()

    def stop(self) -> None:
        """Collect the requests and remove the fault. Call it before the teardown."""
        if self._repeater is not None:
            self._repeater.close()
        if self._cursor is None:
            return
        shared, callers = self._lifecycle.shared, self._lifecycle.callers
        origins, callers.origins = callers.origins or {}, None
        callers.calls, callers.before_request = {}, None
        self.run = replace(self.run, origins=origins)
        try:
            obstacle = self._collect()
            if self._fault is not None:
                shared.call("heal", fault=self._fault)
        except TrizoneError:
            obstacle = _CLUSTER_FAILED
        if shared.has_injected or (self._injection is None and self.run.injections):
            obstacle = "tests that inject faults by themselves"
        if self._repeater is not None:
            self.run = replace(self.run, repeated=self._repeater.findings)
            obstacle = obstacle or self._repeater.obstacle
        self.run, self._cursor = replace(self.run, obstacle=obstacle), None

    def _collect(self) -> str:
        """Read the test's requests from the log. Returns why the log is incomplete, or ""."""
        requests: list[Request] = []
        self.run = replace(self.run, requests=requests)
        for _ in range(round(DELIVERY_WAIT_S_MAX / DELIVERY_POLL_S)):
            response = self._lifecycle.shared.call("requests", after=self._cursor)
            self._cursor = response["cursor"]
            requests += requests_in(response)
            if response["unreachable"] or any(one.outcome in _SERVER_ERRORS and not one.fault for one in requests):
                return _CLUSTER_FAILED
            if response["dropped"] or response["hidden"]:
                return "tests whose requests the log cannot show in full"
            if not self._awaits_delivery():
                break
            time.sleep(DELIVERY_POLL_S)
        return ""

    def _awaits_delivery(self) -> bool:
        """Whether the request log still lacks a stream delivery that is expected.

        A delivery is logged when it ends, so it appears after the requests that the invoked function made.
        """
        run = self.run
        if self._injection is not None and self._injection.kind == "duplicate":
            return not run.injections
        others = [one for one in run.requests if one.caller and one.invocation_id not in run.origins]
        return bool(others) and others[-1].operation != DELIVERY

    def fail(self, error: BaseException | None, text: str) -> None:
        """Record the test's first failure, and ignore later ones. `text` describes it if there is no exception."""
        if self.run.failure is None:
            failure = Failure(_summary(text), text) if error is None else self._failure_of(error)
            # Once the recording has started, `stop` replaces this obstacle.
            self.run = replace(self.run, failure=failure, obstacle="tests that could not be set up again")

    def _failure_of(self, error: BaseException) -> Failure:
        text = "".join(format_exception_only(type(error), error))
        summary, is_crash = _summary(text.removeprefix("AssertionError: ")), False
        for frame, number in reversed(list(walk_tb(error.__traceback__))):
            if lines := self._lifecycle.callers.lines([(frame, number)]):
                is_deliberate = getline(frame.f_code.co_filename, number).lstrip().startswith("raise ")
                is_built_in = type(error).__module__ == "builtins" and isinstance(error, Exception)
                is_crash = is_built_in and not is_deliberate and not self._lifecycle.callers.is_test(lines[0])
                if is_built_in and not is_deliberate and not (isinstance(error, AssertionError) and str(error)):
                    # A message such as "'NoneType' object is not subscriptable" means little without its line.
                    summary += f" in `{_summary(getline(frame.f_code.co_filename, number))}`"
                break
        return Failure(summary, text, is_crash, repr(error.__cause__ or error.__context__))


def _summary(text: str) -> str:
    line = text.strip().partition("\n")[0]
    return line if len(line) <= SUMMARY_CHARACTERS_MAX else f"{line[:SUMMARY_CHARACTERS_MAX]}..."


@contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """Fail the running test after `seconds` (0 for no limit), because a fault can make an application hang."""
    timers: Any = signal
    is_possible = hasattr(timers, "setitimer") and threading.current_thread() is threading.main_thread()
    # If the timer is already running, another plugin limits the test.
    if not seconds or not is_possible or timers.getitimer(timers.ITIMER_REAL)[0]:
        yield
        return

    def expire(*_: object) -> None:
        pytest.fail(f"did not finish within {seconds:.0f} s")

    previous = signal.signal(timers.SIGALRM, expire)
    # The timer repeats, because a bare `except:` could swallow the failure.
    timers.setitimer(timers.ITIMER_REAL, seconds, seconds / 3)
    try:
        yield
    finally:
        timers.setitimer(timers.ITIMER_REAL, 0)
        signal.signal(timers.SIGALRM, previous)
