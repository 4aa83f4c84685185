"""Starts the control process (local/control/), and exchanges lines of JSON with it.

Invariant: the process exits when its standard input is closed, so it outlives pytest by a moment at most.
"""

from __future__ import annotations

import json
import selectors
import subprocess
import sys
import tempfile
import threading
from contextlib import suppress
from dataclasses import asdict
from typing import Any, Final

from trizone_server.testing.errors import InvalidUsage, TrizoneError
from trizone_server.testing.options import Options

# The process has shorter limits for each of its steps, with better error messages.
RESPONSE_TIMEOUT_S: Final = 300.0
EXIT_TIMEOUT_S: Final = 20.0
LOG_LINES_SHOWN: Final = 20


class ControlProcess:
    """One control process with its cluster; close it. Thread-safe."""

    def __init__(self, options: Options) -> None:
        """Returns at once. `receive` waits until the cluster has started."""
        self._lock = threading.Lock()
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        self._process = subprocess.Popen(
            [
                sys.executable,
                "-P",
                "-m",
                "trizone_server.run",
                "local.control",
                json.dumps(asdict(options), default=str),
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            # Ctrl-C must reach only pytest, whose fixtures may still need the cluster while they are torn down.
            start_new_session=True,
        )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._requests, self._responses = self._process.stdin, self._process.stdout

    def call(self, method: str, **arguments: object) -> Any:
        """The result of a method of local.control.controller. Raises TrizoneError."""
        __tracebackhide__ = True
        line = json.dumps({"method": method, "arguments": arguments}, default=str) + "\n"
        with self._lock:
            if self._log.closed:
                raise TrizoneError("the cluster has stopped; the next test gets a new one")
            with suppress(BrokenPipeError):
                self._requests.write(line.encode())
                self._requests.flush()
            return self.receive()

    def receive(self) -> Any:
        """The result in the next response. Raises TrizoneError."""
        __tracebackhide__ = True
        try:
            response = json.loads(self._read_line())
        except BaseException:
            # After Ctrl-C or a test's timeout, the next request would get the response to this one.
            self.close()
            raise
        if "error" in response:
            raise (InvalidUsage if response["is_usage"] else TrizoneError)(response["error"])
        return response["result"]

    def _read_line(self) -> bytes:
        with selectors.DefaultSelector() as selector:
            selector.register(self._responses, selectors.EVENT_READ)
            is_ready = bool(selector.select(RESPONSE_TIMEOUT_S))
        if is_ready and (line := self._responses.readline()):
            return line
        self._log.seek(0)
        lines = self._log.read().decode(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
        event = "has exited" if is_ready else f"did not respond within {RESPONSE_TIMEOUT_S:g} s"
        raise TrizoneError("\n  ".join([f"the process that runs the cluster {event}. Its last log lines:", *lines]))

    def close(self) -> None:
        """Stop the cluster, and wait until its processes and files are gone."""
        with suppress(BrokenPipeError):
            self._requests.close()
        # A process that a test has forked may still hold the pipe open.
        self._process.terminate()
        try:
            self._process.wait(EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        finally:
            self._responses.close()
            self._log.close()
