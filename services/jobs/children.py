"""A child process that cannot outlive this one: a router's worker, a worker's function.

Its standard input is a socket for both directions, at whose end it is to exit. Invariant: the child and its process
group are killed when this process ends in whatever way, even if the child hangs.
"""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import weakref
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from runtime.system.lifeline import TiedProcess


class Child:
    """Made in a thread, for starting a program waits for the disk. One that is dropped is killed."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        """`options` are Popen's. Raises OSError."""
        self.channel, theirs = socket.socketpair()
        with theirs:
            self.process = TiedProcess(command, stdin=theirs.fileno(), **options)
        weakref.finalize(self, self.process.lifeline.close)
        self.channel.setblocking(False)

    async def end(self) -> int:
        """Kill what is left of it; its exit status. Called once."""
        # Before it is reaped: until then its id is nobody else's.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.channel.close()
        return await asyncio.to_thread(self.process.wait)
