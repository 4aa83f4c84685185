"""The operations that wait for the stream to one node, and which of them the next frame takes.

Owned by router.routing.node_link, filled by router.routing.state. Invariant: what is in a frame is marked as sent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from router import limits
from router.routing.batch_sender import BatchSender
from router.routing.pending import Pending
from wire import data_pb2 as pb
from wire.operation_kinds import RANGE_READS

# Of an encoded operation beyond its item and expressions: key, ids, tags.
_OPERATION_OVERHEAD_BYTES: Final = 128


class LinkQueue:
    """Implements router.routing.state.Stream."""

    def __init__(self, node_id: str, batch_sender: BatchSender, wake: Callable[[], None]) -> None:
        """`wake` lets the stream's writer call `fill`."""
        self._node_id = node_id
        self._batch_sender = batch_sender
        self._stream = batch_sender.add_stream(self._flush)
        self._wake = wake
        self._is_woken = False
        self._queue: list[Pending] = []
        self._queued_bytes = 0
        # Pages of Query and Scan under way: they take their own time, and nobody is to wait for them.
        self._pages: set[int] = set()

    def send(self, pending: Pending) -> bool:
        """Queue for the next frame; False when the queue is at its byte limit. Hot path."""
        size = pending.queued_bytes = len(pending.item) + len(pending.expressions) + _OPERATION_OVERHEAD_BYTES
        if self._queued_bytes + size > limits.QUEUED_BYTES_MAX:
            return False
        self._queued_bytes += size
        self._queue.append(pending)
        self._batch_sender.queued(size, is_eventual_read=pending.is_eventual, is_write=not pending.is_read)
        return True

    def _flush(self) -> None:
        if self._queue and not self._is_woken:
            self._is_woken = True
            self._wake()

    def fill(self, frame: pb.RouterFrame) -> int:
        """Put what leaves next into `frame`; returns the number of operations."""
        self._is_woken = False
        taken = self._take()
        add = frame.operations.add
        for pending in taken:
            pending.write_to(add)
        return len(taken)

    def _take(self) -> list[Pending]:
        """The operations of the next frame, marked as sent.

        What was given up or went to another node while it waited is left out, and so is what waits here twice.
        """
        queue = self._queue
        taken = []
        count = frame_bytes = 0
        for pending in queue:
            if count and (
                frame_bytes + pending.queued_bytes > limits.FRAME_BYTES_MAX or count >= limits.FRAME_OPERATIONS_MAX
            ):
                break
            count += 1
            frame_bytes += pending.queued_bytes
            if not pending.done and not pending.sent and pending.node == self._node_id:
                pending.sent = True
                taken.append(pending)
        self._queue = queue[count:]
        self._queued_bytes -= frame_bytes
        self._flush()
        self._batch_sender.dequeued(count, frame_bytes)
        if taken:
            pages = [pending.id for pending in taken if pending.kind in RANGE_READS]
            self._pages.update(pages)
            self._batch_sender.sent(self._stream, len(taken) - len(pages))
        return taken

    def completed(self, results: Sequence[pb.Result]) -> None:
        """A frame brought these, and they are dealt with."""
        self._batch_sender.completed(self._stream, len(results) - self._pages_in(results))

    def _pages_in(self, results: Sequence[pb.Result]) -> int:
        if not self._pages:
            return 0
        completed = self._pages.intersection([result.id for result in results])
        self._pages -= completed
        return len(completed)

    def clear(self) -> None:
        """Forget what waits."""
        self._is_woken = False
        self._batch_sender.dequeued(len(self._queue), self._queued_bytes)
        self._queue.clear()
        self._queued_bytes = 0

    def lost(self) -> None:
        """The stream broke with what was under way on it."""
        self.clear()
        self._pages.clear()
        self._batch_sender.lost(self._stream)

    def close(self) -> None:
        """The node was removed, and its stream has ended."""
        self._batch_sender.remove_stream(self._stream, self._flush)
