"""Machine-wide claims on TCP ports, and system-dependent port behavior."""

import errno
import fcntl
import os
import socket
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from runtime.system import USES_LINUX

# With SO_REUSEADDR, BSD lets a socket bind 127.0.0.1:8000 while another one listens on 0.0.0.0:8000, and the reverse.
BIND_FINDS_ALL_LISTENERS: Final = USES_LINUX
# Not TMPDIR, which on macOS differs for each user.
_CLAIMS: Final = Path("/tmp")
_PREFIX: Final = "trizone-port-"
# A newer claim file may have just been created by a process that is about to lock it.
_STALE_AFTER_S: Final = 60.0


def first_ephemeral_port() -> int | None:
    """Return the first port that the kernel assigns to outgoing connections, or None if it is unknown."""
    if USES_LINUX:
        with suppress(OSError, ValueError, IndexError):
            return int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    return None


def claim_port(port: int, held: ExitStack) -> bool:
    """Claim the port until `held` is closed or this process exits. Returns False if it is already claimed."""
    if not USES_LINUX:
        return claim_file(_CLAIMS / f"{_PREFIX}{port}", held)
    # A name in the abstract namespace needs no file, and belongs to the same network namespace as the port.
    claim = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    try:
        claim.bind(f"\0{_PREFIX}{port}")
    except OSError as error:
        claim.close()
        return error.errno != errno.EADDRINUSE
    held.enter_context(claim)
    return True


def claim_file(path: Path, held: ExitStack) -> bool:
    """Lock an empty file until `held` is closed, which also removes it. Returns False if it is already locked.

    The file is opened read-only, because it may belong to another user.
    """
    try:
        with open(path, "xb") as created:
            os.fchmod(created.fileno(), 0o444)
    except FileExistsError:
        pass
    except OSError:
        # A sandbox may deny access to the directory. The caller still probes the port.
        return True
    with suppress(OSError), ExitStack() as opened:
        handle = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        opened.callback(os.close, handle)
        fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        # The previous holder may have removed the file in the meantime.
        if os.path.samestat(os.fstat(handle), path.lstat()):
            opened.callback(_remove_claim, path, handle)
            held.enter_context(opened.pop_all())
            return True
    return False


def _remove_claim(path: Path, handle: int) -> None:
    # The file may belong to another user, or have been replaced after a cleanup of old files.
    with suppress(OSError):
        if os.path.samestat(os.fstat(handle), path.lstat()):
            path.unlink()


def remove_stale_claims(directory: Path | None = None if USES_LINUX else _CLAIMS) -> None:
    """Remove the claim files that killed processes have left behind."""
    for path in directory.glob(f"{_PREFIX}*") if directory else ():
        with suppress(OSError), ExitStack() as held:
            if path.name.removeprefix(_PREFIX).isdigit() and path.lstat().st_mtime < time.time() - _STALE_AFTER_S:
                claim_file(path, held)
