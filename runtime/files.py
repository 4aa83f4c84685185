"""Bounded reads and atomic replacement of small files, file extensions, and the free space on a disk."""

import errno
import os
from pathlib import Path

from runtime.system.files import sync_file, sync_folder

UNLIMITED_BYTES = 1 << 62
# The limit for files that people write, such as settings, scenarios and policies.
FILE_BYTES_MAX = 1 << 20


def format_extension(path: Path) -> str:
    """Return the extension that names the format, ignoring compression: `.csv` for `stock.CSV.gz`."""
    return (path.with_suffix("") if path.suffix.lower() in (".gz", ".zst") else path).suffix.lower()


def too_large(path: Path, bytes_max: int) -> OSError:
    return OSError(errno.EFBIG, f"the file is larger than {bytes_max >> 20:,} MiB", str(path))


def read_limited(path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Return the content of a file, pipe or device. Raises OSError, also if there is more than `bytes_max`."""
    with path.open("rb") as file:
        if len(data := file.read(bytes_max + 1)) > bytes_max:
            raise too_large(path, bytes_max)
    return data


def write_atomically(path: Path, text: str | bytes, mode: int = 0o644) -> None:
    """Replace `path` with `text`. Readers see either the old or the new content, even after a power failure."""
    # Each writer has its own temporary file, because several may replace `path` at once.
    temporary = path.with_name(f"{path.name}.new-{os.urandom(4).hex()}")
    # Create the file with its final mode, so that a secret is never readable by others.
    handle = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with os.fdopen(handle, "wb") as file:
            file.write(text.encode() if isinstance(text, str) else text)
            file.flush()
            sync_file(file.fileno())
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_folder(path.parent)


def is_finder_file(name: str) -> bool:
    """Whether macOS creates files of this name automatically: Finder's view settings or another file's attributes."""
    return name == ".DS_Store" or name.startswith("._")


def is_empty(directory: Path) -> bool:
    """Whether a directory is missing or has only what a new file system or Finder puts there."""
    try:
        return all(entry.name == "lost+found" or is_finder_file(entry.name) for entry in directory.iterdir())
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def is_mounted_read_only(folder: Path) -> bool:
    # A link is not followed, because it may lead to a network disk that hangs.
    return not os.path.islink(folder) and os.path.isdir(folder) and bool(os.statvfs(folder).f_flag & os.ST_RDONLY)


def total_bytes(folder: Path) -> int:
    """Return the size of the file system that holds `folder`, or UNLIMITED_BYTES if it is unknown."""
    try:
        found = os.statvfs(folder)
    except OSError:
        return UNLIMITED_BYTES
    return found.f_blocks * found.f_frsize or UNLIMITED_BYTES


def free_bytes(folder: Path) -> int:
    """Return the free space on the file system that holds `folder`, or UNLIMITED_BYTES if it is unknown."""
    try:
        found = os.statvfs(folder)
    except OSError:
        return UNLIMITED_BYTES
    # Some network file systems, and a tmpfs without a limit, report no size at all.
    if not found.f_blocks:
        return UNLIMITED_BYTES
    # Some of the free blocks are reserved for root.
    return (found.f_bfree if os.geteuid() == 0 else found.f_bavail) * found.f_frsize
