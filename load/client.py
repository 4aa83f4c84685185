"""The clients of one worker. Each waits until an operation is due, sends it and records the result, in a loop.

Invariants: a client has at most one operation in flight. When `run` returns, every operation has been counted,
including those that were due but never sent.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence

from load.drivers.base import ON_RETRIED, CallFailed, Driver
from load.generator import CONDITION_FAILED, Generator, Operation, Request, Table, acknowledged_inserts
from load.ledger import ABSENT, UNKNOWN, WRITTEN, Ledger
from load.recorder import Recorder
from load.result import NO_CLIENT, NOT_SENT
from load.schedule import Schedule
from load.throttling import unprocessed_items
from runtime.pacing import Pacer

# The polling interval of an open loop when the next operation is almost due.
TICK_US = 200
# Waits shorter than this poll every TICK_US, because event loop timers are only accurate to a millisecond.
COARSE_S = 0.002
# How long an open loop keeps sending overdue operations after the run has ended.
LATE_S = 5.0
# Without a pause, a closed loop would try a dead endpoint thousands of times per second.
NO_CONNECTION_PAUSE_S = 0.05


class Dispatcher:
    """Assigns the due operations of a schedule to waiting clients, in FIFO order."""

    def __init__(self, schedule: Schedule, now: Callable[[], float]) -> None:
        self._schedule = schedule
        self._now = now
        self._waiting: deque[asyncio.Future[float | None]] = deque()
        self._wanted = asyncio.Event()

    async def next(self) -> float | None:
        """Wait for an operation and return the time at which it was due, or None if the run is over."""
        now_s = self._now()
        if not self._waiting and (due_s := self._schedule.take(now_s)) is not None:
            return due_s
        if self._schedule.is_over(now_s):
            return None
        waiter: asyncio.Future[float | None] = asyncio.get_running_loop().create_future()
        self._waiting.append(waiter)
        self._wanted.set()
        return await waiter

    async def run(self) -> None:
        """Wake waiting clients as operations become due, until the schedule is over."""
        pacer = Pacer(TICK_US)
        try:
            while not self._schedule.is_over(self._now()):
                if not self._waiting:
                    self._wanted.clear()
                    await self._wanted.wait()
                gap_s = self._schedule.next_s() - self._now()
                if gap_s > COARSE_S:
                    await asyncio.sleep(min(gap_s - COARSE_S / 2, 0.1))
                elif gap_s > 0:
                    await pacer.pause()
                while self._waiting and (due_s := self._schedule.take(self._now())) is not None:
                    self._waiting.popleft().set_result(due_s)
        finally:
            pacer.close()
            self.end()

    def end(self) -> None:
        """Release all waiting clients without an operation."""
        while self._waiting:
            waiter = self._waiting.popleft()
            if not waiter.done():
                waiter.set_result(None)


class Clients:
    def __init__(
        self,
        driver: Driver,
        generator: Generator,
        table: Table,
        recorder: Recorder,
        ledger: Ledger | None,
        now: Callable[[], float],
    ) -> None:
        self._driver = driver
        self._generator = generator
        self._table = table
        self._recorder = recorder
        self._ledger = ledger
        self._now = now
        self._schedule: Schedule | None = None
        self._stopped = asyncio.Event()
        self.first_messages: dict[str, str] = {}

    async def run(self, schedule: Schedule, clients: int, late_until_s: float) -> None:
        """Run `clients` clients until the schedule is over. Overdue operations are still sent until `late_until_s`."""
        self._schedule = schedule
        dispatcher = Dispatcher(schedule, self._now)
        waking = asyncio.create_task(dispatcher.run())
        late = asyncio.create_task(self._drop_overdue(schedule, late_until_s))
        try:
            async with asyncio.TaskGroup() as group:
                for number in range(clients):
                    group.create_task(self._client(number, dispatcher))
        finally:
            for task in (waking, late):
                task.cancel()
            ended = await asyncio.gather(waking, late, return_exceptions=True)
        for error in ended:
            # These tasks normally end by cancellation. Any other error is a bug that invalidates the run.
            if isinstance(error, Exception):
                raise error

    def stop(self) -> None:
        """End the run as soon as the operations in flight have completed."""
        if self._schedule is not None:
            self._schedule.stop(self._now())
        self._stopped.set()

    async def _drop_overdue(self, schedule: Schedule, late_until_s: float) -> None:
        try:
            async with asyncio.timeout(late_until_s - self._now()):
                await self._stopped.wait()
        except TimeoutError:
            pass
        now_s = self._now()
        for _ in range(schedule.drop()):
            self._recorder.failed(NOT_SENT, now_s, NO_CLIENT)

    async def _client(self, number: int, dispatcher: Dispatcher) -> None:
        def retried(reason: str) -> None:
            self._recorder.retried(operation.kind, self._now(), reason)

        ON_RETRIED.set(retried)
        while (due_s := await dispatcher.next()) is not None:
            operation = self._generator.next()
            if not await self._perform(number, operation, due_s):
                await asyncio.sleep(NO_CONNECTION_PAUSE_S)

    async def _perform(self, client: int, operation: Operation, due_s: float) -> bool:
        """Run and record one operation. Returns False if it could not be sent to any endpoint."""
        for request in operation.requests:
            try:
                response = await self._driver.call(client, request.action, request.body)
            except CallFailed as failed:
                self._failed(operation.kind, request, failed)
                return not failed.code.startswith(NOT_SENT)
            self._generator.on_success(request, response)
            if self._ledger is not None:
                self._record_writes(self._ledger, request, acknowledged_inserts(request, response, self._table))
            if items := unprocessed_items(response):
                self._recorder.done_in_part(operation.kind, self._now(), items)
                return True
        self._recorder.done(operation.kind, due_s, self._now())
        return True

    def _failed(self, kind: str, request: Request, failed: CallFailed) -> None:
        self._generator.on_failure(request, failed.code, failed.response)
        if self._ledger is not None:
            for number in request.inserts:
                self._ledger.insert(number, UNKNOWN if failed.is_unknown else ABSENT)
            if failed.is_unknown:
                for number in request.updates:
                    self._ledger.update(number, is_known=False)
        is_unknown = failed.is_unknown and bool(request.inserts or request.updates)
        self._recorder.failed(kind, self._now(), failed.code, failed.throttling_reason, is_unknown=is_unknown)
        if failed.message and failed.code != CONDITION_FAILED:
            self.first_messages.setdefault(failed.code, failed.message)
            if failed.throttling_reason:
                self.first_messages.setdefault(failed.throttling_reason, failed.message)

    @staticmethod
    def _record_writes(ledger: Ledger, request: Request, inserted: Sequence[int]) -> None:
        written = frozenset(inserted)
        for number in request.inserts:
            # There is no guarantee that an unprocessed item of a batch was not written.
            ledger.insert(number, WRITTEN if number in written else UNKNOWN)
        for number in request.updates:
            ledger.update(number, is_known=True)
