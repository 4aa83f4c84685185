"""Helpers that wait for an event or for slow work, with a timeout or a periodic check."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

CHECK_S: Final = 0.25


async def wait_for_event(event: asyncio.Event, timeout_s: float | None) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()


async def take_signal(event: asyncio.Event, timeout_s: float | None) -> None:
    """Wait until the event is set or the timeout expires, then clear the event."""
    await wait_for_event(event, timeout_s)
    event.clear()


async def await_checking[T](work: Awaitable[T], check: Callable[[], object]) -> T:
    """Await `work`, and call `check` regularly while it lasts. An exception from `check` cancels the work."""
    running = asyncio.ensure_future(work)
    try:
        while not (await asyncio.wait([running], timeout=CHECK_S))[0]:
            check()
        return running.result()
    finally:
        running.cancel()
