"""Starts a cluster as users do, with `trizone up` of this or another version. Nothing of it remains afterwards."""

import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import psutil

from benchmarks.harness.cluster import HOST, Target, free_ports
from benchmarks.load.generators import started
from local.base.signals import StopRequests

TRIZONE_COMMAND = (sys.executable, "-P", "-m", "trizone_server")
UP_TIMEOUT_S = 60.0
# The start of the line that `trizone up` prints when the cluster is ready.
UP_LINE = b"endpoint"


@contextmanager
def running_up(
    program: Sequence[str], config: Path, parent: Path, stops: StopRequests, flags: Sequence[str] = ()
) -> Iterator[Target]:
    """Run `trizone up` on a new directory under `parent`, and yield once it reports that the cluster is ready."""
    with tempfile.TemporaryDirectory(prefix="trizone-bench-", dir=parent) as folder:
        data = Path(folder) / "data"
        (port,) = free_ports(data, 1)
        command = [*program, "up", "--config", str(config), "--data", str(data), "--http-port", str(port), *flags]
        # If an error causes `up` to be killed, its nodes die with it.
        with started(command, stops, "`trizone up`") as up:
            while not up.read_line(UP_TIMEOUT_S).startswith(UP_LINE):
                pass
            # Depending on the version, they are children of `up` or of its fork server. A forked process has
            # its whole command line in one string.
            descendants = psutil.Process(up.process.pid).children(recursive=True)
            commands = {child: " ".join(child.cmdline()).split() for child in descendants}
            members = {
                arguments[arguments.index("--id") + 1]: child
                for child, arguments in commands.items()
                if "--id" in arguments
            }
            yield Target(HOST, port, members, {})
            up.process.terminate()
            up.read_all(UP_TIMEOUT_S)
            up.process.wait()
