"""Finds the server, and starts a cluster with `trizone test-cluster`.

Invariant: the server exits when its standard input is closed, so it outlives pytest by a moment at most.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from .addresses import Addresses
from .control import Control
from .errors import InvalidUsage, TrizoneError, error_of
from .options import Options

# The server has shorter limits for each of its steps, with better error messages.
START_TIMEOUT_S: Final = 300.0
EXIT_TIMEOUT_S: Final = 20.0
LOG_LINES_SHOWN: Final = 20
NO_SERVER: Final = """no Trizone server was found. Do one of these:
  - Install it in an environment of its own, so that `trizone` is on the PATH (Linux, macOS or WSL 2). In a clone of
    its repository, run `uv tool install --python 3.14 .` or `pipx install --python python3.14 .`.
  - Run its container with `-p 8000:8000 -p 8999:8999`, and set TRIZONE_CONNECT=http://localhost:8999."""


def server_command() -> list[str]:
    """Return the command for the server in this Python environment, or else on the PATH. Raises InvalidUsage."""
    if sys.platform != "win32":
        if find_spec("trizone_server"):
            return [sys.executable, "-P", "-m", "trizone_server"]
        if program := shutil.which("trizone"):
            return [program]
    raise InvalidUsage(NO_SERVER)


def arguments_of(options: Options) -> list[str]:
    """The command line of `trizone test-cluster`."""
    values = {
        # The first region gets the seed.
        "regions": ",".join(sorted(options.regions, key=lambda name: name != options.region)),
        "partitions": options.partitions,
        "durability": options.durability,
        "account-id": options.account_id,
        "config": options.config,
    }
    switches = {"dax": options.dax, "secure": options.secure}
    return [
        *(f"--{name}={value}" for name, value in values.items() if value),
        *(f"--{name}" for name, is_on in switches.items() if is_on),
    ]


class OwnCluster:
    """A cluster that this process starts and must close. Methods raise TrizoneError."""

    def __init__(self, options: Options) -> None:
        """Launch the cluster and return at once. `connect` waits until it has started."""
        self._region = options.region
        self._command = [*server_command(), "test-cluster"]
        self._log = tempfile.TemporaryFile()  # noqa: SIM115
        try:
            self._process = subprocess.Popen(
                [*self._command, *arguments_of(options)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=self._log,
                # Ctrl-C must reach only pytest, whose fixtures may still need the cluster while they are torn down.
                start_new_session=True,
            )
        except OSError as error:
            self._log.close()
            raise InvalidUsage(f"cannot run {self._command[0]}: {error.strerror}\nnext: reinstall it") from None

    def connect(self) -> tuple[Control, Addresses]:
        __tracebackhide__ = True
        assert self._process.stdout is not None
        timer = threading.Timer(START_TIMEOUT_S, self._process.kill)
        timer.start()
        try:
            started = json.loads(self._process.stdout.readline())
        except ValueError:
            self._log.seek(0)
            lines = self._log.read().decode(errors="replace").splitlines()[-LOG_LINES_SHOWN:]
            text = f"`{' '.join(self._command)}` did not start a cluster, and may need an upgrade. Its last log lines:"
            raise TrizoneError("\n  ".join([text, *lines])) from None
        finally:
            timer.cancel()
            timer.join()
        if "error" in started:
            raise error_of(started["status"], started)
        control = Control(started["control_url"], started["ca_file"])
        return control, Addresses.of(control.call("describe", region=self._region))

    def turn(self) -> AbstractContextManager[None]:
        return nullcontext()

    def seed(self, paths: Sequence[Path]) -> list[object]:
        return [str(path.absolute()) for path in paths]

    def close(self) -> None:
        """Stop the cluster, and wait until its processes and files are gone."""
        # A process that a test has forked may still hold the standard input open.
        self._process.terminate()
        with self._log, self._process:
            try:
                self._process.wait(EXIT_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
