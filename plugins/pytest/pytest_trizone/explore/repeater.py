"""Finds the call of a pytest test that is to be repeated, and repeats it.

It all happens while the original call waits to send its first request, so the test's fixtures and mocks are in place.
The items are then restored, and the original call continues.
"""

from __future__ import annotations

import asyncio
import inspect
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import Any

from ..callers import HTTP_REQUEST, Call, HttpRequest, function_name
from ..errors import TrizoneError
from ..lifecycle import Lifecycle
from ..races.experiment import Experiment
from ..races.stepping import complete, wait_for_any
from ..races.tables import Tables
from .calls import arguments_at_entry, copy_of_call
from .findings import Finding
from .injections import Injection
from .repeating import NOT_MADE_AGAIN, Repetition
from .runs import Run


class Repeater:
    """Waits for the call that `injection` names. `findings` and `obstacle` are its results."""

    def __init__(self, lifecycle: Lifecycle, injection: Injection, limit_s: float) -> None:
        self._lifecycle = lifecycle
        self._injection = injection
        self._limit_s = limit_s
        self._is_first = threading.Lock()
        self._ended: Future[None] = Future()
        self._arguments: dict[FrameType, dict[str, Any]] = {}
        self._experiment: Experiment | None = None
        # The items before the rival's call, if the test makes that call first
        self._before_rival: Tables | None = None
        self.findings: list[Finding] = []
        self.obstacle = NOT_MADE_AGAIN

    def watch_arguments(self) -> None:
        """Note the arguments with which this thread calls the function. This slows it down until the call begins."""
        if sys.getprofile() is None and not self._is_first.locked():
            sys.setprofile(self._on_event)

    def close(self) -> None:
        """Call it at the end of the test."""
        self._stop_watching()
        if self._experiment is not None:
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
        if (rival := self._injection.rival) and call == (rival.function, rival.number) and not self._is_first.locked():
            self._before_rival = self._before_rival or Tables(self._client_for)
            with suppress(TrizoneError):
                self._before_rival.save(rival.region)
        if call == (self._injection.operation, self._injection.position) and self._is_first.acquire(blocking=False):
            self._stop_watching()
            try:
                await self._repeat(call, blocks=blocks)
            finally:
                self._ended.set_result(None)
        elif self._is_first.locked() and not self._ended.done() and not (blocks and asyncio._get_running_loop()):
            # The test's concurrent requests would disturb the experiments.
            await wait_for_any([self._ended], None, blocks=blocks)

    def _client_for(self, region: str) -> Any:
        return self._lifecycle.shared.lasting.client_for(region=region)

    async def _repeat(self, call: Call, *, blocks: bool) -> None:
        callers = self._lifecycle.callers
        entry = next(entry for entry, other in [*callers.calls.items()] if other == call)
        if not isinstance(entry, HttpRequest):
            is_async = bool(entry.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
            copy = partial(copy_of_call, entry, callers.is_own_class, self._arguments.get(entry, {}))
            await self._do_experiments(call, copy, None, blocks=blocks or not is_async)
        elif resend := entry.resend:
            # If the server's event loop awaits this thread, the repeats run in it, as clients may be bound to it.
            loop = entry.loop if HTTP_REQUEST.get() is entry and asyncio._get_running_loop() is None else None
            experiments = self._do_experiments(call, lambda: resend, loop, blocks=blocks)
            # The repeats must not see what the original request has stored in context variables, such as Flask's `g`.
            if blocks:
                entry.context.run(complete, experiments)
            else:
                await entry.context.run(asyncio.ensure_future, experiments)

    async def _do_experiments(
        self,
        call: Call,
        copy: Callable[[], Callable[[], object]],
        loop: asyncio.AbstractEventLoop | None,
        *,
        blocks: bool,
    ) -> None:
        shared, callers = self._lifecycle.shared, self._lifecycle.callers
        self._experiment = Experiment(
            shared.call, self._client_for, blocks=blocks, limit_s=self._limit_s, reads_consistently=True, loop=loop
        )
        run = Run((), origins={} if callers.origins is None else callers.origins)
        repetition = Repetition(self._experiment, self._injection, copy, run, self._before_rival)
        self.findings, self.obstacle = await repetition.results()
        if self._experiment.has_blocked_loop and not (blocks or self.findings):
            self.obstacle = f"calls of {run.name_of(call)}, which cannot be paused while boto3 blocks its event loop"
