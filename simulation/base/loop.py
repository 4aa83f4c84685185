"""An asyncio event loop on virtual time, for the coroutines of one simulated process.

Callbacks run in the order in which they became ready, right after the action that made them ready, and take no virtual
time. Timers are events of the `World`. The loop uses no real clock, socket or thread.
"""

import asyncio
from asyncio import events
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import Context
from typing import Any

from runtime.clock import Clock

Later = Callable[[float, Callable[[], None]], None]
# The number of rounds of cancellation within which the tasks of a dead process must end.
_SHUTDOWN_ROUNDS_MAX = 100
# More callbacks than this after one action indicate an endless loop in which no time passes.
_CALLBACKS_MAX = 100_000


def _switch_to(loop: Any, task: Any = None) -> tuple[Any, Any]:
    """Set asyncio's running loop and current task, and return the previous pair.

    A task of one process can run the loop of another, but asyncio allows only one current task per thread.
    """
    outer_loop: Any = events._get_running_loop()
    outer_task = outer_loop and asyncio.current_task(outer_loop)
    if outer_task:
        asyncio._leave_task(outer_loop, outer_task)
    events._set_running_loop(loop)
    if task:
        asyncio._enter_task(loop, task)
    return outer_loop, outer_task


class ProcessDied(Exception):
    """The process died before it had finished, or even started, the work that was given to it."""


async def run_on[Result](loop: VirtualLoop, work: Coroutine[Any, Any, Result]) -> Result:
    """Run `work` in another simulated process and wait for it. Asyncio cannot await a task of another loop.

    Raises ProcessDied rather than CancelledError, which would silently end the caller's own task.
    """
    task, done = loop.create_task(work), asyncio.Event()
    task.add_done_callback(lambda _: done.set())
    await done.wait()
    if task.cancelled():
        raise ProcessDied
    result: Result = task.result()
    return result


class VirtualLoop:
    """The subset of asyncio.AbstractEventLoop that coroutines without sockets and threads need."""

    def __init__(self, later: Later, clock: Clock, on_error: Callable[[BaseException], None]) -> None:
        """`later` schedules an action in the process after a delay. `on_error` receives uncaught exceptions."""
        # Typed as Any: asyncio accepts this loop, but a type checker would miss the unimplemented methods.
        self._self: Any = self
        self._later = later
        self._clock = clock
        self._on_error = on_error
        self._ready: deque[asyncio.Handle] = deque()
        self._is_running = False
        self._is_wake_due = False
        self._is_shut_down = False
        # A dict rather than a set, to keep the tasks in a deterministic order.
        self._tasks: dict[asyncio.Task[Any], None] = {}

    # ------------------------------------------------------------------ running
    def run(self, action: Callable[[], None]) -> None:
        """Run `action`, and then every callback that has become ready.

        `action` itself does not run as a callback of the loop, so it cannot create tasks through asyncio's functions.
        Use simulation.base.incarnation.Incarnation.begin for an action that does.
        """
        if self._is_running:
            action()
            return
        self._is_running = True
        try:
            action()
            if self._ready:
                self._run_ready()
        finally:
            self._is_running = False

    @contextmanager
    def as_running(self) -> Iterator[None]:
        """Register this loop as asyncio's running loop, for code that runs outside its callbacks."""
        outer = _switch_to(self)
        try:
            yield
        finally:
            _switch_to(*outer)

    def _run_ready(self) -> None:
        """Run the ready callbacks.

        Only here is this loop made asyncio's running loop, because most simulation actions wake no coroutine.
        """
        outer = _switch_to(self)
        try:
            self._drain()
        finally:
            _switch_to(*outer)

    def _drain(self) -> None:
        ready = self._ready
        for _ in range(_CALLBACKS_MAX):
            if not ready:
                return
            handle = ready.popleft()
            if not handle.cancelled():
                handle._run()
        raise RuntimeError("coroutines are looping without advancing time")

    def shut_down(self) -> None:
        """Cancel all tasks of the dead process and run them until they have ended."""
        self._is_shut_down = True
        for _ in range(_SHUTDOWN_ROUNDS_MAX):
            for task in list(self._tasks):
                task.cancel()
            self.run(lambda: None)
            if not self._tasks:
                return
        raise RuntimeError(f"tasks of a dead process do not end: {list(self._tasks)}")

    # ------------------------------------------------------------------ asyncio.AbstractEventLoop
    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> asyncio.Handle:
        handle = asyncio.Handle(callback, args, self._self, context)
        self._ready.append(handle)
        if not self._is_running and not self._is_wake_due and not self._is_shut_down:
            # Called from outside the process, so schedule an event that will run the callback.
            self._is_wake_due = True
            self._later(0.0, self._woken)
        return handle

    def _woken(self) -> None:
        self._is_wake_due = False

    def call_later(
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        return self.call_at(self.time() + delay, callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.TimerHandle:
        handle = asyncio.TimerHandle(when, callback, args, self._self, context)
        if not self._is_shut_down:
            self._later(max(0.0, when - self.time()), lambda: self._timer_due(handle))
        return handle

    def _timer_due(self, handle: asyncio.TimerHandle) -> None:
        if handle.cancelled():
            return
        left_s = handle.when() - self.time()
        if left_s > 1e-6:
            # The process's clock ran slower than true time, or was set back.
            self._later(left_s, lambda: self._timer_due(handle))
        else:
            self._ready.append(handle)

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        """Do nothing: a cancelled timer is skipped when it is due."""

    def time(self) -> float:
        return self._clock.monotonic()

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self._self)

    def create_task(
        self, coro: Coroutine[Any, Any, Any], *, name: str | None = None, context: Context | None = None
    ) -> asyncio.Task[Any]:
        task = asyncio.Task(coro, loop=self._self, name=name or "task", context=context)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop)
        return task

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if not self._is_shut_down:
            self._on_error(error if isinstance(error, BaseException) else RuntimeError(context["message"]))

    def get_debug(self) -> bool:
        """Return False, because debug mode changes which calls are made and when."""
        return False

    def is_running(self) -> bool:
        return self._is_running

    def is_closed(self) -> bool:
        return self._is_shut_down
