"""A child process that cannot outlive this one: a router's worker, a worker's function.

Its standard input is a socket for both directions, at whose end it is to exit. Invariant: on Linux the kernel kills the
child and its process group when this process ends in whatever way, even if the child hangs.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Any


class Child:
    """Made in a thread, for starting a program waits for the disk. One that is dropped is killed."""

    def __init__(self, command: Sequence[str], **options: Any) -> None:
        """`options` are Popen's. Raises OSError."""
        self.channel, theirs = socket.socketpair()
        watched, held = os.pipe()
        self._lifeline = os.fdopen(held, "wb")
        with theirs, os.fdopen(watched, "rb"):
            self.process: subprocess.Popen[bytes] = subprocess.Popen(
                command, stdin=theirs.fileno(), pass_fds=[watched], start_new_session=True, **options
            )
            if sys.platform == "linux":
                # The pipe signals the whole group when its other end closes; PR_SET_PDEATHSIG reaches one process.
                fcntl.fcntl(watched, fcntl.F_SETOWN, -self.process.pid)
                fcntl.fcntl(watched, fcntl.F_SETSIG, signal.SIGKILL)
                fcntl.fcntl(watched, fcntl.F_SETFL, os.O_ASYNC)
        self.channel.setblocking(False)

    async def end(self) -> int:
        """Kill what is left of it; its exit status. Called once."""
        # Before it is reaped: until then its id is nobody else's.
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self._lifeline.close()
        self.channel.close()
        return await asyncio.to_thread(self.process.wait)
