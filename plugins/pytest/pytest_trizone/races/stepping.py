"""Runs a function in a thread or a task of its own, and pauses it before the DynamoDB requests that it sends.

Code that may have to wait is written once, as coroutines with a `blocks` argument. If that is true, they block their
thread instead of suspending, so that synchronous code can run them with `complete`.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import ctypes
import inspect
import math
import sys
import threading
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import ContextVar, copy_context
from itertools import islice
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, TypeVar

from ..callers import suspended_frames
from .outcomes import Outcome

T = TypeVar("T")
# A generator, such as the body of a context manager, is run until it ends or has yielded this many values.
YIELDS_MAX: Final = 1000
# A thread or task that keeps catching Stopped is left paused after this many attempts.
STOPS_MAX: Final = 100
# freezegun gives the real time to code that is within this many frames of the threading module.
PADDING_FRAMES: Final = 5
CURRENT: Final[ContextVar[SteppedCall | None]] = ContextVar("trizone_stepped_call", default=None)
_STOPS: Final = ContextVar("trizone_stops", default=0)
_WORKER: Final = threading.local()


class Stopped(BaseException):
    """Ends a call as if its process had died, so `except Exception` must not catch it."""


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never suspends. Unlike asyncio.run, this also works inside a running event loop."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: T = stop.value
        return result
    raise AssertionError("a blocking coroutine was suspended")


async def wait_for_any(futures: Iterable[Future[Any]], timeout_s: float | None, *, blocks: bool) -> None:
    if blocks:
        concurrent.futures.wait(futures, timeout_s, "FIRST_COMPLETED")
    else:
        await asyncio.wait(map(asyncio.wrap_future, futures), timeout=timeout_s, return_when="FIRST_COMPLETED")


def carrying_call(submit: Callable[..., Future[Any]]) -> Callable[..., Future[Any]]:
    """Wrap ThreadPoolExecutor.submit, so that the work that a call hands to a pool remains part of that call."""

    def submit_for_call(pool: object, function: Callable[..., object], /, *more: object, **named: object) -> Any:
        call, frames = CURRENT.get(), [frame for frame, _ in walk_stack(sys._getframe())]

        def work() -> object:
            _WORKER.submitter = frames
            CURRENT.set(call)
            return function(*more, **named)

        return submit(pool, lambda: copy_context().run(work))

    return submit_for_call


class SteppedCall:
    """One call of a function. It sends no request until `advance` allows it. Thread-safe."""

    def __init__(
        self,
        function: Callable[[], object],
        on_parameters: Callable[[str, dict[str, Any]], None],
        on_request: Callable[[str, Any], None],
        loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        """`on_parameters` gets each operation's name and parameters, and may change them. `on_request` gets the
        region and the request just before it is sent. `loop` is the event loop of another thread, in which to run.
        """
        self.on_parameters = on_parameters
        self.ended: Future[Outcome] = Future()
        self.task: asyncio.Task[None] | None = None
        # Whether the call has used a synchronous client in the event loop, where it cannot be paused.
        self.has_blocked_loop = False
        # The arguments of its calls of other AWS services and of mocks, if exploration watches them
        self.outgoing: list[Outcome] = []
        self._function = function
        self._on_request = on_request
        self._loop = loop
        self._has_started = False
        self._thread: threading.Thread | None = None
        self._lock = threading.Lock()
        self._allowed: float = 0
        self._is_stopped = False
        self._paused: Future[None] = Future()
        self._resumed: Future[None] = Future()

    async def advance(self, requests: float = math.inf, *, timeout_s: float, blocks: bool) -> None:
        """Allow more requests, and wait until the call wants to send another one, ends, or takes `timeout_s`.

        The first use starts the call. Unless it has a loop, it gets a thread if `blocks`, and otherwise a task.
        """
        self._resume(requests)
        if not self._has_started:
            self._has_started = True
            if self._loop is not None:
                self._loop.call_soon_threadsafe(self._start_task)
            elif blocks:
                self._thread = threading.Thread(target=copy_context().run, args=(self._run_in_thread,), daemon=True)
                self._thread.start()
            else:
                self._start_task()
        await wait_for_any([self._paused, self.ended], timeout_s, blocks=blocks)

    def stop(self) -> None:
        """Make the pending request and all later ones raise Stopped instead of being sent."""
        self._is_stopped = True
        self._resume(0)

    def interrupt(self) -> None:
        """Raise Stopped in the call's thread, wherever it is. This is a last resort, as it can leave a lock held."""
        if self._thread is not None and not self.ended.done():
            with suppress(AttributeError):
                thread = ctypes.c_ulong(self._thread.ident or 0)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, ctypes.py_object(Stopped))

    def waiting_frames(self) -> list[FrameType]:
        """Return the call's frames outside the running thread or task, innermost first."""
        return [*getattr(_WORKER, "submitter", ()), *(suspended_frames(self.task) if self.task else ())]

    async def before_request(self, region: str, request: Any, *, blocks: bool) -> None:
        """Wait until the call may send `request`. Raises Stopped."""
        if blocks and self.task is not None and asyncio._get_running_loop() is self.task.get_loop():
            self.has_blocked_loop = True
            self._allowed = max(self._allowed, 1)
        while (resumed := self._take_turn()) is not None:
            await wait_for_any([resumed], None, blocks=blocks)
        self._on_request(region, request)

    def _take_turn(self) -> Future[None] | None:
        """Use up one allowed request, or return the future to wait for."""
        with self._lock:
            if self._is_stopped and _STOPS.get() < STOPS_MAX:
                _STOPS.set(_STOPS.get() + 1)
                raise Stopped
            if self._allowed and not self._is_stopped:
                self._allowed -= 1
                return None
            if not self._paused.done():
                self._paused.set_result(None)
            return self._resumed

    def _resume(self, requests: float) -> None:
        with self._lock:
            self._allowed += requests
            resumed, self._resumed, self._paused = self._resumed, Future(), Future()
        resumed.set_result(None)

    def _run_in_thread(self) -> None:
        CURRENT.set(self)
        try:
            result = _padded(self._function, PADDING_FRAMES)
            is_async = inspect.isawaitable(result) or inspect.isasyncgen(result)
            outcome = Outcome.of(asyncio.run(_finish(result)) if is_async else complete(_finish(result)))
        except BaseException as error:
            outcome = self._outcome_of(error)
        self.ended.set_result(outcome)

    def _start_task(self) -> None:
        self.task = asyncio.ensure_future(self._run_in_task())

    async def _run_in_task(self) -> None:
        CURRENT.set(self)
        try:
            outcome = Outcome.of(await _finish(self._function()))
        except BaseException as error:
            outcome = self._outcome_of(error)
        self.ended.set_result(outcome)

    def _outcome_of(self, error: BaseException) -> Outcome:
        # A framework may have put Stopped into an exception group.
        return Outcome.of(Stopped() if self._is_stopped else error)


def _padded(function: Callable[[], object], frames: int) -> object:
    return _padded(function, frames - 1) if frames else function()


async def _finish(result: Any) -> object:
    """Run what a coroutine function or a generator function has returned, and return its result or values."""
    if inspect.isasyncgen(result):
        values = []
        async for value in result:
            values.append(value)
            if len(values) == YIELDS_MAX:
                break
        return values
    if inspect.isawaitable(result):
        return await result
    return list(islice(result, YIELDS_MAX)) if inspect.isgenerator(result) else result
