"""Lets a node process do to itself what `kill -9` and `prlimit` do from outside. runtime.pauses has `kill -STOP`."""

import os
import resource
import signal


class FileSizeLimit:
    def __init__(self) -> None:
        self._original: tuple[int, int] | None = None

    def set(self, size_bytes: int) -> None:
        """Lower the limit to `size_bytes`, or restore the original limit if it is 0."""
        if size_bytes:
            soft, hard = self._original = self._original or resource.getrlimit(resource.RLIMIT_FSIZE)
            lowered = size_bytes if soft == resource.RLIM_INFINITY else min(size_bytes, soft)
            resource.setrlimit(resource.RLIMIT_FSIZE, (lowered, hard))
        elif self._original is not None:
            resource.setrlimit(resource.RLIMIT_FSIZE, self._original)
            self._original = None


def kill_process() -> None:
    """Exit as with `kill -9`, without flushing, closing or sending anything."""
    os.kill(os.getpid(), signal.SIGKILL)
