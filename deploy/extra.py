"""Starts a node in a container of a scaled Compose service: `python -m deploy.extra VOLUME OPTION...`.

All containers of a service share one volume, so each container locks a numbered directory there for its data.
Directories that still hold a cluster member are chosen first. Scaling the service up again therefore restores the nodes
whose containers were deleted before they could leave.
"""

import fcntl
import itertools
import os
import socket
import sys
from contextlib import suppress
from pathlib import Path

from node.membership.home import NodeDataDirectory
from node.membership.joining import JoinFailed


def lock_directory(volume: Path, host: str) -> tuple[Path, int]:
    """Lock a directory that no running container uses. Closing the returned descriptor releases the lock."""
    known = sorted(path for path in volume.iterdir() if path.name.isdecimal())
    # This container's own node comes first, then other members, and then the directories of removed nodes.
    ranks: dict[Path, tuple[bool, bool]] = {}
    for path in known:
        # A damaged directory is left for inspection.
        with suppress(JoinFailed):
            record = NodeDataDirectory(path).read()
            ranks[path] = (record is None or record.stage == "removed", record is None or record.host != host)
    usable = sorted(ranks, key=ranks.__getitem__)
    unused = (path for number in itertools.count(1) if (path := volume / str(number)) not in known)
    for directory in itertools.chain(usable, unused):
        lock = os.open(directory.with_suffix(".lock"), os.O_WRONLY | os.O_CREAT, 0o600)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(lock)
        else:
            return directory, lock
    raise AssertionError("the numbers never run out")


def main(volume: str, *options: str) -> None:
    host = socket.gethostname()
    try:
        directory, lock = lock_directory(Path(volume), host)
    except OSError as error:
        raise SystemExit(f"cannot use the volume {volume}: {error}") from error
    os.set_inheritable(lock, True)
    own = ("--data", str(directory), "--host", host, "--listen-host", "0.0.0.0", "--leave-on-stop")
    os.execv(sys.executable, [sys.executable, "-m", "node", *own, *options])


if __name__ == "__main__":
    main(*sys.argv[1:])
