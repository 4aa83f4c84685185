"""The shell around router.routing.batching: wakes the writers of all streams when a batch leaves.

Owned by router.routing.dispatcher, called by every NodeLink. Invariant: what waits leaves, by a batch, by the timer, or
when turns of the event loop bring nothing more.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from router.routing.batching import Batching, Stream

# After so many turns of the event loop without an operation all is read: one turn reads a socket, the next one begins
# its request, and the third takes in a client that has just got its answer.
QUIET_TURNS: Final = 3


class BatchSender:
    """One for all streams of a router. Must be made on the running loop."""

    def __init__(self, now_s: Callable[[], float], *, shares_cores: bool = False) -> None:
        self._now_s = now_s
        self._loop = asyncio.get_running_loop()
        self._batching = Batching(shares_cores=shares_cores)
        self._wake_writers: list[Callable[[], None]] = []
        self._timer: asyncio.TimerHandle | None = None
        # Until gathered writes leave; 0: none are gathered.
        self._turns_left = 0
        self._counts_turns = False
        self._is_closed = False

    def add_stream(self, wake: Callable[[], None]) -> Stream:
        """`wake` lets a stream send what waits for it, if anything does."""
        self._wake_writers.append(wake)
        return self._batching.new_stream()

    def remove_stream(self, stream: Stream, wake: Callable[[], None]) -> None:
        """Undo `add_stream`."""
        self._wake_writers.remove(wake)
        self._batching.remove_stream(stream)

    def queued(self, size: int, *, is_eventual_read: bool = False, is_write: bool = False) -> None:
        """One more operation of `size` bytes waits. Hot path."""
        self._batching.queued(size, is_eventual_read=is_eventual_read, is_write=is_write)
        self._schedule_flush()

    def dequeued(self, count: int, size: int) -> None:
        """So many operations are in a frame now, or were forgotten with their stream."""
        self._batching.dequeued(count, size)

    def sent(self, stream: Stream, count: int) -> None:
        """So many of them are under way."""
        self._batching.sent(stream, count, self._now_s())

    def completed(self, stream: Stream, count: int) -> None:
        """A frame brought so many results, and they are dealt with: what clients ask next may be queued already."""
        self._batching.completed(stream, count, self._now_s())
        if self._batching.waiting:
            self._schedule_flush()

    def lost(self, stream: Stream) -> None:
        """A stream broke with what was under way on it."""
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
        """Stop the timer; it is not set again."""
        self._is_closed = True
        self._stop_timer()
