"""Atomic replacement of small files."""

from __future__ import annotations

import os
from pathlib import Path


def write_whole(path: Path, text: str, mode: int = 0o644) -> None:
    """Replace `path` with `text` so that a reader, or a power cut, sees the old file or the new one."""
    beside = path.with_name(path.name + ".new")
    # A secret must not be readable for a moment either: the file is made with its mode, and never one left from before.
    beside.unlink(missing_ok=True)
    with os.fdopen(os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    beside.replace(path)
    sync_folder(path.parent)


def sync_folder(folder: Path) -> None:
    """Make the creation, renaming and deletion of the files in `folder` durable."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


def is_empty(directory: Path) -> bool:
    """Whether a directory is missing or has no more than a new file system has."""
    try:
        return all(entry.name == "lost+found" for entry in directory.iterdir())
    except OSError as error:
        return isinstance(error, FileNotFoundError)
