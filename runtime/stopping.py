"""Stops a server process on SIGTERM or SIGINT, when a background task fails, or when its directory is gone."""

import asyncio
import os
import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from runtime.logs import get_logger

WATCH_INTERVAL_S: Final = 0.5


@contextmanager
def exiting_without(identity: Path) -> Iterator[None]:
    """Exit with status 1 if, during the block, the file that identifies a directory disappears or changes."""
    content, ended = identity.read_bytes(), threading.Event()

    def watch() -> None:
        while not ended.wait(WATCH_INTERVAL_S):
            # Other errors, such as too many open files, say nothing about the directory.
            with suppress(OSError):
                with suppress(FileNotFoundError, NotADirectoryError):
                    if identity.read_bytes() == content:
                        continue
                if not ended.is_set():
                    reason = f"{identity.parent} was deleted, moved or replaced while this process was running"
                    with suppress(OSError):
                        get_logger().error("directory_gone", reason=reason)
                    os._exit(1)

    threading.Thread(target=watch, name="directory-watch", daemon=True).start()
    try:
        yield
    finally:
        ended.set()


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
