"""An object store that keeps objects as files in a directory, which several processes may share.

Invariants: a file is written under a temporary name, synced and then renamed. No object name escapes the directory,
although symlinks that its owner created are followed. If the directory disappears, the store is treated as an unmounted
disk and not as empty.
"""

import errno
import os
import stat
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from runtime.files import is_finder_file
from runtime.system.files import sync_file, sync_folder
from services.archive.stores import (
    READ_ONLY_ADVICE,
    BadName,
    ObjectInfo,
    ObjectMissing,
    StoreRefused,
    StoreUnavailable,
    check_name,
    check_prefix,
    stream_of,
)

PARTIAL_PREFIX: Final = ".trizone-partial-"
# A partial file that has not been modified for this long was left by a killed process.
PARTIAL_AGE_S_MAX: Final = 600
# The directory may share its disk with nodes, which stop when the disk is full. The store therefore leaves this much
# free, or a fifth of a smaller disk.
RESERVE_BYTES: Final = 1 << 30
# Small objects may use most of the reserve: manifests and shipped changes let nodes delete tables and stream records.
SMALL_OBJECT_BYTES: Final = 256 * 1024
SMALL_RESERVE_BYTES: Final = 32 << 20
_FILE_NAME_BYTES_MAX: Final = 255
_RENAME_ATTEMPTS_MAX: Final = 100
_NO_SUCH_FILE: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_DENIED: Final = frozenset({errno.EACCES, errno.EPERM, errno.EROFS})

# The total, used and free bytes of the disk that holds a directory, as in shutil.disk_usage.
DiskUsage = Callable[[Path], tuple[int, int, int]]


