"""The thread that observes the cluster for the console, and hands its snapshots to every open page.

`Feed` is read by server.admin.app in the threads of the pages. While a page is open there are two snapshots a second.
Otherwise the thread only records the history, less often and with fewer questions.
"""

from __future__ import annotations

import threading
from collections.abc import Generator
from typing import Protocol

from runtime.clock import Clock
from runtime.logs import get_logger
from server.admin import limits

log = get_logger()


class Snapshots(Protocol):
    """What the thread calls (server.admin.snapshots)."""

    @property
    def record_interval_s(self) -> float:
        """The time between two calls of `record`."""
        ...

    def record(self) -> object:
        """Add the cluster's current state to the history."""
        ...

    def take(self) -> bytes:
        """The same, and return the JSON for the page."""
        ...

    def close(self) -> None:
        """Close all connections."""
        ...


class TooManyViewers(Exception):
    """As many pages are open as may be."""


class Feed:
    """The newest snapshot, for any number of readers up to VIEWERS_MAX."""

    def __init__(self, snapshots: Snapshots, clock: Clock) -> None:
        self._source = snapshots
        self._now_s = clock.monotonic
        self._thread = threading.Thread(target=self._run, name="console-snapshots", daemon=True)
        self._changed = threading.Condition()
        self._viewers = 0
        self._is_closed = False
        self._is_urgent = False
        self._number = 0
        self._latest = b""

    def start(self) -> None:
        """Start observing."""
        self._thread.start()

    def join(self) -> Generator[bytes]:
        """The snapshots from now on; b"" when there was none for a while. Raises TooManyViewers before the first.

        Ends when the feed is closed; close it to leave.
        """
        with self._changed:
            if self._viewers >= limits.VIEWERS_MAX:
                raise TooManyViewers
        return self._snapshots()

    def _snapshots(self) -> Generator[bytes]:
        with self._changed:
            self._viewers += 1
            if self._viewers == 1:
                # What the last viewer saw may be old.
                self._latest = b""
                self.hurry()
            # The latest at once, if there is one of now.
            seen = self._number - bool(self._latest)
        try:
            while True:
                number, latest = self._next(seen)
                if self._is_closed:
                    return
                yield latest if number != seen else b""
                seen = number
        finally:
            with self._changed:
                self._viewers -= 1

    def _next(self, seen: int) -> tuple[int, bytes]:
        """The newest snapshot and its number, when it is another one than `seen` or after KEEPALIVE_S."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or self._number != seen, limits.KEEPALIVE_S)
            return self._number, self._latest

    def hurry(self) -> None:
        """Take the next snapshot at once: something was just changed."""
        with self._changed:
            self._is_urgent = True
            self._changed.notify_all()

    def close(self) -> None:
        """End every reader, and wait for the thread to end."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        if self._thread.is_alive():
            self._thread.join(limits.RESPONSE_S_MAX)

    def _run(self) -> None:
        due_s = self._now_s() + self._source.record_interval_s
        try:
            while self._wait_until(due_s):
                is_watched = self._viewers > 0
                due_s = self._now_s() + (limits.SNAPSHOT_INTERVAL_S if is_watched else self._source.record_interval_s)
                try:
                    if is_watched:
                        self._publish(self._source.take())
                    else:
                        self._source.record()
                except Exception as error:
                    log.error("console_look_failed", exc_info=error)
        finally:
            self._source.close()

    def _wait_until(self, due_s: float) -> bool:
        """Return at that time, or earlier when hurried. False: the feed is closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or self._is_urgent, max(0.0, due_s - self._now_s()))
            # Before the snapshot: what is changed while it lasts needs another one.
            self._is_urgent = False
            return not self._is_closed

    def _publish(self, latest: bytes) -> None:
        with self._changed:
            self._number, self._latest = self._number + 1, latest
            self._changed.notify_all()
