"""Detects containers that exit on their own, by following `docker events`.

Each exit either matches an `expecting` block or is returned once by `take_unexpected`. Docker reports exits with a
delay, so an `expecting` block waits for the exits that it expects. Otherwise they would be reported as unexpected.
"""

import json
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from deploy.project import PROJECT_LABEL, container_name

EVENT_TIMEOUT_S = 20.0
END_TIMEOUT_S = 5.0
# The engine reports an exit by signal as 128 plus the signal's number.
_SIGNAL_STATUS = 128
_SIGNALS = range(1, 65)


def parse(line: str) -> tuple[str, int] | None:
    """Parse a line of `docker events` as (container, exit status or negative signal). Return None for other events."""
    try:
        event = json.loads(line)
        attributes = event["Actor"]["Attributes"]
        if event["Action"] != "die":
            return None
        code = int(attributes["exitCode"])
        return container_name(attributes), -(code - _SIGNAL_STATUS) if code - _SIGNAL_STATUS in _SIGNALS else code
    except ValueError, KeyError, TypeError:
        return None


class ExitWatcher:
    """Tracks the exits of a Compose project's containers, from the moment it is created."""

    def __init__(self, project: str) -> None:
        self._changed = threading.Condition()
        self._unexpected: list[tuple[str, int]] = []
        self._expected: Counter[str] = Counter()
        label = f"label={PROJECT_LABEL}={project}"
        command = ["docker", "events", "--filter", "event=die", "--filter", label, "--format", "{{json .}}"]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self._thread = threading.Thread(target=self._read, name="deaths", daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._process.stdout is not None, "opened with a pipe"
        for line in self._process.stdout:
            death = parse(line)
            if death is not None:
                self.record(*death)

    def record(self, service: str, status: int) -> None:
        with self._changed:
            if self._expected[service] > 0:
                self._expected[service] -= 1
            else:
                self._unexpected.append((service, status))
            self._changed.notify_all()

    @contextmanager
    def expecting(self, services: Counter[str]) -> Iterator[None]:
        """Expect the containers of `services` to exit. After the block, wait for their exit events or a timeout."""
        with self._changed:
            self._expected += services
        try:
            yield
            with self._changed:
                self._changed.wait_for(lambda: not any(self._expected[one] for one in services), EVENT_TIMEOUT_S)
        finally:
            with self._changed:
                for one in services:
                    self._expected[one] = 0

    def take_unexpected(self) -> list[tuple[str, int]]:
        """Return the (container, exit status) of each unexpected exit since the last call."""
        with self._changed:
            exits, self._unexpected = self._unexpected, []
        return exits

    def close(self) -> None:
        self._process.terminate()
        self._process.wait(END_TIMEOUT_S)
        self._thread.join(END_TIMEOUT_S)
        if self._process.stdout is not None:
            self._process.stdout.close()
