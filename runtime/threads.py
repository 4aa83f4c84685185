"""Lets coroutines make blocking calls to files and object stores.

Invariant: a call that hangs occupies only one thread and, unlike a call in an executor, does not delay process exit.
"""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any, Final, Protocol

THREADS_MAX: Final = 8
# A call waits for a free thread for at most this multiple of its timeout.
WAIT_TIMEOUTS_MAX: Final = 4


class RunBlocking(Protocol):
    """The signature of `Threads.run`, which the simulation replaces."""

    def __call__[T](self, work: Callable[..., T], /, *arguments: Any) -> Awaitable[T]: ...


async def run_within[T](offload: RunBlocking, timeout_s: float, work: Callable[..., T], /, *arguments: Any) -> T:
    """Run `work` in a thread. Raises TimeoutError if it runs for longer than `timeout_s`.

    The wait for a free thread has its own, longer timeout. If that expires, TimeoutError is raised and `work` never
    runs.
    """
    now_s, wait_s = asyncio.get_running_loop().time, WAIT_TIMEOUTS_MAX * timeout_s
    deadline_s, reason = now_s() + wait_s, f"was still busy with earlier calls after {wait_s:g} s"

    def timed() -> T:
        nonlocal deadline_s, reason
        deadline_s, reason = now_s() + timeout_s, f"did not respond within {timeout_s:g} s"
        return work(*arguments)

    running = asyncio.ensure_future(offload(timed))
    try:
        while (left_s := deadline_s - now_s()) > 0:
            if (await asyncio.wait([running], timeout=min(left_s, timeout_s)))[0]:
                return running.result()
        raise TimeoutError(reason)
    finally:
        running.cancel()


class Threads:
    def __init__(self) -> None:
        self._free = asyncio.Semaphore(THREADS_MAX)

    async def run[T](self, work: Callable[..., T], /, *arguments: Any) -> T:
        """Run `work` in a thread and return its result. The work continues even if the caller is cancelled."""
        result: Future[T] = Future()

        def job() -> None:
            try:
                result.set_result(work(*arguments))
            except BaseException as error:
                result.set_exception(error)

        await self._free.acquire()
        ended = asyncio.wrap_future(result)
        ended.add_done_callback(self._ended)
        threading.Thread(target=job, name="blocking", daemon=True).start()
        # asyncio.shield would report a failure after a cancellation as an unhandled exception.
        await asyncio.wait([ended])
        return ended.result()

    def _ended(self, ended: asyncio.Future[Any]) -> None:
        self._free.release()
        # Mark the exception as retrieved. Otherwise the loop would log it if the caller was cancelled.
        ended.exception()
