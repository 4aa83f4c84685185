"""Stops a server process on SIGTERM, on SIGINT, or when one of its background tasks fails."""

from __future__ import annotations

import asyncio
import signal


class StopRequest:
    """Waits for a reason to stop. Creating it installs the signal handlers on the running loop."""

    def __init__(self) -> None:
        self._requested = asyncio.Event()
        self.exit_status = 0
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self._requested.set)

    def fail(self, _error: BaseException) -> None:
        """Stop with exit status 1. Pass this to a TaskOwner, which logs the error."""
        self.exit_status = 1
        self._requested.set()

    async def wait(self) -> None:
        await self._requested.wait()
