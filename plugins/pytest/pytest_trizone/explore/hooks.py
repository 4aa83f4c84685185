"""The hooks of `pytest --trizone-explore` and `--trizone-replay`.

The suite first runs as usual, and is recorded. Invariant: no other plugin gets a report of a rerun, so pytest's own
results, its JUnit file and its cache are those of an ordinary run.
"""

from __future__ import annotations

import os
import shlex
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest

from ..clients import require_botocore
from ..errors import InvalidUsage
from ..hooks import add_last_requests
from ..lifecycle import Lifecycle
from ..options import read_ini
from ..races.race import CALL_S_MAX
from .containment import Containment
from .injections import Injection
from .internals import forget_output, hiding_reports, require_internals, run_suite, tear_down
from .outside import SENDS_OUTSIDE
from .planning import time_limits_s
from .progress import Heartbeat
from .recording import Recording, time_limit
from .replays import problem_of_replay
from .report import ACCEPTED_FILE, Report, read_accepted, require_writable
from .runs import Run
from .suite import Suite
from .unwatched import Unwatched
from .watching import Watcher

# freezegun replaces this function in every module, but not inside a partial.
_monotonic: Final = partial(time.monotonic)
# Options with a value that a replay command leaves out.
_NOT_REPLAYED: Final = ("--trizone-budget", "--trizone-json", "--trizone-junit", "--junitxml", "--junit-xml")


class _Recorder:
    """Gives each run of a test a Recording."""

    def __init__(self, config: pytest.Config, lifecycle: Lifecycle, injection: Injection | None = None) -> None:
        self._containment = Containment(config, lifecycle)
        config.pluginmanager.register(self._containment, "trizone-containment")
        self._lifecycle = lifecycle
        self._injection = injection
        self._watcher = Watcher(lifecycle.callers)
        self._recording = Recording(lifecycle, self._watcher, None)
        self._is_in_call = False
        self._limit_s = self._setup_s = 0.0
        self._call_limit_s = CALL_S_MAX

    def pytest_collection_finish(self) -> None:
        self._watcher.patch_libraries()

    def _watches(self, item: pytest.Item) -> bool:
        return bool(item.config.getini("trizone_watching"))

    def pytest_unconfigure(self) -> None:
        self._watcher.close()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Iterator[None]:
        self._lifecycle.callers.add_test_file(item.path)
        self._recording = Recording(self._lifecycle, self._watcher, self._injection, self._call_limit_s)

        def start() -> None:
            self._recording.start(is_watching=self._watches(item))
            timer.enter_context(time_limit(self._limit_s))

        # The time limit does not cover the reset and the fixtures of wider scopes.
        self._lifecycle.on_test_start = start
        with ExitStack() as timer:
            yield

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Iterator[None]:
        outcome: Any = yield
        report: pytest.TestReport = outcome.get_result()
        if report.when == "setup":
            self._setup_s = report.duration
        if not report.passed and report.when != "teardown":
            self._recording.fail(call.excinfo.value if call.excinfo else None, report.longreprtext)
            if report.failed:
                self._failed()
        # A subtest reports from within its test.
        if (report.when == "call" and not self._is_in_call) or (report.when == "setup" and not report.passed):
            self._recording.stop()
            self._ended(item, report)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self) -> Iterator[None]:
        self._is_in_call = True
        self._recording.begin_call()
        with time_limit(self._limit_s):
            yield
        self._is_in_call = False
        # A teardown may close a connection that is visible only while it is open.
        self._containment.sent()

    def _failed(self) -> None:
        """Runs before pytest reports that a test or one of its subtests has failed."""

    def _ended(self, item: pytest.Item, report: pytest.TestReport) -> None:
        raise NotImplementedError


class Replay(_Recorder):
    """Runs the selected tests with one fault. A passing test is failed if the request log shows a bug."""

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Iterator[None]:
        if self._injection and self._injection.repeats_call and not _allows_repeats(item):
            item.add_marker(pytest.mark.skip(reason="its calls must not be repeated"))
        with self._containment.blocking():
            yield

    def _ended(self, item: pytest.Item, report: pytest.TestReport) -> None:
        assert self._injection is not None
        run = self._containment.marked(self._recording.run, item)
        is_decided = not report.passed and (not self._injection.ignores_assertions or run.obstacle)
        if report.skipped or (is_decided and SENDS_OUTSIDE not in run.obstacle):
            return
        problem = problem_of_replay(run, self._injection)
        if problem:
            report.outcome, report.longrepr = "failed", problem
        elif report.when == "call":
            report.outcome, report.longrepr = "passed", None
        if not self._injection.repeats_call:
            add_last_requests(report, self._lifecycle)


