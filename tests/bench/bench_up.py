"""A cluster as people start it, by `trizone up` of this or of another version. Invariant: nothing of it is left."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import psutil
from bench_cluster import Target
from bench_generators import started
from peers.peer import free_ports

from local.base.signals import StopRequests

THIS_PROGRAM = (sys.executable, "-P", "-m", "trizone_server")
UP_TIMEOUT_S = 60.0
# What `trizone up` prints when everything serves.
UP_LINE = b"endpoint"


@contextmanager
def served(
    program: Sequence[str], config: Path, parent: Path, stops: StopRequests, flags: Sequence[str] = ()
) -> Iterator[Target]:
    """On a new folder in `parent`, from the moment at which it says that it serves."""
    with tempfile.TemporaryDirectory(prefix="trizone-bench-", dir=parent) as folder:
        data = Path(folder) / "data"
        (port,) = free_ports(data, 1)
        command = [*program, "up", "--config", str(config), "--data", str(data), "--http-port", str(port), *flags]
        # Killed at the end, should anything go wrong, it takes its nodes along.
        with started(command, stops, "`trizone up`") as up:
            while not up.read_line(UP_TIMEOUT_S).startswith(UP_LINE):
                pass
            # Depending on the version, they are children of `up` or of its fork server. A forked process has
            # its whole command line in one string.
            descendants = psutil.Process(up.process.pid).children(recursive=True)
            commands = {one: " ".join(one.cmdline()).split() for one in descendants}
            members = {words[words.index("--id") + 1]: one for one, words in commands.items() if "--id" in words}
            yield Target("127.0.0.1", port, members, {})
            up.process.terminate()
            up.read_all(UP_TIMEOUT_S)
            up.process.wait()
