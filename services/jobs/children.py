"""A child process that cannot outlive its parent. Used for a router's worker, and for a worker's functions.

The child's standard input is a bidirectional socket, and the child should exit at end of file. Invariant: the child and
its process group are killed when the parent ends for any reason, even if the child hangs.
"""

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
    """A child process, killed when this object is garbage collected. The constructor blocks, so use a thread."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        """`options` are passed to Popen. Raises OSError."""
        self.channel, theirs = socket.socketpair()
        with theirs:
            self.process = TiedProcess(command, stdin=theirs.fileno(), **options)
        weakref.finalize(self, self.process.lifeline.close)
        self.channel.setblocking(False)

    async def end(self) -> int:
        """Kill the child and its process group, and return its exit status. Call this only once."""
        # Kill before reaping, because the process id cannot be reused until then.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.channel.close()
        return await asyncio.to_thread(self.process.wait)
