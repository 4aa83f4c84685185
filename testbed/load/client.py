"""The clients of one worker: each waits for an operation to be due, sends it, has the answer counted, and goes on.

Run by testbed.load.worker. Invariants: a client has one operation under way; when `run` returns every operation has
been counted, also those that were due and never sent.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence

from runtime.pacing import Pacer
from testbed.load.drivers.base import ON_RETRIED, CallFailed, Driver
from testbed.load.generator import CONDITION_FAILED, Generator, Operation, Request, Table, acknowledged_inserts
from testbed.load.ledger import ABSENT, UNKNOWN, WRITTEN, Ledger
from testbed.load.recorder import Recorder
from testbed.load.result import NO_CLIENT, NOT_SENT
from testbed.load.schedule import Schedule
from testbed.load.throttling import unprocessed_items

# An open loop's due operations are sent at this step when the next is near: far below a millisecond.
TICK_US = 200
# Timers of the event loop are exact to a millisecond only.
COARSE_S = 0.002
# After the end of an open loop its late operations are still sent for so long.
LATE_S = 5.0
# A closed loop would ask a dead endpoint thousands of times a second.
NO_CONNECTION_PAUSE_S = 0.05


class Dispatcher:
    """Hands the due operations of a schedule to the clients that wait, first come, first served."""

    def __init__(self, schedule: Schedule, now: Callable[[], float]) -> None:
        self._schedule = schedule
        self._now = now
        self._waiting: deque[asyncio.Future[float | None]] = deque()
        self._wanted = asyncio.Event()

    async def next(self) -> float | None:
        """When the caller's operation was due; None when the run is over."""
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
        """Wake clients when something is due, until nothing will be."""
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
        """Nobody gets another operation by waiting."""
        while self._waiting:
            waiter = self._waiting.popleft()
            if not waiter.done():
                waiter.set_result(None)


class Clients:
    """All clients of one worker."""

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
        """Until the schedule is over; what is late then is sent until `late_until_s`."""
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
            # Cancelled is how they end; anything else is a defect, and the run is not what it seems.
            if isinstance(error, Exception):
                raise error

    def stop(self) -> None:
        """End as soon as everybody has an answer."""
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
            self._recorder.failed(NOT_SENT, now_s, now_s, NO_CLIENT)

    async def _client(self, number: int, dispatcher: Dispatcher) -> None:
        def retried(reason: str) -> None:
            assert due_s is not None, "only operations are retried"
            self._recorder.retried(operation.kind, due_s, self._now(), reason)

        ON_RETRIED.set(retried)
        while (due_s := await dispatcher.next()) is not None:
            operation = self._generator.next()
            if not await self._perform(number, operation, due_s):
                await asyncio.sleep(NO_CONNECTION_PAUSE_S)

    async def _perform(self, client: int, operation: Operation, due_s: float) -> bool:
        """One operation; False when no endpoint took it."""
        for request in operation.requests:
            try:
                response = await self._driver.call(client, request.action, request.body)
            except CallFailed as failed:
                self._failed(operation.kind, request, due_s, failed)
                return not failed.code.startswith(NOT_SENT)
            self._generator.on_success(request, response)
            if self._ledger is not None:
                self._record_writes(self._ledger, request, acknowledged_inserts(request, response, self._table))
            if items := unprocessed_items(response):
                self._recorder.done_in_part(operation.kind, due_s, self._now(), items)
                return True
        self._recorder.done(operation.kind, due_s, self._now())
        return True

    def _failed(self, kind: str, request: Request, due_s: float, failed: CallFailed) -> None:
        self._generator.on_failure(request, failed.code, failed.response)
        if self._ledger is not None:
            for number in request.inserts:
                self._ledger.insert(number, UNKNOWN if failed.is_unknown else ABSENT)
            if failed.is_unknown:
                for number in request.updates:
                    self._ledger.update(number, is_known=False)
        self._recorder.failed(kind, due_s, self._now(), failed.code, failed.throttling_reason)
        if failed.message and failed.code != CONDITION_FAILED:
            self.first_messages.setdefault(failed.code, failed.message)
            if failed.throttling_reason:
                self.first_messages.setdefault(failed.throttling_reason, failed.message)

    @staticmethod
    def _record_writes(ledger: Ledger, request: Request, inserted: Sequence[int]) -> None:
        written = frozenset(inserted)
        for number in request.inserts:
            # Nobody promises that what a batch left out has had no effect.
            ledger.insert(number, WRITTEN if number in written else UNKNOWN)
        for number in request.updates:
            ledger.update(number, is_known=True)
