"""One call on an HTTP/2 connection: it sends messages under flow control and reassembles the incoming ones.

Invariants: messages are sent in order. The peer's window is extended only as its messages are read, so neither end
buffers more than its window plus one message.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from h2.exceptions import ProtocolError

from wire.http2.frames import DATA, PREFIX, PREFIX_BYTES, head, message_frame

MESSAGE_BYTES_MAX: Final = 64 * 1024 * 1024
# The number of bytes that a peer may send on a stream before it needs a window update.
WINDOW_BYTES: Final = 4 * 1024 * 1024
# If complete but unread messages exceed this size, the peer's window is not extended.
UNREAD_BYTES_MAX: Final = 4 * 1024 * 1024


def noop(*_: object) -> None:
    """Do nothing. The default for callbacks."""


class StreamConnection(Protocol):
    """The part of a connection that its streams use."""

    # The number of bytes that the peer accepts on all streams together, and in a single frame.
    window: int
    frame_bytes: int
    is_paused: bool

    def write_data(self, frame: bytes) -> None: ...

    def send_window_update(self, stream_id: int, size: int) -> None: ...

    def count_unfinished(self, size: int) -> bool:
        """Add `size`, which may be negative, to the bytes of partial messages. Returns False if over the limit."""
        ...


class Stream:
    """The client or server end of one call."""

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
        # The number of bytes that the peer currently accepts on this stream.
        self.window = window
        # `arrived` is called for each message, and `half_closed` when the peer has finished sending. `ended` is called
        # once when the call ends, with the trailers or None.
        self.arrived: Callable[[bytes], None] = noop
        self.half_closed: Callable[[], None] = noop
        self.ended: Callable[[dict[str, str] | None], None] = noop
        self.writable: Callable[[], None] = noop
        # Replaces `arrived` for a compressed message. None means that the call does not allow compression.
        self.arrived_compressed: Callable[[bytes], None] | None = None
        # Called once for an unacceptable message, with the reason and whether it is too large. If this is None, such a
        # message closes the connection.
        self.rejected: Callable[[str, bool], None] | None = None
        self.is_rejected = False
        self.message_bytes_max = MESSAGE_BYTES_MAX
        # What is left of the declared content-length; -1 if there is none.
        self.body_bytes_left = -1
        self.unread_bytes = 0
        self.is_half_closed = False
        self.is_over = False
        # The bytes received so far of a message that spans several frames.
        self.part = bytearray()
        self._connection = connection
        self._queued: deque[memoryview] = deque()
        self._receive_window = WINDOW_BYTES
        self._consumed_bytes = 0

    # ------------------------------------------------------------------ sending
    def send(self, message: bytes) -> None:
        """Write a message now, or queue it until the flow-control windows allow it. Hot path."""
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
        """Whether flow control or a full socket buffer is holding back the output."""
        return bool(self._queued) or self._connection.is_paused

    @property
    def can_send(self) -> bool:
        return not (self.is_over or self.is_blocked)

    def send_queued(self) -> None:
        """Send as much of the queued data as the flow-control windows allow."""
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

    # ------------------------------------------------------------------ receiving
    def received(self, data: bytes) -> None:
        """Buffer the payload of a DATA frame, and deliver each message that it completes. Raises ProtocolError."""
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
        """Drop the partial message and all later ones. Raises ProtocolError if the stream has no `rejected`
        callback.
        """
        rejected = self.rejected
        if rejected is None:
            raise ProtocolError(reason)
        self.is_rejected = True
        self.arrived = noop
        self._connection.count_unfinished(-len(self.part))
        self.part.clear()
        rejected(reason, is_too_large)

    def consume_window(self, size: int) -> None:
        """Charge `size` received bytes to the window. Raises ProtocolError if they exceed it.

        The window is extended in large steps, and only while few messages are unread.
        """
        self._receive_window -= size
        if self._receive_window < 0:
            raise ProtocolError("data exceeds the stream's flow-control window")
        self._consumed_bytes += size
        if self._consumed_bytes > WINDOW_BYTES // 2 and self.unread_bytes <= UNREAD_BYTES_MAX:
            self._connection.send_window_update(self.id, self._consumed_bytes)
            self._receive_window += self._consumed_bytes
            self._consumed_bytes = 0

    def mark_read(self, size: int) -> None:
        """Record that a queued message of `size` bytes has been read, which may extend the peer's window."""
        self.unread_bytes -= size
        if not self.is_half_closed:
            self.consume_window(0)
