"""Repeats one call of a test: with a crash, in a race with itself, and with a failed write.

It all happens while the original call waits to send its first request, so the test's fixtures and mocks are in place.
The items are then restored, and the original call continues.
"""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
from collections.abc import AsyncIterator, Iterable
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from types import FrameType
from typing import Any, Final

from ..callers import Call, function_name
from ..errors import TrizoneError
from ..lifecycle import Lifecycle
from ..races.experiment import Experiment
from ..races.stepping import wait_for_any
from ..races.traces import Trace
from .calls import arguments_at_entry, copy_of_call
from .findings import Finding
from .planning import REPEAT, Injection, repeat_positions
from .repeat_verdicts import References, judge_crash, judge_failed_write, judge_race
from .runs import TRANSACTIONS, Run

# The first run can differ from later ones because it fills a cache, so there may be a third.
REFERENCE_RUNS_MAX: Final = 3
# Code that sends a failed write elsewhere, or knows about conflicts, has not swallowed the failure by accident.
_DELIBERATE: Final = r"TransactionConflict|\bexcept\b[\s\S]*(send|queue|publish|invoke|fallback|schedule)\w*[(.]"


class Repeater:
    """Waits for the call that `injection` names. `findings` and `obstacle` are its results."""

    def __init__(self, lifecycle: Lifecycle, injection: Injection, limit_s: float) -> None:
        self._lifecycle = lifecycle
        self._injection = injection
        self._limit_s = limit_s
        self._is_first = threading.Lock()
        self._ended: Future[None] = Future()
        self._arguments: dict[FrameType, dict[str, Any]] = {}
        self.findings: list[Finding] = []
        self.obstacle = "calls that the test did not make again"

    def watch_arguments(self) -> None:
        """Note the arguments with which this thread calls the function. This slows it down until the call begins."""
        if sys.getprofile() is None and not self._is_first.locked():
            sys.setprofile(self._on_event)

    def close(self) -> None:
        """Call it at the end of the test."""
        self._stop_watching()
        if hasattr(self, "_experiment"):
            self._experiment.close()

    def _on_event(self, frame: FrameType, event: str, _: object) -> None:
        callers = self._lifecycle.callers
        is_new = event == "call" and callers.is_own_file(frame.f_code.co_filename) and frame not in self._arguments
        if is_new and function_name(frame) == self._injection.operation:
            self._arguments[frame] = arguments_at_entry(frame, callers.is_own_class)

    def _stop_watching(self) -> None:
        if sys.getprofile() == self._on_event:
            sys.setprofile(None)

    async def before_request(self, call: Call, *, blocks: bool) -> None:
        """Repeat `call` if it is the expected one. `blocks` is true if its request comes from a synchronous client."""
        if call == (self._injection.operation, self._injection.position) and self._is_first.acquire(blocking=False):
            self._stop_watching()
            try:
                await self._repeat(call, blocks=blocks)
            finally:
                self._ended.set_result(None)
        elif self._is_first.locked() and not self._ended.done() and not (blocks and asyncio._get_running_loop()):
            # The test's concurrent requests would disturb the experiments.
            await wait_for_any([self._ended], None, blocks=blocks)

    async def _repeat(self, call: Call, *, blocks: bool) -> None:
        self.obstacle = f"calls of {call.function}(), which behaves differently when it is repeated"
        shared, callers = self._lifecycle.shared, self._lifecycle.callers
        frame = next(frame for frame, other in [*callers.calls.items()] if other == call)
        self._copy = partial(copy_of_call, frame, callers.is_own_class, self._arguments.get(frame, {}))
        is_async = bool(frame.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
        try:
            self._experiment = Experiment(
                shared.call,
                lambda region: shared.lasting.client_for(region=region),
                blocks=blocks or not is_async,
                limit_s=self._limit_s,
                reads_consistently=True,
            )
            try:
                if references := await self._references():
                    self.findings, self.obstacle = [found async for found in self._try_all(references)], ""
            finally:
                self._experiment.reset()
        except TrizoneError as error:
            self.obstacle = f"calls of {call.function}(), because {error}"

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
        callers = self._lifecycle.callers
        run = Run(references.once[0].requests(0), origins=callers.origins or {}, source_of=callers.source_of)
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
        write, control = run.requests[position], self._lifecycle.shared.call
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
