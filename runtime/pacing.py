"""Pauses shorter than a millisecond on the event loop.

Used by a node's gRPC streams between two frames, when replication.pacing_us says so. uvloop's and asyncio's timers have
millisecond resolution (uvloop turns 0.5 ms into none at all), which is too coarse: a Linux timerfd fires on time. One
pacer serves all streams of the process: pauses that overlap end together. Invariant: a waiter is always woken, at the
latest by `close`.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable

from runtime.system.machine import open_timer


class Pacer:
    """`await pause()` takes at most `pause_us` microseconds; 0 means no pause."""

    def __init__(self, pause_us: int) -> None:
        self._pause_us = pause_us
        self._waiters: list[asyncio.Future[None]] = []
        self._loop = asyncio.get_running_loop()
        self._timer = open_timer(pause_us) if pause_us else None
        if self._timer is not None:
            self._loop.add_reader(self._timer.handle, self._fired, self._timer.handle)

    @property
    def is_on(self) -> bool:
        """Whether there are pauses at all."""
        return self._pause_us > 0

    async def pause(self) -> None:
        """Wait until the current pause is over."""
        if not self._pause_us:
            return
        waiter: asyncio.Future[None] = self._loop.create_future()
        self._add(waiter)
        await waiter

    def call_later(self, callback: Callable[[], None]) -> None:
        """Call `callback` when the current pause is over."""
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
        """Wake everyone and release the timer."""
        self._wake()
        if self._timer is not None:
            self._loop.remove_reader(self._timer.handle)
            os.close(self._timer.handle)
            self._timer = None
            self._pause_us = 0
