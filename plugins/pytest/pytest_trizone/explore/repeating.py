"""Repeats one call of a test: with a crash, in a race with itself, and with a failed write."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import replace
from typing import Final

from ..errors import TrizoneError
from ..races.experiment import Experiment
from ..races.traces import Trace
from .findings import Finding
from .planning import REPEAT, Injection, repeat_positions
from .repeat_verdicts import References, judge_crash, judge_failed_write, judge_race
from .runs import TRANSACTIONS, Run

NOT_MADE_AGAIN: Final = "calls that the test did not make again"
# The first run can differ from later ones because it fills a cache, so there may be a third.
REFERENCE_RUNS_MAX: Final = 3
# Code that sends a failed write elsewhere, or knows about conflicts, has not swallowed the failure by accident.
_DELIBERATE: Final = (
    r"TransactionConflict|\b(except|catch)\b[\s\S]*(send|queue|publish|invoke|fallback|schedule)\w*[(.]"
)


class Repetition:
    def __init__(
        self, experiment: Experiment, injection: Injection, copy: Callable[[], Callable[[], object]], run: Run
    ) -> None:
        """`copy` returns a function that makes the call. `run` must receive the origins of that function's requests."""
        self._experiment = experiment
        self._injection = injection
        self._copy = copy
        self._run = run

    async def results(self) -> tuple[list[Finding], str]:
        """Do the experiments, and restore the items. Returns the results, and why there are none if that failed."""
        calls = f"calls of {self._injection.operation}()"
        try:
            try:
                if references := await self._references():
                    return [found async for found in self._try_all(references)], ""
            finally:
                self._experiment.reset()
        except TrizoneError as error:
            return [], f"{calls}, because {error}"
        return [], f"{calls}, which behaves differently when it is repeated"

    async def _references(self) -> References | None:
        """Make the call once and twice, until two such runs have sent the same requests."""
        runs: list[tuple[Trace, Trace]] = []
        for _ in range(REFERENCE_RUNS_MAX):
            self._experiment.reset()
            runs = [*runs[-1:], (await self._call_once(), await self._call_once())]
            if not runs[-1][0].writes(0):
                return None
            if len(runs) == 2 and _requests_of(runs[0][1]) == _requests_of(runs[1][1]):
                return References(*zip(*runs, strict=True))
        return None

    async def _call_once(self) -> Trace:
        self._experiment.start(self._copy())
        return await self._experiment.finish()

    async def _try_all(self, references: References) -> AsyncIterator[Finding]:
        run = replace(self._run, requests=references.once[0].requests(0))
        experiments = {"race": self._race, "crash": self._crash, "failed-write": self._fail_write}
        for kind, position in repeat_positions(run):
            if self._injection.kind in (kind, REPEAT):
                self._experiment.reset()
                await self._experiment.advance(self._experiment.start(self._copy()), position)
                if finding := await experiments[kind](references, run, position):
                    yield replace(finding, symptom=f"{self._injection.operation}() {finding.symptom}")

    # Each of the following continues a call that is paused before its write at `position` in `run`.

    async def _race(self, references: References, _run: Run, _position: int) -> Finding | None:
        await self._experiment.advance(self._experiment.start(self._copy()))
        return judge_race(await self._experiment.finish(), references)

    async def _crash(self, references: References, run: Run, position: int) -> Finding | None:
        self._experiment.calls[0].stop()
        await self._experiment.finish()
        return judge_crash(await self._call_once(), references, run.requests[position])

    async def _fail_write(self, references: References, run: Run, position: int) -> Finding | None:
        write, control = run.requests[position], self._experiment.control
        # The SDK retries neither of these errors.
        is_transaction = write.operation in TRANSACTIONS
        rule = {"kind": "conflict"} if is_transaction else {"kind": "error", "error": "AccessDeniedException"}
        fault = control("request_fault", operation=write.operation, **rule)["fault"]
        try:
            trace = await self._experiment.finish()
        finally:
            control("heal", fault=fault)
        return judge_failed_write(trace, references, is_deliberate=run.mentions(write, _DELIBERATE))


def _requests_of(trace: Trace) -> Iterable[tuple[int, str, str]]:
    return sorted((call, request.shape, request.outcome) for call, request in trace.steps)
