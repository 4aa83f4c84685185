"""The supervisor's side of the fork server (local.forking.server)."""

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from local.base.processes import open_log
from local.forking import server
from local.forking.forks import can_fork, fork, spawn
from runtime.system.processes import FORK_IS_SAFE


class ForkedProcess:
    """A child of the fork server, with the parts of the subprocess.Popen interface that the supervisor uses."""

    def __init__(self, channel: socket.socket, request: bytes) -> None:
        """Raises ConnectionError if the server has exited."""
        self._channel = channel
        self._request = request
        self._exit_status: int | None = None
        self.pid = self._receive_number()

    def __enter__(self) -> ForkedProcess:
        return self

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    def release(self) -> None:
        """Let the child run its command. If this process exits without calling `release`, the child exits too."""
        # The child may have been killed already.
        with contextlib.suppress(ConnectionError):
            self._channel.sendall(self._request)

    def wait(self, timeout: float | None = None) -> int:
        """The exit status, negative for a signal. Raises subprocess.TimeoutExpired."""
        if self._exit_status is None:
            poll = select.poll()
            poll.register(self._channel, select.POLLIN)
            if not poll.poll(None if timeout is None else 1000 * timeout):
                raise subprocess.TimeoutExpired(str(self.pid), timeout or 0)
            try:
                self._exit_status = self._receive_number()
            except ConnectionError:
                # The server was killed, and its children with it.
                self._exit_status = -signal.SIGKILL
        return self._exit_status

    def _receive_number(self) -> int:
        line = b""
        while not line.endswith(b"\n"):
            if not (byte := self._channel.recv(1)):
                raise ConnectionError("the fork server has exited")
            line += byte
        return int(line)


class ForkServer:
    """The handle of a running fork server, which must be closed. The server also exits when this process does.

    On platforms where forking is unsafe, there is no server and the methods do nothing.
    """

    def __init__(self, *, is_fresh: bool = False) -> None:
        """With `is_fresh`, the server is a new interpreter even if this process could fork."""
        if not FORK_IS_SAFE:
            return
        self._requests, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            if is_fresh or not can_fork():
                process = spawn(theirs.fileno(), server.__name__)
                self._pid = process.pid
                self._wait: Callable[[], object] = process.wait
            else:
                self._pid = fork(partial(server.serve, theirs), keep=theirs.fileno())
                self._wait = partial(os.waitpid, self._pid, 0)

    def __enter__(self) -> ForkServer:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the server, and with it the processes that were started with `die_with_parent`."""
        # After the first call, the pid may belong to another process.
        if not FORK_IS_SAFE or self._requests.fileno() < 0:
            return
        self._requests.close()
        with contextlib.suppress(ProcessLookupError, ChildProcessError):
            os.kill(self._pid, signal.SIGKILL)
            self._wait()

    def preload(self, role: str) -> None:
        """Have the server import a role's code now, without waiting for it."""
        if FORK_IS_SAFE:
            with contextlib.suppress(ConnectionError):
                self._requests.send(role.encode())

    def start(
        self,
        role: str,
        command: Sequence[str],
        log_path: Path,
        environment: Mapping[str, str],
        *,
        die_with_parent: bool,
    ) -> ForkedProcess | None:
        """Fork a process that waits to be released, and then runs `command`, which comes from `member_command`.

        Returns None if no fork server is running.
        """
        if not FORK_IS_SAFE:
            return None
        request = {
            "command": command,
            "directory": os.getcwd(),
            "environment": {**os.environ, **environment},
            "is_tied": die_with_parent,
        }
        with open_log(log_path) as log:
            channel, theirs = socket.socketpair()
            try:
                with theirs:
                    socket.send_fds(self._requests, [role.encode()], [log.fileno(), theirs.fileno()])
                return ForkedProcess(channel, json.dumps(request).encode() + b"\n")
            except ConnectionError:
                channel.close()
                return None
