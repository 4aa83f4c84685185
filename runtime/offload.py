"""A worker thread for work that would block the event loop, such as compressing or parsing large bodies.

Invariants: jobs run one at a time in the order of submission, the queue is bounded, and each result or exception is
delivered on the event loop.
"""

import queue
import threading
import time
from collections.abc import Callable
from typing import Any, Protocol


def yield_core() -> None:
    """Pause a worker thread briefly, so that a request that waits for its core need not wait a whole time slice."""
    time.sleep(1e-6)


class Loop(Protocol):
    """The part of the event loop that delivers results."""

    def call_soon_threadsafe(self, callback: Callable[..., object], *args: Any) -> object: ...


class Offload:
    """Runs jobs in one thread, which is started when the first job is submitted."""

    def __init__(self, loop: Loop, name: str, *, waiting_max: int) -> None:
        self._loop = loop
        self._name = name
        self._waiting_max = waiting_max
        self._waiting = 0
        self._work: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    def run[T](
        self, work: Callable[[], T], on_done: Callable[[T | Exception], None], *, may_refuse: bool = True
    ) -> bool:
        """Run `work` in the thread, then call `on_done` on the loop with its result or exception.

        Returns False and does nothing if `waiting_max` jobs are waiting. Pass `may_refuse=False` only to finish work
        that was accepted earlier, so that the queue stays bounded.
        """
        if may_refuse and self._waiting >= self._waiting_max:
            return False
        self._waiting += 1

        def finish(result: T | Exception) -> None:
            self._waiting -= 1
            on_done(result)

        def job() -> None:
            result: T | Exception
            try:
                result = work()
            except Exception as error:
                result = error
            self._loop.call_soon_threadsafe(finish, result)

        self._work.put(job)
        if self._thread is None:
            self._thread = threading.Thread(target=self._serve, name=self._name, daemon=True)
            self._thread.start()
        return True

    @property
    def is_current_thread(self) -> bool:
        return threading.current_thread() is self._thread

    def close(self) -> None:
        """Wait for the submitted jobs and stop the thread. No job may be submitted afterwards."""
        if self._thread is not None:
            self._work.put(None)
            self._thread.join()

    def _serve(self) -> None:
        while (job := self._work.get()) is not None:
            job()
            # Otherwise the job and everything it references would stay alive until the next job arrives.
            del job
