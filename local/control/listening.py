"""Opens the port of the control API, and starts the process that serves it.

Invariant: the port accepts connections as soon as its address is known. The first request waits for the process.
"""

import errno
import signal
import socket
from collections.abc import Iterator
from contextlib import contextmanager

from local.base.errors import EXIT_USAGE, CommandError
from local.base.processes import ProcessTable, identify, module_command, reap, send, start, wait_for_end
from local.control.access import control_directory
from local.data_dir.folder import ClusterFolder
from local.settings.ports import holder_of
from local.start.running import Running
from local.supervision.supervisor import WATCH_INTERVAL_S, Supervisor
from runtime.files import write_atomically
from topology.base.addresses import is_loopback, join_address

BACKLOG = 256
# The file that exists once the API has been called.
USED_FILE = "used"


def listen(folder: ClusterFolder, port: int, host: str = "") -> socket.socket:
    """Listen, by default on the first router's host, and record the address. Raises CommandError."""
    settings = folder.first_cluster().settings()
    host, public = host or settings.routers[0].bind_host, settings.routers[0].http_host
    if settings.security.access_file and not settings.security.certificates and not is_loopback(host):
        # The root user's secret would cross the network in clear text.
        host = public = "127.0.0.1"
    family = socket.AF_INET6 if ":" in host and socket.has_dualstack_ipv6() else socket.AF_INET
    host = "0.0.0.0" if host == "::" and family == socket.AF_INET else host
    try:
        listener = socket.create_server((host, port), family=family, backlog=BACKLOG, dualstack_ipv6=host == "::")
    except OSError as error:
        reason = f"it is in use by {holder_of(port)}" if error.errno == errno.EADDRINUSE else error.strerror
        message = f"cannot serve the control API on port {port}: {reason}"
        raise CommandError(message, hint="choose another port with --control-port", exit_code=EXIT_USAGE) from error
    control_directory(folder).mkdir()
    address = f"{settings.scheme}://{join_address(public, listener.getsockname()[1])}"
    write_atomically(control_directory(folder) / "address", address)
    return listener


@contextmanager
def control_process(folder: ClusterFolder, listener: socket.socket, *, detach: bool = False) -> Iterator[None]:
    """Serve the API until the block ends, or with `detach` until the cluster is deleted."""
    directory = control_directory(folder)
    with listener:
        command = module_command("local.control", str(folder.path), str(listener.fileno()))
        child = start(command, directory / "control.log", die_with_parent=not detach, pass_fds=[listener.fileno()])
    if record := identify("control", child.pid):
        ProcessTable(directory).add(record)
    try:
        yield
    finally:
        if record and not detach:
            send(record, signal.SIGKILL)
            reap(child)


def watch(cluster: Running) -> bool:
    """Like Supervisor.watch_all, but keeps waiting if a test has killed all processes through the API."""
    folder = cluster.folder
    while not Supervisor.watch_all(list(cluster.clusters.values()), cluster.stops):
        if not (folder.is_temporary and (control_directory(folder) / USED_FILE).exists()):
            return False
        wait_for_end([], WATCH_INTERVAL_S, cluster.stops.wake)
        if cluster.stops.take():
            break
    return True
