"""A child process that cannot outlive its parent, even if the child is hung or stopped and the parent is killed.

The lifeline is a pipe whose write end only the parent holds. When it closes, the child's process group gets SIGKILL: on
Linux from the kernel, and elsewhere from a shell that waits at the read end.
"""

import fcntl
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from typing import Any, Final

from runtime.system import USES_LINUX

_WATCH: Final = ("/bin/sh", "-c", 'trap "" HUP INT TERM; read -r line; kill -s KILL -- "-$1"', "trizone-lifeline")


class TiedProcess(subprocess.Popen[bytes]):
    """A child process in its own session, killed when this process exits. Call `wait` to release its lifeline."""

    def __init__(self, command: Sequence[str], *, pass_fds: Sequence[int] = (), **options: Any) -> None:
        """`options` are passed to Popen. Raises OSError."""
        watched, held = os.pipe()
        self.lifeline = os.fdopen(held, "wb", buffering=0)
        self._watcher: subprocess.Popen[bytes] | None = None
        try:
            super().__init__(command, pass_fds=[*pass_fds, watched], start_new_session=True, **options)
            self._watch(watched)
        except BaseException:
            self.lifeline.close()
            raise
        finally:
            os.close(watched)

    def _watch(self, watched: int) -> None:
        if sys.platform == "linux" and USES_LINUX:
            fcntl.fcntl(watched, fcntl.F_SETOWN, -self.pid)
            fcntl.fcntl(watched, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(watched, fcntl.F_SETFL, os.O_ASYNC)
            return
        try:
            self._watcher = subprocess.Popen(
                [*_WATCH, str(self.pid)],
                stdin=watched,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
            )
        except OSError:
            with self:
                self.kill()
            raise

    def poll(self) -> int | None:
        return None if super().poll() is None else self.wait()

    def wait(self, timeout: float | None = None) -> int:
        status = super().wait(timeout)
        # The pid can now be given to another process, which the watcher must not kill.
        if self._watcher is not None:
            self._watcher.kill()
            self._watcher.wait()
        self.lifeline.close()
        return status
