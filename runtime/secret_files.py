"""Small files that hold keys, and an in-memory implementation for tests and the simulation."""

import fcntl
import os
import stat
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from runtime.files import read_limited, write_atomically


class SecretFile(Protocol):
    @property
    def name(self) -> str:
        """The file's name in error messages."""
        ...

    def read(self) -> str | None:
        """Return the content, or None if the file does not exist. Raises OSError."""
        ...

    def update(self, change: Callable[[str | None], str]) -> None:
        """Atomically and durably replace the content with `change(content)`. Raises OSError."""
        ...


class DiskSecretFile:
    """A file that only its owner can read. Several processes may update it concurrently."""

    def __init__(self, path: Path, *, is_limited: bool = True) -> None:
        self._read = read_limited if is_limited else Path.read_bytes
        self.path = path
        self.name = str(path)

    def read(self) -> str | None:
        try:
            # Editors on Windows add a byte order mark.
            return self._read(self.path).decode("utf-8-sig", "replace")
        except FileNotFoundError:
            return None

    def update(self, change: Callable[[str | None], str]) -> None:
        # Replace the target of a symbolic link, not the link.
        path = self.path.resolve()
        path.parent.mkdir(mode=stat.S_IRWXU, parents=True, exist_ok=True)
        folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(folder, fcntl.LOCK_EX)
            before = self.read()
            if (after := change(before)) != before:
                write_atomically(path, after, stat.S_IRUSR | stat.S_IWUSR)
        finally:
            os.close(folder)


class MemorySecretFile:
    def __init__(self, text: str | None = None, name: str = "memory") -> None:
        self.text = text
        self.name = name

    def read(self) -> str | None:
        return self.text

    def update(self, change: Callable[[str | None], str]) -> None:
        self.text = change(self.text)
