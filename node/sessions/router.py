"""The node's side of a router's stream: batches responses into frames, which are sent when the router can accept them.

Invariants: the small responses of one turn share one frame, up to FRAME_ITEM_BYTES_MAX. Large responses get separate
frames, so that they do not delay small ones. The queue is bounded by the router's limit on operations in flight, and
large items stay in the store until there is memory for them.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from mypy_extensions import mypyc_attr

from node.evaluation.range_pages import Page
from node.evaluation.writes import OK, Decision
from node.machine.lineage import Lineage
from node.storage import keyspace
from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from wire import catalog_pb2, data_pb2

# Once a frame holds this many bytes of items, the next response starts a new frame.
FRAME_ITEM_BYTES_MAX: Final = 1024 * 1024
# The limit for a frame of large responses. It is lower, because small responses wait while a router reads the frame.
LARGE_FRAME_BYTES_MAX: Final = 256 * 1024
# Once this many bytes of items are queued for a router, its further operations are rejected as OVERLOADED.
QUEUED_BYTES_MAX: Final = 32 * 1024 * 1024
# Once this many bytes are queued, which is enough to keep a router busy, reads of large items are deferred.
WAITING_BYTES_MAX: Final = 8 * 1024 * 1024
# A read that was deferred for this long is rejected, because the router has timed out.
HELD_S_MAX: Final = 3.0


class Rows(Protocol):
    """The part of a partition's state (node.machine.state) that deferred reads use."""

    dropped_tables: set[int]
    lineage: Lineage

    def get(self, logical_key: bytes) -> bytes | None: ...


class HeldRead(NamedTuple):
    """A read of a large item that is deferred until there is memory for its response."""

    rows: Rows
    operation_id: int
    table_id: int
    key: bytes
    since: float


class _LargeFrame:
    __slots__ = ("frame", "size")

    def __init__(self) -> None:
        self.frame = data_pb2.NodeFrame()
        self.size = 0


