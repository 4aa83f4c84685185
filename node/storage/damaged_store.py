"""Handles a damaged store: records the damage, sets the directory aside for diagnosis, and marks the node for rebuild.

Invariants: from the moment damage is detected until the new store is marked as rebuilding, a marker file exists in or
next to the directory. A crash in between therefore cannot make a replica that lost its votes start as if it were new.
The most recent damaged store is never deleted.

    <folder>/DAMAGED                describes the damage; the node will not use this store again
    <folder>.rebuild                the next store in <folder> must be rebuilt
    <folder>.damaged-<time>         a damaged store, or a copy with a diverged replica; the newest few are kept
"""

import contextlib
import shutil
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from node.storage.damage_errors import is_bad_medium
from node.storage.errors import StoreDamaged, StoreError
from replication.log.records import JournalCorrupt
from runtime.system.files import sync_file, sync_folder

DAMAGED_FOLDERS_MAX = 3
REASON_CHARACTERS_MAX = 4000
_MARK = "DAMAGED"


class SetAsideFailed(Exception):
    """The damaged directory could not be moved aside."""


def is_damage(error: BaseException) -> bool:
    """Whether `error` means that stored data is corrupt. Other errors may go away after a restart."""
    return isinstance(error, StoreDamaged | JournalCorrupt)


def note_damage(folder: Path, reason: str) -> None:
    """Record the damage for the next start. Ignores I/O errors, because the process may be about to exit."""
    with contextlib.suppress(OSError):
        _write(folder / _MARK, reason[:REASON_CHARACTERS_MAX])


def noted_damage(folder: Path) -> str:
    """Return the damage that an earlier process recorded, or an empty string.

    Raises StoreError if the marker is unreadable for a reason other than a bad disk, such as permissions, because the
    store may then be intact and must not be set aside.
    """
    try:
        return (folder / _MARK).read_text(encoding="utf-8", errors="replace").strip() or "damaged"
    except FileNotFoundError:
        return ""
    except OSError as error:
        if is_bad_medium(error):
            return f"{folder / _MARK} exists but cannot be read: {error.strerror}"
        raise StoreError(f"cannot read {folder / _MARK}: {error.strerror}") from error


def must_rebuild(folder: Path) -> bool:
    """Whether a damaged store was set aside, and the new store that replaces it is not yet marked as rebuilding."""
    return _rebuild_marker(folder).exists()


def set_aside(folder: Path, reason: str, wall_ms: int) -> Path:
    """Write the rebuild marker, then move the damaged directory aside and return its path. Raises SetAsideFailed."""
    aside = _aside(folder, wall_ms)
    try:
        _write(_rebuild_marker(folder), reason[:REASON_CHARACTERS_MAX])
        folder.rename(aside)
        sync_folder(folder.parent)
    except OSError as error:
        raise SetAsideFailed(
            f"cannot move {folder} to {aside}: {error.strerror}; the data directory must not be a mount point"
        ) from error
    _delete_oldest(folder)
    return aside


def copy_aside(folder: Path, copy_store: Callable[[Path], None], key_file: str, wall_ms: int) -> Path:
    """Copy an open store and its key file, if any, and return the copy's path. Blocks. Raises StoreError."""
    aside = _aside(folder, wall_ms)
    copy_store(aside)
    try:
        if (folder / key_file).exists():
            with open(shutil.copy(folder / key_file, aside), "rb") as file:
                sync_file(file.fileno())
        sync_folder(aside)
        sync_folder(folder.parent)
    except OSError as error:
        raise StoreError(f"cannot copy the store to {aside}: {error.strerror}") from error
    _delete_oldest(folder)
    return aside


def rebuild_begun(folder: Path) -> None:
    """Remove the rebuild marker file. Call this only once the store itself records that it is rebuilding."""
    mark = _rebuild_marker(folder)
    if mark.exists():
        mark.unlink()
        sync_folder(mark.parent)


def _aside(folder: Path, wall_ms: int) -> Path:
    moment = datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y%m%dT%H%M%S")
    return folder.with_name(f"{folder.name}.damaged-{moment}.{wall_ms % 1000:03d}Z")


def _delete_oldest(folder: Path) -> None:
    # The timestamps have a fixed width, so the names sort from oldest to newest.
    for old in sorted(folder.parent.glob(f"{folder.name}.damaged-*"))[:-DAMAGED_FOLDERS_MAX]:
        shutil.rmtree(old, ignore_errors=True)


def _rebuild_marker(folder: Path) -> Path:
    return folder.with_name(f"{folder.name}.rebuild")


def _write(path: Path, text: str) -> None:
    with path.open("w", encoding="utf-8", errors="replace") as file:
        file.write(text + "\n")
        file.flush()
        sync_file(file.fileno())
    sync_folder(path.parent)
