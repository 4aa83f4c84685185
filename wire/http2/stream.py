"""One call on a connection: messages out as far as the peer gives credit, messages in as they are whole.

Owned by wire.http2.connection. Invariants: messages leave in order; the peer gets credit for what was taken from it, so
that neither end holds more than its window and one message.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from h2.exceptions import ProtocolError

from wire.http2.frames import DATA, PREFIX, PREFIX_BYTES, head, message_frame

MESSAGE_BYTES_MAX: Final = 64 * 1024 * 1024
# What a peer may send on a stream before it hears of us.
WINDOW_BYTES: Final = 4 * 1024 * 1024
# Of whole messages that nobody has taken: beyond it the peer gets no more credit.
UNREAD_BYTES_MAX: Final = 4 * 1024 * 1024


def noop(*_: object) -> None:
    """In place of who listens to a stream, before and after its call."""


class StreamConnection(Protocol):
    """The connection, as its streams see it."""

    # Bytes that the peer takes on all streams together, and in one frame.
    window: int
    frame_bytes: int
    is_paused: bool

    def write_data(self, frame: bytes) -> None:
        """Write a DATA frame."""
        ...

    def send_window_update(self, stream_id: int, size: int) -> None:
        """Let the peer send more on a stream."""
        ...

    def count_unfinished(self, size: int) -> bool:
        """Count bytes of unfinished messages, or release them if negative. False if there are too many now."""
        ...


class Stream:
    """One call, from either side."""

    __slots__ = (
        "_connection",
        "_consumed_bytes",
        "_queued",
        "_receive_window",
        "arrived",
        "arrived_compressed",
        "body_bytes_left",
        "ended",
        "half_closed",
        "id",
        "is_half_closed",
        "is_over",
        "is_rejected",
        "message_bytes_max",
        "part",
        "rejected",
        "unread_bytes",
        "window",
        "writable",
    )

    def __init__(self, connection: StreamConnection, stream_id: int, window: int) -> None:
        self.id = stream_id
        # What the peer takes now.
        self.window = window
        # Called with each message, when the peer has said all, and once when the call is over: with the trailers, or
        # None when there are none.
        self.arrived: Callable[[bytes], None] = noop
        self.half_closed: Callable[[], None] = noop
        self.ended: Callable[[dict[str, str] | None], None] = noop
        self.writable: Callable[[], None] = noop
        # In place of `arrived` for a compressed message; None: its call allows none.
        self.arrived_compressed: Callable[[bytes], None] | None = None
        # Called once for a message that cannot be taken, with the reason and whether it is the size. Without it, such a
        # message ends the connection.
        self.rejected: Callable[[str, bool], None] | None = None
        self.is_rejected = False
        self.message_bytes_max = MESSAGE_BYTES_MAX
        # What is left of the declared content-length; -1 if there is none.
        self.body_bytes_left = -1
        self.unread_bytes = 0
        self.is_half_closed = False
        self.is_over = False
        # Of a message that comes in several frames.
        self.part = bytearray()
        self._connection = connection
        self._queued: deque[memoryview] = deque()
        self._receive_window = WINDOW_BYTES
        self._consumed_bytes = 0

    # ------------------------------------------------------------------ out
    def send(self, message: bytes) -> None:
        """Write a message now, or as soon as the peer gives credit. Hot path."""
        connection = self._connection
        size = len(message) + PREFIX_BYTES
        if not self._queued and size <= self.window and size <= connection.window and size <= connection.frame_bytes:
            self.window -= size
            connection.window -= size
            connection.write_data(message_frame(self.id, message))
            return
        self._queued.append(memoryview(PREFIX.pack(0, len(message)) + message))
        self.send_queued()

    @property
    def is_blocked(self) -> bool:
        """Whether the peer, or the socket, takes nothing more for now."""
        return bool(self._queued) or self._connection.is_paused

    @property
    def can_send(self) -> bool:
        """Whether a sender need not wait."""
        return not (self.is_over or self.is_blocked)

    def send_queued(self) -> None:
        """Send what waits, as far as credit goes."""
        connection, queued = self._connection, self._queued
        while queued:
            part = queued[0]
            size = min(len(part), self.window, connection.window, connection.frame_bytes)
            if size <= 0:
                return
            self.window -= size
            connection.window -= size
            connection.write_data(head(size, DATA, 0, self.id) + part[:size])
            if size == len(part):
                queued.popleft()
            else:
                queued[0] = part[size:]
        self.writable()

    # ------------------------------------------------------------------ in
    def received(self, data: bytes) -> None:
        """Take a piece that is not exactly one message. Raises ProtocolError."""
        if self.is_rejected:
            return
        part = self.part
        part += data
        self._connection.count_unfinished(len(data))
        position, end = 0, len(part)
        while end - position >= PREFIX_BYTES:
            flag, length = PREFIX.unpack_from(part, position)
            arrived = self.arrived_compressed if flag else self.arrived
            if flag > 1:
                self.reject("the request body is not a sequence of gRPC messages", False)
                return
            if arrived is None:
                self.reject("a message is compressed, but the call has no grpc-encoding", False)
                return
            if length > self.message_bytes_max:
                self.reject(f"a message has {length} bytes; the limit is {self.message_bytes_max}", True)
                return
            following = position + PREFIX_BYTES + length
            if end < following:
                break
            arrived(bytes(part[position + PREFIX_BYTES : following]))
            if self.is_over:
                return
            position = following
        del part[:position]
        if not self._connection.count_unfinished(-position):
            self.reject("too many large messages are arriving on this connection at once", True)

    def reject(self, reason: str, is_too_large: bool) -> None:
        """Drop the unfinished message and all that follow. Raises ProtocolError if the stream has no `rejected`."""
        rejected = self.rejected
        if rejected is None:
            raise ProtocolError(reason)
        self.is_rejected = True
        self.arrived = noop
        self._connection.count_unfinished(-len(self.part))
        self.part.clear()
        rejected(reason, is_too_large)

    def consume_window(self, size: int) -> None:
        """`size` bytes came: give credit for them in large portions, unless they pile up. Raises ProtocolError."""
        self._receive_window -= size
        if self._receive_window < 0:
            raise ProtocolError("data exceeds the stream's flow-control window")
        self._consumed_bytes += size
        if self._consumed_bytes > WINDOW_BYTES // 2 and self.unread_bytes <= UNREAD_BYTES_MAX:
            self._connection.send_window_update(self.id, self._consumed_bytes)
            self._receive_window += self._consumed_bytes
            self._consumed_bytes = 0

    def mark_read(self, size: int) -> None:
        """Somebody took a message of `size` bytes that was counted as unread."""
        self.unread_bytes -= size
        if not self.is_half_closed:
            self.consume_window(0)
