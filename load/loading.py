"""Writes a workload's initial items before the measurement starts.

Invariants: either every item is written, or LoadingFailed gives the reason. With `once`, an item is never overwritten,
so a delayed attempt cannot undo a later update.
"""

import asyncio
from collections.abc import Callable, Iterator

from load.drivers.base import CallFailed, Driver
from load.generator import CONDITION_FAILED, Generator, Request, Table
from load.throttling import PATIENCE_S, unprocessed_items

WRITERS = 16
# Transient failures are retried for this long, to outlast an election or a restart.
RETRY_S = 30.0
PAUSE_S = 0.1


class LoadingFailed(Exception):
    """The initial items could not be written."""


class InitialLoader:
    """Writes one worker's share of the initial items."""

    def __init__(self, driver: Driver, table: Table, now: Callable[[], float]) -> None:
        self._driver = driver
        self._table = table
        self._now = now
        self.written = 0
        self.was_throttled = False
        self._progressed_s = now()

    async def run(self, generator: Generator, numbers: Iterator[int], *, once: bool) -> None:
        """Write the items with the given numbers. Raises LoadingFailed."""
        requests = generator.load(numbers, once=once)
        broken: BaseException | None = None
        try:
            async with asyncio.TaskGroup() as group:
                for writer in range(WRITERS):
                    group.create_task(self._writer(writer, requests))
        except* LoadingFailed as errors:
            broken = errors.exceptions[0]
        # Raise outside `except*`, where the error would be wrapped in an ExceptionGroup.
        if broken is not None:
            raise broken

    async def _writer(self, writer: int, requests: Iterator[Request]) -> None:
        for request in requests:
            await self._write(writer, request)

    def _count(self, items: int) -> None:
        if items:
            self.written += items
            self._progressed_s = self._now()

    async def _write(self, writer: int, request: Request) -> None:
        """Send a request until all its items are written, retrying unprocessed items and transient failures."""
        until_s = self._now() + RETRY_S
        body, left, maybe_written = request.body, len(request.inserts), False
        while True:
            try:
                response = await self._driver.call(writer, request.action, body)
            except CallFailed as failed:
                if failed.code == CONDITION_FAILED and maybe_written:
                    self._count(left)
                    return
                if failed.code == CONDITION_FAILED:
                    reason = f"table {self._table.name} has items from an earlier run; use an empty table with --verify"
                    raise LoadingFailed(reason) from failed
                is_transient = failed.is_unknown or failed.code.startswith("not sent")
                if failed.throttling_reason:
                    self.was_throttled = True
                    self._require_progress(f"it is throttled ({failed.throttling_reason})")
                    until_s = self._now() + RETRY_S
                elif not is_transient or self._now() > until_s:
                    raise LoadingFailed(f"{request.action}: {failed}") from failed
                maybe_written = maybe_written or failed.is_unknown
            else:
                unprocessed = unprocessed_items(response)
                self._count(left - unprocessed)
                if not unprocessed:
                    return
                body, left = {"RequestItems": response["UnprocessedItems"]}, unprocessed
                self._require_progress("it leaves them unprocessed")
                until_s = self._now() + RETRY_S
            await asyncio.sleep(PAUSE_S)

    def _require_progress(self, cause: str) -> None:
        """Raise LoadingFailed if no request of this loader has succeeded for PATIENCE_S."""
        if self._now() > self._progressed_s + PATIENCE_S:
            raise LoadingFailed(f"table {self._table.name} has accepted no items for {PATIENCE_S:g} s: {cause}")
