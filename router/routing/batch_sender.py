"""Drives router.routing.batching with a timer, and wakes the writers of all streams when a batch is due.

Invariant: every queued operation is eventually sent: when its batch is due, when the hold timer expires, or after
QUIET_TURNS turns of the event loop without a new operation.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from router.routing.batching import Batching, Stream

# After this many event loop turns without a new operation, all input has been read. One turn reads a socket, the next
# starts its request, and the third picks up a client that has just received its response.
QUIET_TURNS: Final = 3


class BatchSender:
    """Decides when the queued operations of all streams are sent. Must be created on the running event loop."""

    def __init__(self, now_s: Callable[[], float], *, shares_cores: bool = False) -> None:
        self._now_s = now_s
        self._loop = asyncio.get_running_loop()
        self._batching = Batching(shares_cores=shares_cores)
        self._wake_writers: list[Callable[[], None]] = []
        self._timer: asyncio.TimerHandle | None = None
        # Event loop turns until the gathered writes are sent, or 0 if none are being gathered.
        self._turns_left = 0
        self._counts_turns = False
        self._is_closed = False

    def add_stream(self, wake: Callable[[], None]) -> Stream:
        """Register a stream. `wake` is called to make it send its queued operations, if it has any."""
        self._wake_writers.append(wake)
        return self._batching.new_stream()

    def remove_stream(self, stream: Stream, wake: Callable[[], None]) -> None:
        self._wake_writers.remove(wake)
        self._batching.remove_stream(stream)

    def queued(self, size: int, *, is_eventual_read: bool = False, is_write: bool = False) -> None:
        """Record that an operation of `size` bytes was queued, and send the batch if it is due. Hot path."""
        self._batching.queued(size, is_eventual_read=is_eventual_read, is_write=is_write)
        self._schedule_flush()

    def dequeued(self, count: int, size: int) -> None:
        """Record that `count` operations left the queue, either into a frame or because their stream was lost."""
        self._batching.dequeued(count, size)

    def sent(self, stream: Stream, count: int) -> None:
        self._batching.sent(stream, count, self._now_s())

    def completed(self, stream: Stream, count: int, waiting_for_disk: int = 0) -> None:
        """Record that `count` results have been handled. The clients' next requests may already be queued."""
        self._batching.completed(stream, count, self._now_s(), waiting_for_disk)
        if self._batching.waiting:
            self._schedule_flush()

    def lost(self, stream: Stream) -> None:
        """Discard the in-flight count of a broken stream, and send the batch if it is now due."""
        self._batching.lost(stream)
        if self._batching.waiting:
            self._schedule_flush()

    def _schedule_flush(self) -> None:
        batching = self._batching
        if not batching.may_send:
            self._turns_left = 0
            if self._timer is None and not self._is_closed:
                self._timer = self._loop.call_later(batching.hold_s, self._hold_expired)
        elif batching.is_gathering:
            self._stop_timer()
            self._turns_left = QUIET_TURNS
            if not self._counts_turns:
                self._counts_turns = True
                self._loop.call_soon(self._turn_passed)
        else:
            self._flush()

    def _turn_passed(self) -> None:
        if self._turns_left > 1:
            self._turns_left -= 1
            self._loop.call_soon(self._turn_passed)
            return
        self._counts_turns = False
        if self._turns_left:
            self._flush()

    def _hold_expired(self) -> None:
        self._timer = None
        self._batching.hold_expired(self._now_s())
        if self._batching.waiting:
            self._flush()

    def _flush(self) -> None:
        self._stop_timer()
        self._turns_left = 0
        for wake in self._wake_writers:
            wake()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def close(self) -> None:
        """Stop the timer permanently."""
        self._is_closed = True
        self._stop_timer()