class FolderStore:
    """An ObjectStore in a local directory. The first `put` creates the directory."""

    def __init__(
        self,
        root: Path,
        seen_file: Path | None = None,
        disk_usage: DiskUsage | None = None,
        names_in: Callable[[Path], list[str]] = os.listdir,
    ) -> None:
        """`seen_file` records that the directory has existed, so that no later process recreates it on an empty mount
        point. With `disk_usage`, `put` raises StoreUnavailable instead of using the disk's reserve.
        """
        self._disk_usage = disk_usage
        self._names_in = names_in
        self._seen_file = seen_file
        self._root = root
        self._was_seen = False

    def __str__(self) -> str:
        return str(self._root)

    def exists(self) -> bool:
        """Whether the directory was created. Raises StoreUnavailable if it has disappeared or is not a directory."""
        with self._translated():
            try:
                os.close(os.open(self._root, os.O_RDONLY | os.O_DIRECTORY))
            except FileNotFoundError:
                if self._was_seen or self._root.is_symlink() or (self._seen_file and self._seen_file.exists()):
                    # stat() raises, unless another thread has just created the directory.
                    self._root.stat()
                return False
        if self._seen_file and not self._was_seen:
            with suppress(OSError):
                self._seen_file.touch()
        self._was_seen = True
        return True

    def create(self) -> None:
        """Create the directory if it never existed. Raises StoreUnavailable if it existed and has disappeared."""
        if self.exists():
            return
        with self._translated():
            new = [folder for folder in (self._root, *self._root.parents) if not folder.exists()]
            # Owner-only, like the data directory, because objects may contain plaintext items.
            self._root.mkdir(mode=0o700, parents=True, exist_ok=True)
            for folder in new:
                sync_folder(folder.parent)
        self.exists()

    def put(self, name: str, data: bytes) -> None:
        """Store an object. Raises BadName if a case-insensitive disk would confuse its name with another one."""
        self._check(name)
        if is_finder_file(name.rpartition("/")[2]):
            raise BadName(f"{name!r} is reserved: macOS creates files named .DS_Store and ._* on its own")
        self.create()
        if other := self._in_other_case(name):
            raise BadName(f"{name!r} collides with {other!r}, because the disk of {self} ignores case in names")
        self._check_space(len(data))
        # All partial files are in the root, so that those of a killed process can be found without walking the tree.
        partial = self._root / f"{PARTIAL_PREFIX}{uuid.uuid4().hex}"
        with self._translated():
            try:
                with partial.open("xb") as file:
                    # Use the file system's clock, which may be that of another machine.
                    self._remove_partials(before_s=os.fstat(file.fileno()).st_mtime - PARTIAL_AGE_S_MAX)
                    file.write(data)
                    file.flush()
                    sync_file(file.fileno())
                self._rename(partial, name)
            finally:
                partial.unlink(missing_ok=True)
            self._sync_folders(name)

    def get(self, name: str) -> bytes:
        with self._translated(), self._file(name) as file:
            return file.read()

    def open(self, name: str) -> BinaryIO:
        with self._translated():
            return stream_of(self._file(name), self._translated)

    def list(self, prefix: str) -> Iterator[ObjectInfo]:
        check_prefix(prefix)
        _check_parts(prefix)
        folder, slash, begin = prefix.rpartition("/")
        if self.exists() and not self._in_other_case(folder):
            with self._translated():
                yield from self._walk(folder + slash, begin, frozenset())

    def delete(self, name: str) -> None:
        """Delete an object, and any directories that become empty."""
        self._check(name)
        with self._translated():
            if not self._is_object(name) or self._in_other_case(name):
                return
            with self._unless_missing():
                (self._root / name).unlink()
            with suppress(OSError):
                for folder in Path(name).parents[:-1]:
                    (self._root / folder).rmdir()
            # Without a sync, a power failure could bring back a deleted manifest without its objects.
            self._sync_folders(name)

    def _check(self, name: str) -> None:
        check_name(name)
        _check_parts(name)
        self.exists()

    def _in_other_case(self, name: str) -> str:
        """Return the existing path that a case-insensitive disk would confuse with `name` or a parent of it, or ""."""
        folder = self._root
        with self._translated(), self._unless_missing():
            for part in Path(name).parts:
                # Check both spellings first. Both rarely exist on a case-sensitive disk, which saves the listing.
                if part != part.swapcase() and all(os.path.lexists(folder / one) for one in (part, part.swapcase())):
                    spellings = [one for one in self._names_in(folder) if one.casefold() == part.casefold()]
                    if spellings and part not in spellings:
                        return str((folder / spellings[0]).relative_to(self._root))
                folder /= part
        return ""

    def _check_space(self, size_bytes: int) -> None:
        if self._disk_usage is None:
            return
        with self._translated():
            total, _, free = self._disk_usage(self._root)
        is_small = size_bytes <= SMALL_OBJECT_BYTES
        needed = size_bytes + (min(SMALL_RESERVE_BYTES, total // 10) if is_small else min(RESERVE_BYTES, total // 5))
        # Some network file systems report no size at all.
        if total and free < needed:
            raise StoreUnavailable(
                f"the disk of {self} has {free >> 20} MiB free and needs at least {(needed >> 20) + 1} MiB"
            )

    def _is_object(self, name: str) -> bool:
        mode = 0
        with self._unless_missing():
            mode = (self._root / name).stat().st_mode
        # Opening a named pipe would block forever.
        return stat.S_ISREG(mode)

    def _file(self, name: str) -> BinaryIO:
        self._check(name)
        if self._is_object(name):
            with self._unless_missing():
                return (self._root / name).open("rb", buffering=0)
        raise ObjectMissing(f"{name} does not exist in {self}")

    def _rename(self, partial: Path, name: str) -> None:
        for attempts_left in reversed(range(_RENAME_ATTEMPTS_MAX)):
            try:
                for folder in reversed(Path(name).parents[:-1]):
                    with suppress(FileExistsError):
                        (self._root / folder).mkdir()
                partial.replace(self._root / name)
                return
            except FileNotFoundError:
                # A concurrent delete removed the directory while it was still empty.
                if not attempts_left:
                    raise
            except (NotADirectoryError, IsADirectoryError) as error:
                partial.stat()
                raise BadName(f"{name!r} would require a file and a directory with the same name in {self}") from error

    def _sync_folders(self, name: str) -> None:
        """Sync all parent directories of `name`, because another writer may have created one and not synced it yet."""
        for folder in Path(name).parents:
            with self._unless_missing():
                # The root is synced last, and its flush of the drive's cache covers the other directories too.
                sync_folder(self._root / folder, flushes_drive=not folder.name)

    def _remove_partials(self, before_s: float) -> None:
        for path in self._root.glob(f"{PARTIAL_PREFIX}*"):
            with suppress(OSError):
                if path.stat().st_mtime < before_s:
                    path.unlink()

    def _walk(self, folder: str, begin: str, above: frozenset[tuple[int, int]]) -> Iterator[ObjectInfo]:
        """List objects recursively. `above` identifies the ancestors of `folder`, to detect symlink cycles."""
        found = []
        with self._unless_missing(), os.scandir(self._root / folder) as entries:
            own = (self._root / folder).stat()
            if (own.st_dev, own.st_ino) in above:
                return
            above |= {(own.st_dev, own.st_ino)}
            for entry in entries:
                if entry.name.startswith(begin) and not entry.name.startswith(PARTIAL_PREFIX):
                    with self._unless_missing():
                        # With a trailing slash, a directory sorts in the same position as the object names inside it.
                        if entry.is_dir():
                            found.append(ObjectInfo(f"{folder}{entry.name}/", 0))
                        elif entry.is_file() and not is_finder_file(entry.name):
                            found.append(ObjectInfo(folder + entry.name, entry.stat().st_size))
        for one in sorted(found):
            if one.name.endswith("/"):
                yield from self._walk(one.name, "", above)
            else:
                yield one

    @contextmanager
    def _unless_missing(self) -> Iterator[None]:
        """Suppress "no such file" errors, but raise StoreUnavailable if the whole directory has disappeared."""
        try:
            yield
        except OSError as error:
            if error.errno not in _NO_SUCH_FILE:
                raise
            self.exists()

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            reason = f"the directory {self} cannot be used: {error.strerror or error}"
            if error.errno == errno.EROFS:
                reason += f". {READ_ONLY_ADVICE}"
            if error.errno in _DENIED:
                raise StoreRefused("AccessDenied", reason) from error
            raise StoreUnavailable(reason) from error


def _check_parts(name: str) -> None:
    parts = name.split("/")
    if "" in parts[:-1]:
        raise BadName(f"{name!r} must neither begin with / nor contain //")
    if any(len(part.encode()) > _FILE_NAME_BYTES_MAX for part in parts):
        raise BadName(f"{name!r} has a path component longer than {_FILE_NAME_BYTES_MAX} bytes")
    if any(part.startswith(PARTIAL_PREFIX) for part in parts):
        raise BadName(f"names that begin with {PARTIAL_PREFIX} are reserved")
