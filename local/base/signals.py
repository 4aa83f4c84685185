"""Turns Ctrl-C, SIGTERM and SIGHUP into a file descriptor that a waiting command can select on.

Invariants: no signal is lost between a check and a wait. SIGINT and SIGHUP stay ignored if the parent process ignored
them, as with nohup or a background job.
"""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType, TracebackType

# SIGHUP means that the terminal was closed.
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# SIGTERM is always handled, because `trizone down` uses it to stop a foreground `up`.
IGNORABLE_SIGNALS = frozenset((signal.SIGINT, signal.SIGHUP))


class StopRequests:
    """Catches stop signals inside a `with` block. `wake` is readable from a signal's arrival until `take` is called."""

    def __init__(self) -> None:
        self.wake, self._write = os.pipe()
        os.set_blocking(self.wake, False)
        os.set_blocking(self._write, False)
        self._previous = {number: signal.getsignal(number) for number in STOP_SIGNALS}

    def __enter__(self) -> StopRequests:
        for number, handler in self._previous.items():
            if handler != signal.SIG_IGN or number not in IGNORABLE_SIGNALS:
                signal.signal(number, self._on_signal)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for number, handler in self._previous.items():
            signal.signal(number, handler)
        os.close(self.wake)
        os.close(self._write)

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        del number, frame
        try:
            os.write(self._write, b"x")
        except BlockingIOError:
            # The pipe is full of pending requests, so one more makes no difference.
            return

    @contextmanager
    def interrupting(self) -> Iterator[None]:
        """Make a stop signal raise KeyboardInterrupt within the block, for work that cannot select on `wake`."""
        handled = [number for number in STOP_SIGNALS if signal.getsignal(number) == self._on_signal]
        try:
            for number in handled:
                signal.signal(number, signal.default_int_handler)
            if self.take():
                raise KeyboardInterrupt
            yield
        finally:
            for number in handled:
                signal.signal(number, self._on_signal)

    def take(self) -> bool:
        """Return whether a stop was requested since the last call."""
        try:
            return bool(os.read(self.wake, 65536))
        except BlockingIOError:
            return False
