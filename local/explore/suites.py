"""Explores the tests that vitest or jest report, with the planning and the verdicts of the pytest plugin.

Invariant: a test is rerun inside its worker, so the number of starts of the command does not grow with the reruns,
unless a worker hangs or dies.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from itertools import chain, product
from typing import Final

from pytest_trizone.clients import Clients
from pytest_trizone.errors import TrizoneError
from pytest_trizone.explore.injections import Injection
from pytest_trizone.explore.outside import SENDS_OUTSIDE, Gate
from pytest_trizone.explore.planning import Trial, time_limits_s
from pytest_trizone.explore.report import Report
from pytest_trizone.explore.runs import Run
from pytest_trizone.explore.suite import Suite

from local.explore.running import QuietCommand
from local.explore.tokens import Outlines, note_dropped_token, outlines_of
from local.explore.workers import WaitingTest, Workers
from runtime.clock import SystemClock

_NOT_REPEATABLE: Final = (
    "repeats of writes that were not traced to an HTTP request, or to a call that returns a promise"
)
_NOT_WATCHED: Final = (
    "repeats of functions and the use of responses, in tests that passed only when they were not watched"
)
# The start of a replay token for such a test
UNWATCHED: Final = "unwatched:"


@dataclass(frozen=True, slots=True)
class _Recorded:
    duration_s: float
    regions: frozenset[str]
    has_fake_timers: bool
    # Whether it has passed while its calls and responses were watched
    is_watched: bool
    outlines: Outlines


class JavaScriptSuite:
    """Call `record`, and then `explore` if the command has reported tests. Must be closed."""

    def __init__(
        self,
        report: Report,
        gate: Gate,
        start: Callable[[Mapping[str, str]], QuietCommand],
        replay: Callable[[str], str],
    ) -> None:
        """`start` starts the command with further variables. `replay` returns the command that replays a token."""
        self._report = report
        self._gate = gate
        self._start = start
        self._replay = replay
        self._suite = Suite(report, self)
        self._clients = Clients()
        self._recorded: dict[str, _Recorded] = {}
        self._missing: set[str] = set()
        self._left_out: Counter[str] = Counter()
        # The destinations of global set-ups, top levels of modules, and hooks of files
        self._other_sends: set[str] = set()
        self.has_workers = False
        # The number of requests that reported tests have sent. Without any, the command is no suite.
        self.requests = 0
        # The running command, the tests that it is yet to run, and the test that is waiting
        self._command = ExitStack()
        self._wanted: set[str] = set()
        self._tests: Iterator[WaitingTest] = iter(())
        self._waiting: WaitingTest | None = None
        self._limit_s: float | None = None

    def record(self, show: Callable[[str], None], *, watches: bool) -> tuple[str, str]:
        """Run the command without faults. Returns how it has failed ("" on success), and its last output.

        A second call adds the tests that have not passed before.
        """
        workers, command = self._launch("record", None, watches=watches)
        seen, self._left_out, self.requests = set[str](), Counter(), 0
        for test in self._tests:
            started_s = SystemClock.monotonic()
            run = test.run(None)
            duration_s = SystemClock.monotonic() - started_s
            # In a second call, the gate makes such a test fail.
            test.release(None, shows_result=watches or SENDS_OUTSIDE not in run.obstacle)
            self._other_sends |= test.earlier_sends
            self.has_workers, self.requests = True, self.requests + len(run.requests)
            # The framework's own retry of a test does not count.
            if not run.requests or test.name in seen:
                continue
            seen.add(test.name)
            show(f"running the command without faults: test {len(seen)}")
            if run.obstacle or run.failure:
                self._left_out[run.obstacle or "tests that fail without a fault"] += 1
                self._suite.record(test.name, run, duration_s)
            elif test.name not in self._recorded:
                regions = frozenset(request.region for request in run.requests)
                outlines = outlines_of(run, test.results)
                self._recorded[test.name] = _Recorded(duration_s, regions, test.has_fake_timers, watches, outlines)
                self._report.leave_out(_NOT_WATCHED, not watches)
                self._suite.record(test.name, run, duration_s)
                writes = (one for one in run.requests if watches and one.is_write and run.is_application(one))
                self._report.leave_out(_NOT_REPEATABLE, sum(run.origin(one).call is None for one in writes))
        self._report.tests = len(self._recorded) if self.requests else None
        self._left_out += Counter({"tests that are concurrent or expected to fail": workers.unreported})
        result = command.wait(None)
        self._other_sends |= self._gate.take(None)
        self.close()
        return result

    def explore(
        self, kinds: Collection[str], limit_s: float, has_time: Callable[[], bool] | None, show: Callable[[str], None]
    ) -> None:
        """`limit_s` limits each wait for the command. `has_time` is None if there is no budget."""

        def arrange(rounds: list[list[Trial]]) -> Iterator[Trial]:
            # With a budget, one more start of the command lets every combination come before any second test.
            parts = (rounds,) if has_time is None else (rounds[:1], rounds[1:])
            for part, watches in product(parts, (True, False)):
                trials = [one for one in chain.from_iterable(part) if self._recorded[one.test].is_watched == watches]
                yield from self._in_order_of_command(trials)

        self._limit_s = limit_s
        self._report.left_out |= self._left_out
        if self._other_sends:
            self._report.leave_out(self._gate.refusal("second runs of code outside the tests", self._other_sends))
        self._suite.explore(has_time or (lambda: True), show, kinds, arrange)
        self._finish()

    def _in_order_of_command(self, trials: list[Trial]) -> Iterator[Trial]:
        by_test: dict[str, list[Trial]] = defaultdict(list)
        for trial in trials:
            by_test[trial.test].append(trial)
        while by_test and (test := self._next_of(by_test)):
            yield from by_test.pop(test.name)
        self._finish()
        self._missing.update(by_test)
        yield from chain.from_iterable(by_test.values())

    def _next_of(self, wanted: Collection[str]) -> WaitingTest | None:
        """Go on to the next of the wanted tests. The command is started again if it is not going to run one."""
        if not self._advance():
            self.close()
            self._wanted = set(wanted)
            self._launch("explore", self._wanted, watches=any(self._recorded[one].is_watched for one in wanted))
            self._advance()
        return self._waiting

    def _advance(self) -> bool:
        if test := self._waiting:
            self._waiting = None
            self._wanted.discard(test.name)
            test.release(self._limit_s, shows_result=False)
            if test.is_lost:
                return False
        self._waiting = next(self._tests, None)
        return self._waiting is not None

    def _finish(self) -> None:
        """Let the command end by itself, so that its global teardown runs."""
        self._wanted.clear()
        self._advance()
        self.close()

    def _launch(self, mode: str, wanted: Collection[str] | None, *, watches: bool) -> tuple[Workers, QuietCommand]:
        self._gate.take(None)
        workers = Workers(mode, self._clients, self._gate, watches=watches, keeps_timeouts=mode == "record")
        self._command.callback(workers.close)
        command = self._command.enter_context(closing(self._start(workers.variables)))
        self._tests = self._command.enter_context(closing(workers.tests(wanted, command.is_running, self._limit_s)))
        return workers, command

    def rerun(self, test: str, injection: Injection | None) -> Run:
        recorded, waiting = self._recorded[test], self._waiting
        if test not in self._missing and (waiting is None or waiting.is_lost):
            self.close()
            waiting = self._next_of([test])
        if waiting is None:
            self._missing.add(test)
            return Run((), obstacle="reruns of tests that the command did not run again, or gave another name")
        try:
            waiting.keep_items(recorded.regions)
        except TrizoneError as error:
            return Run((), obstacle=f"tests without a reset, because {error}")
        run = waiting.run(injection, *time_limits_s(injection, recorded.duration_s))
        if waiting.is_lost and recorded.has_fake_timers:
            return replace(run, obstacle="faults after which a retry waits for a fake timer")
        note_dropped_token(run, outlines_of(run, waiting.results), recorded.outlines)
        return run

    def replay_command(self, test: str, injection: Injection) -> str:
        return self._replay(f"{UNWATCHED * (not self._recorded[test].is_watched)}{injection}@{test}")

    def close(self) -> None:
        self._command.close()
        self._waiting = None
