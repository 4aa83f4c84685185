"""The fork server: imports the code of nodes and routers once, and forks a process for each request.

Importing takes most of a server's start-up time and memory, and forked processes share both. A request is one message
with the name of a role. Without file descriptors, it only asks to import that role's code. Otherwise it carries the new
process's log and a socket, the channel, which is used for three lines:

    server to client    the pid
    client to process   a JSON object with the command line and the environment; the process waits for it
    server to client    the exit status, negative for a signal

Invariants: this process has no threads and never opens a store or a connection, so forking it is safe. It exits when
the client's socket is closed.
"""

import contextlib
import gc
import importlib
import json
import os
import runpy
import select
import signal
import socket
import sys
from functools import partial
from typing import Final

from local.forking.forks import fork
from runtime.garbage import begin_start_up
from runtime.system.processes import die_with, set_title

# What each role's `__main__` module imports.
MODULES: Final = {"node": "node.process.startup", "router": "server.router_main", "dax": "server.dax_main"}
TITLE: Final = "trizone fork server"
_MESSAGE_BYTES_MAX: Final = 64


def serve(requests: socket.socket) -> None:
    """Handle requests until the client closes its socket or exits."""
    begin_start_up()
    set_title(TITLE)
    # Every role logs, but runtime.logs imports structlog late. It would load much of rich, which no server uses.
    sys.modules["rich"] = None  # type: ignore[assignment]
    importlib.import_module("structlog")
    exits, notify = socket.socketpair()
    notify.setblocking(False)
    signal.signal(signal.SIGCHLD, lambda _number, _frame: None)
    signal.set_wakeup_fd(notify.fileno(), warn_on_full_buffer=False)
    channels: dict[int, int] = {}
    while True:
        if exits in select.select([requests, exits], [], [])[0]:
            exits.recv(4096)
            _report_exits(channels)
            continue
        message, descriptors, _, _ = socket.recv_fds(requests, _MESSAGE_BYTES_MAX, 2)
        if not message:
            return
        role = message.decode()
        _import(role)
        if descriptors:
            log, channel = descriptors
            pid = fork(partial(_run_role, role, channel, os.getpid()), keep=channel, output=log)
            os.close(log)
            channels[pid] = channel
            _send_number(channel, pid)


def _import(role: str) -> None:
    if MODULES[role] in sys.modules:
        return
    # If the import fails, the forked process hits the same error and writes it to its log.
    with contextlib.suppress(Exception):
        importlib.import_module(MODULES[role])
    # Collections in the forked processes would otherwise write to, and so copy, the pages of all these objects.
    gc.freeze()


def _report_exits(channels: dict[int, int]) -> None:
    while channels:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if not pid:
            return
        channel = channels.pop(pid)
        _send_number(channel, os.waitstatus_to_exitcode(status))
        os.close(channel)


def _send_number(channel: int, number: int) -> None:
    with contextlib.suppress(OSError):
        os.write(channel, b"%d\n" % number)


def _run_role(role: str, channel: int, server_pid: int) -> None:
    """Wait for the command line, then behave like a new interpreter that was started with it."""
    with open(channel, "rb") as lines:
        line = lines.readline()
    if not line.endswith(b"\n"):
        return
    request = json.loads(line)
    if request["is_tied"]:
        die_with(server_pid)
    os.chdir(request["directory"])
    os.environ.clear()
    os.environ.update(request["environment"])
    # A node with a damaged store restarts itself with this command line.
    sys.orig_argv = request["command"]
    sys.argv = sys.orig_argv[sys.orig_argv.index(role) :]
    set_title(" ".join(sys.orig_argv))
    runpy.run_module(role, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    serve(socket.socket(fileno=os.dup(sys.stdin.fileno())))
