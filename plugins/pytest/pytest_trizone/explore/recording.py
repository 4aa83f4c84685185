"""Runs around each pytest test: installs the fault rule, and collects the test's requests and its failure."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from linecache import getline
from traceback import format_exception_only, walk_tb
from typing import Any

import pytest

from ..lifecycle import Lifecycle
from ..races.race import CALL_S_MAX
from .planning import Injection
from .repeater import Repeater
from .runs import Failure, Run, first_line
from .window import Window


class Recording:
    """One run of one test."""

    def __init__(self, lifecycle: Lifecycle, injection: Injection | None, call_limit_s: float = CALL_S_MAX) -> None:
        """`call_limit_s` limits each run of a call that is repeated."""
        self._lifecycle = lifecycle
        self._injection = injection
        self._window: Window | None = None
        self._repeater: Repeater | None = None
        if injection is not None and injection.repeats_call:
            self._repeater = Repeater(lifecycle, injection, call_limit_s)
        self.run = Run((), source_of=lifecycle.callers.source_of, obstacle="tests that do not use the cluster")

    def start(self) -> None:
        """Start recording, after the reset and before the function-scoped fixtures. Raises TrizoneError."""
        self._window, self._lifecycle.callers.origins = Window(self._lifecycle.shared.call, self._injection), {}
        self._lifecycle.callers.before_request = self._repeater.before_request if self._repeater else None

    def begin_call(self) -> None:
        """Call it after the fixtures have been set up."""
        if self._repeater is not None:
            self._repeater.watch_arguments()

    def stop(self) -> None:
        """Collect the requests and remove the fault. Call it before the teardown."""
        if self._repeater is not None:
            self._repeater.close()
        if self._window is None:
            return
        callers = self._lifecycle.callers
        origins, callers.origins = callers.origins or {}, None
        callers.calls, callers.before_request = {}, None
        window, self._window = self._window, None
        self.run = window.close(replace(self.run, origins=origins), has_own_faults=self._lifecycle.shared.has_injected)
        if repeater := self._repeater:
            self.run = replace(self.run, repeated=repeater.findings, obstacle=self.run.obstacle or repeater.obstacle)

    def fail(self, error: BaseException | None, text: str) -> None:
        """Record the test's first failure, and ignore later ones. `text` describes it if there is no exception."""
        if self.run.failure is None:
            failure = Failure(first_line(text), text) if error is None else self._failure_of(error)
            # Once the recording has started, `stop` replaces this obstacle.
            self.run = replace(self.run, failure=failure, obstacle="tests that could not be set up again")

    def _failure_of(self, error: BaseException) -> Failure:
        text = "".join(format_exception_only(type(error), error))
        summary, is_crash = first_line(text.removeprefix("AssertionError: ")), False
        for frame, number in reversed(list(walk_tb(error.__traceback__))):
            if lines := self._lifecycle.callers.lines([(frame, number)]):
                is_deliberate = getline(frame.f_code.co_filename, number).lstrip().startswith("raise ")
                is_built_in = type(error).__module__ == "builtins" and isinstance(error, Exception)
                is_crash = is_built_in and not is_deliberate and not self._lifecycle.callers.is_test(lines[0])
                if is_built_in and not is_deliberate and not (isinstance(error, AssertionError) and str(error)):
                    # A message such as "'NoneType' object is not subscriptable" means little without its line.
                    summary += f" in `{first_line(getline(frame.f_code.co_filename, number))}`"
                break
        return Failure(summary, text, is_crash, repr(error.__cause__ or error.__context__))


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
