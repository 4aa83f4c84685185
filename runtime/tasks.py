"""Owns background tasks: it names each task, logs its failure, and waits for it on shutdown.

Invariant: every task has an owner that closes it, and no task fails silently. In a node or a router, an unexpected
failure stops the process through `on_failure`.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from runtime.logs import get_logger

log = get_logger()


class TaskOwner:
    """Starts background tasks, and cancels all of them in `close`."""

    def __init__(self, on_failure: Callable[[BaseException], None] | None = None) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._on_failure = on_failure
        self._closing = False

    def start(self, name: str, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        task = asyncio.get_running_loop().create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            return
        error = task.exception()
        if error is not None and not self._closing:
            try:
                log.error("task_failed", task=task.get_name(), exc_info=error)
            finally:
                # Called last, because it may end the process. Called even if logging fails, because the process must
                # not continue without this task.
                if self._on_failure is not None:
                    self._on_failure(error)

    async def close(self) -> None:
        self._closing = True
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
