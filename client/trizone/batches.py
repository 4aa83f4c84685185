"""Runs many operations concurrently. Each is a separate call, because calls already share frames.

Used by trizone.aio. Like any other write, each item in a batch has its own request id, retries and error. Invariant: at
most AT_ONCE_MAX operations are in flight, and all of them finish before an error is raised.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from types import TracebackType
from typing import Any, Self, TypeVar

from trizone.errors import ThrottlingError
from trizone.retries import BACKOFF_S_MAX

T = TypeVar("T")

AT_ONCE_MAX = 256


class ThrottledBatch:
    """Retries the throttled operations of one batch for as long as the batch makes progress.

    The timeout of a single operation would be too short, because each operation competes with the rest of the batch for
    the table's capacity.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._succeeded_at_s = 0.0
        self._rng = random.SystemRandom()

    async def run(self, operation: Callable[..., Awaitable[T]], *args: Any, **kwargs: Any) -> T:
        """Raises ThrottlingError once no operation of the batch has succeeded for `timeout_s`."""
        now_s = asyncio.get_running_loop().time
        began_at_s = now_s()
        while True:
            try:
                result = await operation(*args, **kwargs)
            except ThrottlingError:
                pause_s = self._rng.uniform(BACKOFF_S_MAX / 2, BACKOFF_S_MAX)
                if now_s() + pause_s >= max(began_at_s, self._succeeded_at_s) + self._timeout_s:
                    raise
                await asyncio.sleep(pause_s)
            else:
                self._succeeded_at_s = now_s()
                return result


async def in_parallel(work: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run `work` concurrently and return the results in order. An error is raised after running work finishes."""
    results: dict[int, T] = {}
    todo = enumerate(work)
    errors: list[BaseException] = []

    async def worker() -> None:
        try:
            # An error from the iterator itself must also wait until the other workers finish.
            while not errors and (begun := next(todo, None)) is not None:
                number, one = begun
                results[number] = await one
        except Exception as error:
            errors.append(error)

    workers = [asyncio.create_task(worker()) for _ in range(AT_ONCE_MAX)]
    try:
        await asyncio.gather(*workers)
    finally:
        for task in workers:
            task.cancel()
    if errors:
        raise errors[0]
    return [results[number] for number in range(len(results))]


class BatchWriter:
    """Writes items in the background. The writes run concurrently, so do not write an item more than once."""

    def __init__(
        self, put: Callable[[Mapping[str, Any]], Awaitable[Any]], delete: Callable[[Mapping[str, Any]], Awaitable[Any]]
    ) -> None:
        self._put = put
        self._delete = delete
        self._slots = asyncio.Semaphore(AT_ONCE_MAX)
        self._tasks: set[asyncio.Task[None]] = set()
        self._error: Exception | None = None

    async def put(self, item: Mapping[str, Any]) -> None:
        """Start writing an item, waiting only if too many writes are in flight. Raises if an earlier write has
        failed.
        """
        await self._begin(self._put(item))

    async def delete(self, key: Mapping[str, Any]) -> None:
        """Start deleting an item, waiting only if too many writes are in flight. Raises an earlier write's error."""
        await self._begin(self._delete(key))

    async def _begin(self, write: Awaitable[Any]) -> None:
        await self._slots.acquire()
        task = asyncio.create_task(self._run(write))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        self._raise_pending_error()

    async def _run(self, write: Awaitable[Any]) -> None:
        try:
            await write
        except Exception as error:
            self._error = self._error or error
        finally:
            self._slots.release()

    def _raise_pending_error(self) -> None:
        error, self._error = self._error, None
        if error is not None:
            raise error

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        while self._tasks:
            await asyncio.gather(*self._tasks)
        if error is None:
            self._raise_pending_error()
