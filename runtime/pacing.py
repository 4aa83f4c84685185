"""Sub-millisecond pauses on the event loop.

A node's gRPC streams pause between frames if replication.pacing_us is set. The timers of uvloop and asyncio have
millisecond resolution (uvloop rounds 0.5 ms down to zero), so the pacer uses a Linux timerfd. One pacer serves all
streams of a process, and overlapping pauses end together. Invariant: every waiter is woken, at the latest by `close`.
"""

import asyncio
import os
from collections.abc import Callable

from runtime.system.machine import open_timer


class Pacer:
    """Provides pauses of at most `pause_us` microseconds. With 0, there are no pauses."""

    def __init__(self, pause_us: int) -> None:
        self._pause_us = pause_us
        self._waiters: list[asyncio.Future[None]] = []
        self._loop = asyncio.get_running_loop()
        self._timer = open_timer(pause_us) if pause_us else None
        if self._timer is not None:
            self._loop.add_reader(self._timer.handle, self._fired, self._timer.handle)

    @property
    def is_on(self) -> bool:
        return self._pause_us > 0

    async def pause(self) -> None:
        """Wait until the current pause ends, starting one if necessary."""
        if not self._pause_us:
            return
        waiter: asyncio.Future[None] = self._loop.create_future()
        self._add(waiter)
        await waiter

    def call_later(self, callback: Callable[[], None]) -> None:
        """Call `callback` when the current pause ends, starting one if necessary."""
        waiter: asyncio.Future[None] = self._loop.create_future()
        waiter.add_done_callback(lambda _: callback())
        self._add(waiter)

    def _add(self, waiter: asyncio.Future[None]) -> None:
        self._waiters.append(waiter)
        if not self._pause_us:
            self._loop.call_soon(self._wake)
        elif len(self._waiters) == 1 and not self._arm():
            self._loop.call_later(self._pause_us / 1_000_000, self._wake)

    def _arm(self) -> bool:
        return self._timer is not None and self._timer.start() == 0

    def _fired(self, handle: int) -> None:
        try:
            os.read(handle, 8)
        except BlockingIOError:
            return
        self._wake()

    def _wake(self) -> None:
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    def close(self) -> None:
        """Wake all waiters and release the timer."""
        self._wake()
        if self._timer is not None:
            self._loop.remove_reader(self._timer.handle)
            os.close(self._timer.handle)
            self._timer = None
            self._pause_us = 0
