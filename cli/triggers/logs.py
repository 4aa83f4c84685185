"""Reads what a function printed, and its failures, from the logs of the routers. Used by `trizone trigger logs`."""

import heapq
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import orjson

from cli.tail import Position, print_new
from services.triggers.status import FAILED, PRINTED


def printable(text: str) -> str:
    """Replace terminal control characters with escape sequences."""
    return "".join(one if one.isprintable() or one == "\t" else repr(one)[1:-1] for one in text)


class TriggerLog:
    """Follows the log lines of one trigger across several growing log files."""

    def __init__(self, paths: Sequence[Path], trigger_id: str) -> None:
        self._trigger_id = trigger_id
        self._positions = dict.fromkeys(paths, Position(0, 0))
        self._unfinished = dict.fromkeys(paths, "")

    def read(self, count: int | None = None) -> list[tuple[str, str]]:
        """Return the time and text of each new line, oldest first. With `count`, keep the last `count` lines."""
        found: list[deque[tuple[str, str]]] = []
        for path, position in self._positions.items():
            found.append(deque(maxlen=count))
            self._positions[path] = print_new(path, position, partial(self._take, path, found[-1]))
        newest = deque(heapq.merge(*found, key=lambda entry: entry[0]), maxlen=count)
        return list(newest)

    def _take(self, path: Path, entries: deque[tuple[str, str]], block: str) -> None:
        *lines, self._unfinished[path] = (self._unfinished[path] + block).split("\n")
        for line in lines:
            if self._trigger_id in line:
                # A process that was killed may have left half a line.
                with suppress(ValueError, KeyError, TypeError):
                    event = orjson.loads(line)
                    if event["trigger"] == self._trigger_id and event["event"] in (PRINTED, FAILED):
                        text = event["text"] if event["event"] == PRINTED else f"FAILED: {event['reason']}"
                        entries.append((event["timestamp"], text))
