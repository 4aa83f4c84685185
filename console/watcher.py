"""The thread that polls the cluster for the console and publishes its snapshots to every open page.

While a page is open, the thread takes two snapshots a second. Otherwise it only records the history, less often and
with fewer requests.
"""

import threading
from collections.abc import Generator
from typing import Protocol

from console import limits
from runtime.clock import Clock
from runtime.logs import get_logger

log = get_logger()


class Snapshots(Protocol):
    @property
    def record_interval_s(self) -> float:
        """The time between two calls of `record`."""
        ...

    def record(self) -> object:
        """Add the cluster's current state to the history."""
        ...

    def take(self) -> bytes:
        """Add the cluster's current state to the history, and return it as JSON for the page."""
        ...

    def close(self) -> None: ...


class TooManyViewers(Exception):
    """VIEWERS_MAX pages are already open."""


class Feed:
    """Publishes the newest snapshot to at most VIEWERS_MAX readers."""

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
        self._thread.start()

    def join(self) -> Generator[bytes]:
        """Return a generator of new snapshots, with b"" as a keepalive. Raises TooManyViewers.

        The generator ends when the feed is closed. Close the generator to unsubscribe.
        """
        with self._changed:
            if self._viewers >= limits.VIEWERS_MAX:
                raise TooManyViewers
        return self._snapshots()

    def _snapshots(self) -> Generator[bytes]:
        with self._changed:
            self._viewers += 1
            if self._viewers == 1:
                # The snapshot that was taken for the previous viewer may be stale.
                self._latest = b""
                self.refresh_now()
            # Deliver the latest snapshot immediately if it is current.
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
        """Wait up to KEEPALIVE_S for a snapshot newer than `seen`. Returns the latest number and snapshot."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or self._number != seen, limits.KEEPALIVE_S)
            return self._number, self._latest

    def refresh_now(self) -> None:
        """Take the next snapshot immediately, for example after a fault was injected."""
        with self._changed:
            self._is_urgent = True
            self._changed.notify_all()

    def close(self) -> None:
        """End all readers' generators, and wait for the thread to exit."""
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
        """Wait until `due_s`, or until a refresh is requested. Returns False if the feed is closed."""
        with self._changed:
            self._changed.wait_for(lambda: self._is_closed or self._is_urgent, max(0.0, due_s - self._now_s()))
            # Clear the flag before the snapshot, so that a change during the snapshot triggers another one.
            self._is_urgent = False
            return not self._is_closed

    def _publish(self, latest: bytes) -> None:
        with self._changed:
            self._number, self._latest = self._number + 1, latest
            self._changed.notify_all()
