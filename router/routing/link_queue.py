"""The queue of operations for the stream to one node, from which the stream's frames are filled.

Invariant: every operation in a frame is marked as sent.
"""

from collections.abc import Callable, Sequence
from typing import Final

from router import limits
from router.routing.batch_sender import BatchSender
from router.routing.pending import Pending
from wire import data_pb2 as pb
from wire.operation_kinds import RANGE_READS

# The estimated size of an encoded operation apart from its item and expressions: the key, ids and field tags.
_OPERATION_OVERHEAD_BYTES: Final = 128


class LinkQueue:
    """Implements router.routing.state.Stream."""

    def __init__(self, node_id: str, batch_sender: BatchSender, wake: Callable[[], None]) -> None:
        """`wake` schedules the stream's writer, which then calls `fill`."""
        self._node_id = node_id
        self._batch_sender = batch_sender
        self._stream = batch_sender.add_stream(self._flush)
        self._wake = wake
        self._is_woken = False
        self._queue: list[Pending] = []
        self._queued_bytes = 0
        # The ids of the Query and Scan pages in flight. They are slow, so batching does not wait for them.
        self._pages: set[int] = set()

    def send(self, pending: Pending) -> bool:
        """Queue an operation for the next frame. Returns False if the queue is at its byte limit. Hot path."""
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
        """Move the next queued operations into `frame`, and return their number."""
        self._is_woken = False
        taken = self._take()
        add = frame.operations.add
        for pending in taken:
            pending.write_to(add)
        return len(taken)

    def _take(self) -> list[Pending]:
        """Dequeue the operations for the next frame and mark them as sent.

        Skips duplicates, and operations that failed or were rerouted to another node while they were queued.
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

    def completed(self, results: Sequence[pb.Result], waiting_for_disk: int) -> None:
        """Report to the batch sender that these results have been handled."""
        self._batch_sender.completed(self._stream, len(results) - self._pages_in(results), waiting_for_disk)

    def _pages_in(self, results: Sequence[pb.Result]) -> int:
        if not self._pages:
            return 0
        completed = self._pages.intersection([result.id for result in results])
        self._pages -= completed
        return len(completed)

    def clear(self) -> None:
        self._is_woken = False
        self._batch_sender.dequeued(len(self._queue), self._queued_bytes)
        self._queue.clear()
        self._queued_bytes = 0

    def lost(self) -> None:
        """Reset the queue and its in-flight count after the stream broke."""
        self.clear()
        self._pages.clear()
        self._batch_sender.lost(self._stream)

    def close(self) -> None:
        """Unregister from the batch sender, after the node was removed and its stream has ended."""
        self._batch_sender.remove_stream(self._stream, self._flush)
