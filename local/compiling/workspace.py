"""The directory in which a build works. Invariant: only one build of an installation runs at a time."""

import fcntl
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from runtime.compiled import folder_of

_LOCK, _WORK = ".lock", ".work"


@contextmanager
def workspace(root: Path, echo: Callable[[str], None]) -> Iterator[Path]:
    """Wait for any running build, then yield an empty directory on the extensions' file system. Raises OSError."""
    parent = folder_of(root).parent
    parent.mkdir(exist_ok=True)
    with (parent / _LOCK).open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            echo("waiting for another process that is compiling")
            fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(parent / _WORK, ignore_errors=True)
        (parent / _WORK).mkdir(exist_ok=True)
        try:
            # A new name each time, because a child of a killed build may still be writing its files.
            yield Path(tempfile.mkdtemp(dir=parent / _WORK))
        finally:
            shutil.rmtree(parent / _WORK, ignore_errors=True)


def remove_leftovers(root: Path) -> None:
    """Remove the files of a killed build, unless another build is running."""
    parent = folder_of(root).parent
    with suppress(OSError), (parent / _LOCK).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(parent / _WORK, ignore_errors=True)
