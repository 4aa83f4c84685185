"""Blocking work for coroutines: files and object stores.

Invariant: a call that hangs holds up neither the end of the process, as one in an executor would, nor more than one
thread.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any, Final, Protocol, TypeVar

T = TypeVar("T")
THREADS_MAX: Final = 8


class RunBlocking(Protocol):
    """`Threads.run`, or what a simulation has in its place."""

    def __call__(self, work: Callable[..., T], /, *arguments: Any) -> Awaitable[T]:
        """What `work` returns or raises."""
        ...


class Threads:
    def __init__(self) -> None:
        self._free = asyncio.Semaphore(THREADS_MAX)

    async def run(self, work: Callable[..., T], /, *arguments: Any) -> T:
        """What `work` returns or raises. It goes on when the caller is cancelled."""
        result: Future[T] = Future()

        def do() -> None:
            try:
                result.set_result(work(*arguments))
            except BaseException as error:
                result.set_exception(error)

        await self._free.acquire()
        ended = asyncio.wrap_future(result)
        ended.add_done_callback(self._ended)
        threading.Thread(target=do, name="blocking", daemon=True).start()
        return await asyncio.shield(ended)

    def _ended(self, ended: asyncio.Future[Any]) -> None:
        self._free.release()
        # Or the loop would log the error of work whose caller was cancelled.
        ended.exception()