@mypyc_attr(allow_interpreted_subclasses=True)
class RouterSession:
    """The state of one router stream, including its unsent responses."""

    def __init__(self, note_dirty: Callable[[RouterSession], None], memory: MemoryBudget | None = None) -> None:
        """`memory` is the node's shared budget. If it is omitted, the session gets a budget of its own."""
        self.router_id = ""
        self.az = ""
        # The node that relays the stream, or "" if it is direct.
        self.via = ""
        # The router's process id, and this stream's number among its streams to this node. Empty if not sent.
        self.process_id = b""
        self.stream = 0
        # Set once the router has opened a newer stream. Late operations on this stream must then be dropped.
        self.is_outdated = False
        self.catalog_version = 0
        # The catalog version in the frames before the current one, and in all frames.
        self._sent_version = self._pushed_version = 0
        # On the catalog's leader: whether no node has reported another router.
        self.is_only_router: Callable[[], bool] = lambda: False
        # The highest cluster level that the router supports (wire.levels).
        self.level = 0
        # The router's latest measurement of this stream.
        self.round_trip = data_pb2.LatencySpan()
        self.in_flight = 0
        # How many gets and writes among them wait for a disk read. The router holds no batch back for those.
        self.waiting_for_disk = 0
        self.closed = False
        self.ready = asyncio.Event()
        # Sends one frame directly, bypassing the writer task. Returns False if the stream cannot take it now.
        self.send_now: Callable[[], bool] | None = None
        self._frame = data_pb2.NodeFrame()
        self._results = self._frame.results
        self._frame_bytes = 0
        # The size of the items in unsent responses.
        self.queued_bytes = 0
        self._full_frames: deque[tuple[data_pb2.NodeFrame, int]] = deque()
        self._large: deque[_LargeFrame] = deque()
        self._large_is_next = False
        self._held: deque[HeldRead] = deque()
        self._memory = MemoryBudget(QUEUED_BYTES_MAX) if memory is None else memory
        # The bytes charged to `_memory` for large responses, and how many of them are in the frame being sent.
        self._counted_bytes = self._leaving_bytes = 0
        # When the router's most recent operations arrived, in monotonic seconds.
        self.arrived_at = 0.0
        self._is_dirty = False
        self._note_dirty = note_dirty

    def _add_bytes(self, size: int) -> None:
        """Count a response's bytes, and close the frame if it is full, so that it stays within gRPC's size limit."""
        self.queued_bytes += size
        if size >= LARGE_BYTES_MIN:
            self._large[-1].size += size
            self._count(size)
            return
        self._frame_bytes += size
        if self._frame_bytes >= FRAME_ITEM_BYTES_MAX:
            self._full_frames.append((self._frame, self._frame_bytes))
            self._begin_frame()

    def _results_for(self, size: int) -> Any:
        """Return the result list of the frame that should hold a response with `size` bytes of items."""
        if size < LARGE_BYTES_MIN:
            return self._results
        if not self._large or self._large[-1].size >= LARGE_FRAME_BYTES_MAX:
            self._large.append(_LargeFrame())
        return self._large[-1].frame.results

    def _count(self, size: int) -> None:
        # A closed session never sends its responses, so the memory would never be released.
        if not self.closed:
            self._counted_bytes += size
            self._memory.take(size)

    def _begin_frame(self) -> None:
        self._frame = data_pb2.NodeFrame()
        self._results = self._frame.results
        self._frame_bytes = 0

    def _touch(self) -> None:
        if not self._is_dirty:
            self._is_dirty = True
            self._note_dirty(self)

    def respond(self, operation_id: int, status: data_pb2.ResultStatus, item: bytes = b"") -> None:
        self.in_flight -= 1
        if item:
            size = len(item)
            results = self._results if size < LARGE_BYTES_MIN else self._results_for(size)
            results.add(id=operation_id, status=status, item=item)
            self._add_bytes(size)
        else:
            self._results.add(id=operation_id, status=status)
        if not self._is_dirty:
            self._touch()

    def respond_to_read(self, rows: Rows, operation: data_pb2.Operation, item: bytes | None) -> None:
        """Queue a read's response. If the router has a backlog, hold a large read back, and reread it from `rows`
        later.
        """
        if item is None or len(item) < LARGE_BYTES_MIN or (self._has_room and not self._held):
            self.respond(operation.id, OK, item or b"")
        else:
            self._memory.pushed_back += 1
            self._held.append(HeldRead(rows, operation.id, operation.table_id, operation.key, self.arrived_at))

    @property
    def _has_room(self) -> bool:
        """Whether a large response may be queued. An empty queue always accepts it, even if memory is short."""
        return not self.queued_bytes or (
            self.queued_bytes < WAITING_BYTES_MAX and self._memory.has_capacity(LARGE_BYTES_MIN)
        )

    def read_held(self, now: float) -> None:
        """Serve deferred reads with the current values of their items, now that a frame has been sent.

        This is safe for strong reads too: the leadership was already confirmed, and the stored state only gets newer.
        """
        while self._held and self._has_room:
            rows, operation_id, table_id, key, since = self._held.popleft()
            if now - since > HELD_S_MAX:
                self.refuse(operation_id, data_pb2.OVERLOADED)
            elif not self.refuse_if_gone(rows, operation_id, table_id, key):
                self.respond(operation_id, OK, rows.get(keyspace.item_key(table_id, key)) or b"")

    def refuse_if_gone(self, rows: Rows, operation_id: int, table_id: int, key: bytes) -> bool:
        """Reject a delayed read if its key has moved or its table was dropped meanwhile, and return True if so."""
        if rows.lineage.has_moved(key):
            self.respond(operation_id, data_pb2.MOVED, rows.lineage.moved)
            return True
        if table_id in rows.dropped_tables:
            self.refuse(operation_id, data_pb2.TABLE_GONE)
            return True
        return False

    def drop_held(self, rows: Rows) -> None:
        """Reject the deferred reads of a replica that is being deleted."""
        left = [read for read in self._held if read.rows is rows]
        for read in left:
            self._held.remove(read)
            self.refuse(read.operation_id, data_pb2.WRONG_PARTITION)

    def close(self) -> None:
        """Close the session, drop its deferred reads and large responses, and release their memory."""
        self.closed = True
        self.send_now = None
        self._held.clear()
        self._large.clear()
        self._memory.take(-self._counted_bytes)
        self._counted_bytes = self._leaving_bytes = 0

    def refuse(self, operation_id: int, status: data_pb2.ResultStatus, leader: str | None = None) -> None:
        """Queue an error response, with the partition's leader if it is known."""
        self.in_flight -= 1
        self._results.add(id=operation_id, status=status, leader=leader or "")
        self._touch()

    def respond_to_write(self, operation_id: int, decision: Decision) -> None:
        self.in_flight -= 1
        size = len(decision.returned)
        decision.fill(self._results_for(size).add(id=operation_id))
        self._add_bytes(size)
        self._touch()

    def replay_response(self, operation_id: int, stored: data_pb2.Result) -> None:
        """Queue the stored response for a retry of a write that was already applied."""
        self.in_flight -= 1
        result = self._results_for(len(stored.item)).add()
        result.CopyFrom(stored)
        result.id = operation_id
        self._add_bytes(len(stored.item))
        self._touch()

    def respond_to_range(self, operation_id: int, page: Page) -> None:
        self.in_flight -= 1
        size = len(page.items) + len(page.last_key)
        self._results_for(size).add(
            id=operation_id,
            status=OK,
            item=page.items,
            count=page.count,
            scanned=page.scanned,
            bytes_read=page.bytes_read,
            fetched_units=page.fetched_units,
            last_key=page.last_key,
            packing_bytes=page.packing_bytes,
        )
        self._add_bytes(size)
        self._touch()

    def sent_catalog_version(self) -> int:
        """The version that the next pushed changes must start from. They replace any others in the same frame."""
        if not self._frame.HasField("catalog"):
            self._sent_version = self._pushed_version
        return self._sent_version

    def forget_sent_catalog(self) -> None:
        self._sent_version = self._pushed_version = 0

    def push_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        """Send the catalog or its changes with the next frame."""
        self._frame.catalog.CopyFrom(catalog)
        self._pushed_version = catalog.version
        self._touch()

    def push_leader(self, partition: int, leader: str | None, term: int) -> None:
        """Send a partition's new leader or term with the next frame."""
        self._frame.leaders.add(partition=partition, leader=leader or "", term=term)
        self._touch()

    def pong(self, ping: data_pb2.Ping, lag_s: float) -> None:
        """Respond to a ping without a turn, which would end the node's quiescence."""
        self.round_trip.CopyFrom(ping.round_trip)
        self._frame.pong.sent_at, self._frame.pong.lag_s = ping.sent_at, lag_s
        if not self._is_dirty:
            self.wake()

    def wake(self) -> None:
        """Send the queued responses directly, or wake the writer task. Called once per turn for a dirty session."""
        self._is_dirty = False
        is_one_frame = not (self._large or self._full_frames or self._held or self._leaving_bytes)
        if not (is_one_frame and self.send_now is not None and self.send_now()):
            self.ready.set()

    def take_frame(self) -> data_pb2.NodeFrame:
        """Return the next frame to send, which may be empty. `ready` stays set while there are more frames.

        Frames of small and large responses alternate. The previously returned frame must have been sent.
        """
        self._counted_bytes -= self._leaving_bytes
        self._memory.take(-self._leaving_bytes)
        self._leaving_bytes = 0
        if self._large and (self._large_is_next or not self._has_small):
            self._large_is_next = False
            large = self._large.popleft()
            frame, size = large.frame, large.size
            self._leaving_bytes = size
        else:
            self._large_is_next = True
            if self._full_frames:
                frame, size = self._full_frames.popleft()
            else:
                frame, size = self._frame, self._frame_bytes
                self._begin_frame()
        self.queued_bytes -= size
        # After a large frame the writer must call again, so that the frame's memory is released.
        if not (self._large or self._leaving_bytes or self._has_small):
            self.ready.clear()
        return frame

    @property
    def _has_small(self) -> bool:
        return bool(self._full_frames) or has_content(self._frame)


def has_content(frame: data_pb2.NodeFrame) -> bool:
    return bool(frame.results or frame.leaders or frame.HasField("catalog") or frame.HasField("pong"))


def mark_outdated(sessions: Iterable[RouterSession], newest: RouterSession) -> None:
    """Mark the older streams of the router process that opened `newest` as outdated.

    The router retries writes on the new stream. If the original write then arrived on an old stream, it could be
    applied after the retry's response had reported that the write did not happen.
    """
    for other in sessions:
        if newest.process_id and other.process_id == newest.process_id:
            other.is_outdated |= other.stream < newest.stream
