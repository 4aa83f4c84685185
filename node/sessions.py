"""The node's side of a router's stream: answers collected in one frame, written when the router can take it.

Created by node.service for every stream, filled by node.host, node.replica and node.leader. Invariants: answers of one
loop turn leave in one message, but for large ones, which have frames of their own, so that they hold up nobody; what is
under way is bounded by the operations the router may have in flight, and large items stay in the store until there is
room for them.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from mypy_extensions import mypyc_attr

from node.evaluate import OK, Decision
from node.machine.lineage import Lineage
from node.ranges import Page
from node.storage import keyspace
from runtime.memory import LARGE_BYTES_MIN, MemoryBudget
from wire import catalog_pb2, data_pb2

# Bytes of items in one frame from which on the next answer goes into another one.
FRAME_ITEM_BYTES_MAX: Final = 1024 * 1024
# The same for large answers: what a router reads of a frame, it reads at once, and small answers wait behind it.
LARGE_FRAME_BYTES_MAX: Final = 256 * 1024
# Bytes of items waiting to be sent from which on a router's further operations are refused as OVERLOADED.
QUEUED_BYTES_MAX: Final = 32 * 1024 * 1024
# While so many wait, further large items stay in the store: enough to keep a router busy until it asks for the next.
WAITING_BYTES_MAX: Final = 8 * 1024 * 1024
# A large item that could not leave for so long is asked for by nobody any more.
HELD_S_MAX: Final = 3.0


class Rows(Protocol):
    """What an item is read from (node.machine.state)."""

    dropped_tables: set[int]
    lineage: Lineage

    def get(self, logical_key: bytes) -> bytes | None:
        """The value at a logical key."""
        ...


class HeldRead(NamedTuple):
    """A read of a large item that is to be done again when there is room for it."""

    rows: Rows
    operation_id: int
    table_id: int
    key: bytes
    since: float


class _LargeFrame:
    """Large answers that leave together."""

    __slots__ = ("frame", "size")

    def __init__(self) -> None:
        self.frame = data_pb2.NodeFrame()
        self.size = 0


@mypyc_attr(allow_interpreted_subclasses=True)
class RouterSession:
    """One router connected to this node."""

    def __init__(self, note_dirty: Callable[[RouterSession], None], memory: MemoryBudget | None = None) -> None:
        """`memory` is the node's; without one nobody else shares it."""
        self.router_id = ""
        self.az = ""
        # Of the router's process, and the number of this one among its streams to this node; empty: not told.
        self.process_id = b""
        self.stream = 0
        # A newer stream of the same process is open: what still arrives here must not come after what came there.
        self.is_outdated = False
        self.catalog_version = 0
        # The highest that the router's program reads (wire.levels).
        self.level = 0
        self.in_flight = 0
        self.closed = False
        self.ready = asyncio.Event()
        # Takes and sends one frame in the writer's stead; false: it cannot now.
        self.send_now: Callable[[], bool] | None = None
        self._frame = data_pb2.NodeFrame()
        self._results = self._frame.results
        self._frame_bytes = 0
        # Item bytes that wait for a router that reads slowly.
        self.queued_bytes = 0
        self._full_frames: deque[tuple[data_pb2.NodeFrame, int]] = deque()
        self._large: deque[_LargeFrame] = deque()
        # Small and large answers leave in turn.
        self._large_is_next = False
        self._held: deque[HeldRead] = deque()
        self._memory = MemoryBudget(QUEUED_BYTES_MAX) if memory is None else memory
        # Of `_memory`: large answers that wait, and the frame that is being written.
        self._counted_bytes = self._leaving_bytes = 0
        # When the latest operations arrived.
        self.arrived_at = 0.0
        self._is_dirty = False
        self._note_dirty = note_dirty

    def _add_bytes(self, size: int) -> None:
        """Items can be 400 KB: a frame that is full is closed, so that none grows beyond what gRPC carries."""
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
        """Where an answer with so many bytes of items is added."""
        if size < LARGE_BYTES_MIN:
            return self._results
        if not self._large or self._large[-1].size >= LARGE_FRAME_BYTES_MAX:
            self._large.append(_LargeFrame())
        return self._large[-1].frame.results

    def _count(self, size: int) -> None:
        # Nobody takes what is answered to a router that went away.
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
        """Answer one operation without further members."""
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
        """Answer a read with an item of `rows`; a large one waits there while the router has much to take."""
        if item is None or len(item) < LARGE_BYTES_MIN or (self._has_room and not self._held):
            self.respond(operation.id, OK, item or b"")
        else:
            self._memory.pushed_back += 1
            self._held.append(HeldRead(rows, operation.id, operation.table_id, operation.key, self.arrived_at))

    @property
    def _has_room(self) -> bool:
        """Whether a large item may be answered: one always may, whatever others hold."""
        return not self.queued_bytes or (
            self.queued_bytes < WAITING_BYTES_MAX and self._memory.has_capacity(LARGE_BYTES_MIN)
        )

    def read_held(self, now: float) -> None:
        """A frame has left: answer the reads that waited for that, as they find their items now.

        Also a strong read: its leader was confirmed before, and what is stored has not become older since.
        """
        while self._held and self._has_room:
            rows, operation_id, table_id, key, since = self._held.popleft()
            if now - since > HELD_S_MAX:
                self.refuse(operation_id, data_pb2.OVERLOADED)
            elif rows.lineage.has_moved(key):
                self.respond(operation_id, data_pb2.MOVED, rows.lineage.moved)
            elif table_id in rows.dropped_tables:
                self.refuse(operation_id, data_pb2.TABLE_GONE)
            else:
                self.respond(operation_id, OK, rows.get(keyspace.item_key(table_id, key)) or b"")

    def drop_held(self, rows: Rows) -> None:
        """The replica with these rows leaves this node."""
        left = [read for read in self._held if read.rows is rows]
        for read in left:
            self._held.remove(read)
            self.refuse(read.operation_id, data_pb2.WRONG_PARTITION)

    def close(self) -> None:
        """The router went away, and nothing is held for it any more."""
        self.closed = True
        self.send_now = None
        self._held.clear()
        self._large.clear()
        self._memory.take(-self._counted_bytes)
        self._counted_bytes = self._leaving_bytes = 0

    def refuse(self, operation_id: int, status: data_pb2.ResultStatus, leader: str | None = None) -> None:
        """Say that nothing happened, and who leads if known."""
        self.in_flight -= 1
        self._results.add(id=operation_id, status=status, leader=leader or "")
        self._touch()

    def respond_to_write(self, operation_id: int, decision: Decision) -> None:
        """Answer a write that was judged against its item."""
        self.in_flight -= 1
        size = len(decision.returned)
        decision.fill(self._results_for(size).add(id=operation_id))
        self._add_bytes(size)
        self._touch()

    def replay_response(self, operation_id: int, stored: data_pb2.Result) -> None:
        """Answer a write that was applied before as it was answered then."""
        self.in_flight -= 1
        result = self._results_for(len(stored.item)).add()
        result.CopyFrom(stored)
        result.id = operation_id
        self._add_bytes(len(stored.item))
        self._touch()

    def respond_to_range(self, operation_id: int, page: Page) -> None:
        """Answer a range read with its page."""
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
        )
        self._add_bytes(size)
        self._touch()

    def push_catalog(self, catalog: catalog_pb2.Catalog) -> None:
        """Send the whole catalog with the next frame."""
        self._frame.catalog.CopyFrom(catalog)
        self._touch()

    def push_leader(self, partition: int, leader: str | None, term: int) -> None:
        """Send a change of leadership with the next frame."""
        self._frame.leaders.add(partition=partition, leader=leader or "", term=term)
        self._touch()

    def wake(self) -> None:
        """Called once a turn for a dirty session: let the writer go."""
        self._is_dirty = False
        is_one_frame = not (self._large or self._full_frames or self._held or self._leaving_bytes)
        if not (is_one_frame and self.send_now is not None and self.send_now()):
            self.ready.set()

    def take_frame(self) -> data_pb2.NodeFrame:
        """The answers that leave next, perhaps none; `ready` stays set while there are more.

        Small ones and large ones in turn, each in their order. What was taken before has left.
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
        # Once more behind a large frame, to learn that it has left.
        if not (self._large or self._leaving_bytes or self._has_small):
            self.ready.clear()
        return frame

    @property
    def _has_small(self) -> bool:
        frame = self._frame
        return bool(self._full_frames or self._results or frame.leaders or frame.HasField("catalog"))


def mark_outdated(sessions: Iterable[RouterSession], newest: RouterSession) -> None:
    """A router opened another stream: its older ones are over.

    A write is repeated on the new one; if it came on an old one after that, it could happen although the repeat was
    told that it did not.
    """
    for other in sessions:
        if newest.process_id and other.process_id == newest.process_id:
            other.is_outdated |= other.stream < newest.stream