def _allows_repeats(item: pytest.Item) -> bool:
    return item.config.getini("trizone_repeats") and item.get_closest_marker("no_trizone_repeats") is None


class Explorer(_Recorder):
    """Records the suite, then reruns its tests with faults. The constructor raises InvalidUsage."""

    def __init__(self, config: pytest.Config, lifecycle: Lifecycle) -> None:
        super().__init__(config, lifecycle)
        self._config = config
        given = config.getini("trizone_accepted")
        self._report = Report(read_accepted(config.rootpath / (given or ACCEPTED_FILE), may_be_missing=not given), 0)
        self._report.root = Path(os.path.relpath(config.rootpath, config.invocation_params.dir)).as_posix()
        names = config.getoption("trizone_json"), config.getoption("trizone_junit")
        self._files = [config.invocation_params.dir / name if name else None for name in names]
        for file in filter(None, self._files):
            require_writable(file)
        self._suite = Suite(self._report, self)
        # The tests that can be explored, and the seconds that each has taken.
        self._tests: dict[str, tuple[pytest.Item, float]] = {}
        # The run without faults of each test that was not skipped, and the seconds that its call has taken
        self._first_runs: dict[str, tuple[Run, float]] = {}
        self._unwatched = Unwatched(self._report, partial(self.rerun, injection=None))
        self._hiding = ExitStack()
        self._is_retrying = self._is_exploring = False

    def _watches(self, item: pytest.Item) -> bool:
        return super()._watches(item) and item.nodeid not in self._unwatched.tests

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item, nextitem: pytest.Item | None) -> Iterator[None]:
        """Run a test again without watching, if that may be why it has failed. Only this run is reported."""
        with self._hiding:
            outcome: Any = yield
        is_retrying, self._is_retrying = self._is_retrying, False
        if is_retrying and outcome.excinfo is None:
            self._unwatched.tests.add(item.nodeid)
            forget_output(item)
            # A teardown may have sent something after the failure.
            with self._containment.blocking() if self._containment.sent() else nullcontext():
                item.ihook.pytest_runtest_protocol(item=item, nextitem=nextitem)
        elif not self._is_exploring and item.nodeid in self._first_runs:
            run, duration_s = self._first_runs[item.nodeid]
            self._first_runs[item.nodeid] = self._containment.marked(run, item), duration_s

    def _failed(self) -> None:
        if not self._watcher.has_watched or self._is_exploring or self._is_retrying:
            return
        if sent := self._containment.sent():
            self._report.leave_out(self._containment.gate.refusal("unwatched second runs of failed tests", sent))
        else:
            self._is_retrying = True
            self._hiding.enter_context(hiding_reports(self._config))

    def _ended(self, item: pytest.Item, report: pytest.TestReport) -> None:
        if self._is_exploring or report.skipped:
            return
        run = replace(self._recording.run, allows_repeats=_allows_repeats(item))
        if not isinstance(item, pytest.Function):
            run = replace(run, obstacle=run.obstacle or "tests that are not functions or methods")
        if not (run.failure or run.obstacle):
            self._tests[item.nodeid] = item, self._setup_s + report.duration
        # A test that fails either way gets more advice from its watched run.
        if not (run.failure and item.nodeid in self._first_runs):
            self._first_runs[item.nodeid] = run, report.duration

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        require_internals(session)
        try:
            run_suite(session)
        except BaseException:
            self._record(has_time=lambda: False)
            raise
        options = self._config.option
        if options.collectonly or getattr(options, "setuponly", False):
            return True
        self._is_exploring = True
        started_s, budget_s = _monotonic(), options.trizone_budget

        def has_time() -> bool:
            return budget_s is None or _monotonic() - started_s < budget_s

        try:
            with self._containment.blocking(), hiding_reports(self._config), self._showing_progress() as show:
                self._record(has_time)
                self._suite.explore(has_time, show)
                for item in session.items[:1]:
                    self._tear_down(item, None)
        finally:
            self._report.seconds = round(_monotonic() - started_s, 3)
        # If no test was collected, pytest has an exit status of its own.
        session.testsfailed += self._report.failures if session.testscollected else 0
        return True

    def _record(self, has_time: Callable[[], bool]) -> None:
        for test in list(self._first_runs):
            run, duration_s = self._first_runs.pop(test)
            if run.failure or run.obstacle:
                self._report.leave_out("tests that fail without a fault" if run.failure else run.obstacle)
            elif has_time():
                run = self._unwatched.faithful_run(test, run)
            self._suite.record(test, run, duration_s)

    def rerun(self, test: str, injection: Injection | None) -> Run:
        item = self._tests[test][0]
        self._tear_down(item, item)
        if refused := self._containment.unblockable():
            return refused
        self._injection = injection
        self._limit_s, self._call_limit_s = time_limits_s(injection, self._tests[test][1])
        forget_output(item)
        # With its parent as the next item, pytest keeps the fixtures of wider scopes.
        self._config.hook.pytest_runtest_protocol(item=item, nextitem=item.parent)
        return self._containment.marked(self._recording.run, item)

    def _tear_down(self, item: pytest.Item, following: pytest.Item | None) -> None:
        tear_down(item, following)
        self._lifecycle.end_test()

    def replay_command(self, test: str, injection: Injection) -> str:
        """Return the command that replays a fault. It keeps this run's options, which can affect the code tested."""
        words = list(self._config.invocation_params.args)[::-1]
        for path in self._config.option.file_or_dir:
            with suppress(ValueError):
                words.remove(path)
        options = []
        while words:
            word = str(words.pop())
            if word in _NOT_REPLAYED:
                words.pop()
            elif word.partition("=")[0] not in (*_NOT_REPLAYED, "--trizone-explore", "--"):
                options.append(word)
        options += ["-o", "trizone_watching=false"] * (test in self._unwatched.tests)
        # Only `python -m pytest` puts the working directory on the import path.
        program = ["python", "-m", "pytest"] if Path(sys.argv[0]).name == "__main__.py" else ["pytest"]
        path = os.path.relpath(self._tests[test][0].path, self._config.invocation_params.dir)
        test = "::".join((path, *test.split("::", 1)[1:]))
        # After an option such as --cov, the test would be taken for its value.
        return shlex.join([*program, test, *options, f"--trizone-replay={injection}"])

    @contextmanager
    def _showing_progress(self) -> Iterator[Callable[[str], None]]:
        terminal: Any = self._config.pluginmanager.get_plugin("terminalreporter")
        if terminal is not None and terminal.isatty:
            try:
                yield self._redraw
            finally:
                self._redraw("")
            return
        # During a rerun, pytest captures the standard output itself, but not a copy of its descriptor.
        with open(os.dup(1), "w", buffering=1) as output:
            # The first line must end pytest's own line of progress.
            starts = iter("\n")
            with closing(Heartbeat(lambda line: output.write(next(starts, "") + line))) as heartbeat:
                yield partial(setattr, heartbeat, "line")

    def _redraw(self, progress: str) -> None:
        # Write below pytest's progress line, then move the cursor back, because pytest completes that line later.
        writer = self._config.get_terminal_writer()
        line = progress[: writer.fullwidth - 1]
        sys.stdout.write(f"\n\x1b[K{line}\x1b[A\x1b[{writer.width_of_current_line + 1}G")
        sys.stdout.flush()

    @pytest.hookimpl(trylast=True)
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        try:
            self._report.write(*self._files)
        except InvalidUsage as error:
            sys.stderr.write(f"ERROR: {error}\n")
            session.exitstatus = pytest.ExitCode.USAGE_ERROR

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_terminal_summary(self, terminalreporter: Any) -> Iterator[None]:
        """Print the exploration's report after pytest's own sections, so that the findings come last."""
        yield
        if self._is_exploring:
            color = "red" if self._report.failures else "green"
            terminalreporter.write_sep("=", "Trizone exploration", bold=True, **{color: True})
            *lines, summary = self._report.lines()
            for line in lines:
                terminalreporter.write_line(line)
            terminalreporter.write_line(summary, bold=True, **{color: True})


def hooks_for(config: pytest.Config, lifecycle: Lifecycle) -> Replay | Explorer:
    """Return the hooks to register. Replay wins, as --trizone-explore may be in `addopts`. Raises UsageError."""
    token, budget_s = config.option.trizone_replay, config.option.trizone_budget
    if budget_s is not None and not budget_s > 0:
        raise pytest.UsageError("--trizone-budget must be a positive number of seconds")
    for name in ("trizone_repeats", "trizone_watching"):
        read_ini(config, name, pytest.UsageError)
    try:
        require_botocore(1, 33, 2)
        return Explorer(config, lifecycle) if token is None else Replay(config, lifecycle, Injection.parse(token))
    except ValueError as error:
        raise pytest.UsageError(f"--trizone-replay: {error}") from None
    except InvalidUsage as error:
        raise pytest.UsageError(str(error)) from None
