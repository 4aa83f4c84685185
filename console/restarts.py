"""Restarts nodes for the console by running `trizone start`, so that the cluster's supervisor knows the new processes.

Invariant: at most one command runs for each node, and none outlives the router.
"""

import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

from console import limits


class Restarter:
    """Thread-safe."""

    def __init__(self, directory: Path) -> None:
        self._command = [sys.executable, "-P", "-m", "trizone_server", "start", "--data", str(directory), "--"]
        self._lock = threading.Lock()
        self._commands: dict[str, subprocess.Popen[str]] = {}

    def start(self, node: str) -> str:
        """Start a node, or resume it if it is paused. Returns the command's error message, or "" for success."""
        with self._lock:
            if node in self._commands and self._commands[node].poll() is None:
                return "it is already being restarted"
            command = self._commands[node] = subprocess.Popen(
                [*self._command, node], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
            )
        # The command has its own timeout.
        _, message = command.communicate()
        return (message.strip() or "`trizone start` was interrupted") if command.returncode else ""

    def close(self) -> None:
        """Interrupt the running commands, which then stop the nodes that they have started."""
        with self._lock:
            for command in self._commands.values():
                command.terminate()
                with suppress(subprocess.TimeoutExpired):
                    command.wait(limits.RESPONSE_S_MAX)
