"""Runs around each pytest test: installs the fault rule, and collects the test's requests and its failure."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from linecache import getline
from traceback import format_exception_only
from types import TracebackType
from typing import Any, Final

import pytest

from ..lifecycle import Lifecycle
from ..races.race import CALL_S_MAX
from .injections import Injection
from .repeater import Repeater
from .runs import NOT_SET_UP, Failure, Run, first_line
from .watching import Watcher, instruction_of
from .window import Window

_MOCKS: Final = ("unittest.mock", "mock.mock", "pytest_mock.plugin")
_OUT_OF_TIME: Final = "did not finish within"


class Recording:
    """One run of one test."""

    def __init__(
        self, lifecycle: Lifecycle, watcher: Watcher, injection: Injection | None, call_limit_s: float = CALL_S_MAX
    ) -> None:
        """`call_limit_s` limits each run of a call that is repeated."""
        self._lifecycle = lifecycle
        self._watcher = watcher
        self._injection = injection
        self._window: Window | None = None
        self._repeater: Repeater | None = None
        if injection is not None and injection.repeats_call:
            self._repeater = Repeater(lifecycle, injection, call_limit_s)
        self.run = Run((), obstacle="tests that do not use the cluster")

    def start(self, *, is_watching: bool = True) -> None:
        """Start recording, after the reset and before the function-scoped fixtures. Raises TrizoneError."""
        self._window, self._lifecycle.callers.origins = Window(self._lifecycle.shared.call, self._injection), {}
        self._lifecycle.callers.before_request = self._repeater.before_request if self._repeater else None
        self._lifecycle.callers.is_in_setup = True
        self._watcher.start(self._injection, is_watching=is_watching)

    def begin_call(self) -> None:
        """Call it after the fixtures have been set up."""
        self._lifecycle.callers.is_in_setup = False
        if self._repeater is not None:
            self._repeater.watch_arguments()

    def stop(self) -> None:
        """Collect the requests and remove the fault. Call it before the teardown."""
        self._watcher.stop()
        if self._repeater is not None:
            self._repeater.close()
        if self._window is None:
            return
        callers = self._lifecycle.callers
        origins, callers.origins = callers.origins or {}, None
        callers.forget_calls()
        window, self._window = self._window, None
        self.run = window.close(replace(self.run, origins=origins), has_own_faults=self._lifecycle.shared.has_injected)
        if repeater := self._repeater:
            self.run = replace(self.run, repeated=repeater.findings, obstacle=self.run.obstacle or repeater.obstacle)

    def fail(self, error: BaseException | None, text: str) -> None:
        """Record the test's first failure, and ignore later ones. `text` describes it if there is no exception."""
        if self.run.failure is None:
            failure = Failure(first_line(text), text) if error is None else self._failure_of(error)
            # Once the recording has started, `stop` replaces this obstacle.
            self.run = replace(self.run, failure=failure, obstacle=NOT_SET_UP)

    def _failure_of(self, error: BaseException) -> Failure:
        text = "".join(format_exception_only(type(error), error))
        summary, is_crash = first_line(text.removeprefix("AssertionError: ")), False
        entries = list(_entries_of(error.__traceback__))
        is_about_mock = any(entry.tb_frame.f_globals.get("__name__") in _MOCKS for entry in entries[-1:])
        for entry in reversed(entries):
            frame, number = entry.tb_frame, entry.tb_lineno
            if lines := self._lifecycle.callers.lines([(frame, number)]):
                is_deliberate = instruction_of(frame, entry.tb_lasti) == "RAISE_VARARGS"
                is_built_in = type(error).__module__ == "builtins" and isinstance(error, Exception)
                is_crash = is_built_in and not is_deliberate and not self._lifecycle.callers.is_test(lines[0])
                if is_built_in and not (is_deliberate and (str(error) or not isinstance(error, AssertionError))):
                    # A message such as "'NoneType' object is not subscriptable" means little without its line.
                    summary += f" in `{first_line(getline(frame.f_code.co_filename, number))}`"
                break
        is_assertion = isinstance(error, AssertionError | pytest.fail.Exception)
        return Failure(summary, text, is_crash, is_assertion, is_about_mock, is_stuck=_OUT_OF_TIME in text)


def _entries_of(entry: TracebackType | None) -> Iterator[TracebackType]:
    while entry is not None:
        yield entry
        entry = entry.tb_next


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
        pytest.fail(f"{_OUT_OF_TIME} {seconds:.0f} s")

    previous = signal.signal(timers.SIGALRM, expire)
    # The timer repeats, because a bare `except:` could swallow the failure.
    timers.setitimer(timers.ITIMER_REAL, seconds, seconds / 3)
    try:
        yield
    finally:
        timers.setitimer(timers.ITIMER_REAL, 0)
        signal.signal(timers.SIGALRM, previous)
