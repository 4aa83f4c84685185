"""One HTTP/2 connection on the event loop. The h2 library enforces the protocol, but data and flow control bypass it.

A long-lived call consists almost entirely of DATA and WINDOW_UPDATE frames, which this module reads and writes itself.
Every other frame goes through h2. Invariants: h2's output is written immediately, so that frames keep their order. A
protocol violation or a flood of empty frames closes the connection, but a bad request ends only its own call.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, Final

from h2 import events
from h2.config import H2Configuration
from h2.errors import ErrorCodes
from h2.exceptions import FlowControlError, FrameTooLargeError, ProtocolError
from h2.settings import SettingCodes, Settings

from wire.http2 import frames
from wire.http2.h2_state import H2State
from wire.http2.stream import MESSAGE_BYTES_MAX, WINDOW_BYTES, Stream, noop

Headers = list[tuple[str, str]]

FRAME_BYTES_MAX: Final = 1024 * 1024
STREAMS_MAX: Final = 100
# The limit for a HEADERS frame and its CONTINUATION frames together.
HEADER_BLOCK_BYTES_MAX: Final = 64 * 1024
# The limit for partially received messages, summed over all streams of a connection.
UNFINISHED_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX
CONNECTION_WINDOW_BYTES: Final = 4 * WINDOW_BYTES
# A peer that has been silent for this long is sent a ping, and by default has the same time to respond.
KEEPALIVE_S: Final = 2.0
# The ping timeout while no call is open. It is long because an idle grpcio client reads its socket only every 5 s. If
# the connection were closed, that client would not notice, and its next call would fail.
IDLE_PING_TIMEOUT_S: Final = 20.0
# Limits the replies that h2 can queue for a peer that does not read them.
UNSENT_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX


class Connection(asyncio.Protocol):
    """A client or server connection. Implements wire.http2.stream.StreamConnection."""

    def __init__(
        self,
        *,
        is_client: bool,
        opened: Callable[[Stream, dict[str, str]], None] = noop,
        ping_timeout_s: float = KEEPALIVE_S,
    ) -> None:
        """A server passes `opened`, which is called for each new call. Requires a running event loop."""
        self._is_client = is_client
        self._ping_timeout_s = ping_timeout_s
        self._loop = asyncio.get_running_loop()
        self.h2 = H2State(H2Configuration(client_side=is_client, header_encoding=None))
        wanted = {
            SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES,
            SettingCodes.MAX_FRAME_SIZE: FRAME_BYTES_MAX,
            SettingCodes.MAX_CONCURRENT_STREAMS: STREAMS_MAX,
            SettingCodes.MAX_HEADER_LIST_SIZE: frames.DEFAULT_FRAME_BYTES,
            SettingCodes.ENABLE_PUSH: 0,
        }
        self.h2.local_settings = Settings(client=is_client, initial_values=wanted)
        self.h2.max_inbound_frame_size = FRAME_BYTES_MAX
        # The server has sent GOAWAY: running calls may finish, new ones need another connection.
        self.is_draining = False
        self.window = frames.DEFAULT_WINDOW_BYTES
        self.frame_bytes = frames.DEFAULT_FRAME_BYTES
        self.is_paused = False
        self.has_received = False
        self.streams: dict[int, Stream] = {}
        self.closed: asyncio.Future[None] = self._loop.create_future()
        self.transport: Any = None
        self._write: Callable[[bytes], None] = noop
        self._opened = opened
        self._stream_window = frames.DEFAULT_WINDOW_BYTES
        self._preface_left = 0 if is_client else frames.PREFACE_BYTES
        # The highest stream id used so far. Streams up to it are open or have ended.
        self._newest_stream = 0
        # Bytes received of an unfinished header block. No other frame is allowed until the block ends.
        self._header_bytes = 0
        self._pieces: list[bytes] = []
        self._buffered_bytes, self._needed_bytes = 0, frames.HEAD_BYTES
        self._receive_window, self._consumed_bytes = CONNECTION_WINDOW_BYTES, 0
        self._unfinished_bytes = 0
        self._budget = frames.EmptyFrameBudget()
        # The number of keepalive checks since data was last received.
        self._silent_checks = 0
        self._timer: asyncio.TimerHandle | None = None

    # ------------------------------------------------------------------ transport callbacks
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the connection preface and start the keepalive timer."""
        self.transport = transport
        self._write = self.transport.write
        self.h2.initiate_connection()
        self.h2.increment_flow_control_window(CONNECTION_WINDOW_BYTES - frames.DEFAULT_WINDOW_BYTES)
        self.flush()
        self._timer = self._loop.call_later(KEEPALIVE_S, self._keep_alive)

    def connection_lost(self, _error: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        # uvloop raises on a write after this point. Senders are notified through `Stream.ended` instead.
        self._write = noop
        self._end_all(0)
        if not self.closed.done():
            self.closed.set_result(None)

    def pause_writing(self) -> None:
        self.is_paused = True

    def resume_writing(self) -> None:
        self.is_paused = False
        for stream in list(self.streams.values()):
            stream.writable()

    def data_received(self, data: bytes) -> None:
        """Buffer the data and handle all complete frames. A protocol error closes the connection. Hot path."""
        self._silent_checks = 0
        self.has_received = True
        if self._pieces:
            self._pieces.append(data)
            self._buffered_bytes += len(data)
            if self._buffered_bytes < self._needed_bytes:
                return
            data = b"".join(self._pieces)
            self._pieces.clear()
        try:
            position = self._handle_frames(data)
        except ProtocolError as error:
            self._fail(error)
            return
        if position < len(data):
            self._pieces.append(data[position:] if position else data)
            self._buffered_bytes = len(data) - position

    def _fail(self, error: ProtocolError) -> None:
        # h2 has a GOAWAY ready if it found the error itself.
        goaway = self.h2.data_to_send()
        if not goaway:
            self.h2.close_connection(error.error_code, str(error).encode())
            goaway = self.h2.data_to_send()
        self._write(goaway)
        self.transport.close()
        self._end_all(0)

    # ------------------------------------------------------------------ frames
    def _handle_frames(self, data: bytes) -> int:
        """Handle all complete frames, and return the offset of the remaining bytes. Raises ProtocolError. Hot path."""
        position, end = 0, len(data)
        if self._preface_left:
            if end < frames.PREFACE_BYTES:
                self._needed_bytes = frames.PREFACE_BYTES
                return 0
            self.h2.receive_data(data[: frames.PREFACE_BYTES])
            position, self._preface_left = frames.PREFACE_BYTES, 0
        while end - position >= frames.HEAD_BYTES:
            length = data[position] << 16 | data[position + 1] << 8 | data[position + 2]
            if length > FRAME_BYTES_MAX:
                raise FrameTooLargeError(f"a frame of {length} bytes exceeds the size limit")
            body = position + frames.HEAD_BYTES
            following = body + length
            if following > end:
                self._needed_bytes = frames.HEAD_BYTES + length
                return position
            kind = data[position + 3]
            if self._header_bytes or (kind != frames.DATA and kind != frames.WINDOW_UPDATE):
                self._handle_with_h2(data[position:following], kind, data[position + 4])
            elif kind == frames.WINDOW_UPDATE:
                if length != 4 or not self._budget.allow_window_update():
                    raise ProtocolError("malformed or excessive WINDOW_UPDATE frames")
                self._handle_window_update(_uint31_at(data, position + 5), _uint31_at(data, body))
            else:
                self._handle_data(data, position, following)
            position = following
        self._needed_bytes = frames.HEAD_BYTES
        return position

    def _handle_data(self, data: bytes, position: int, following: int) -> None:
        body = position + frames.HEAD_BYTES
        length = following - body
        self._receive_window -= length
        if self._receive_window < 0:
            raise FlowControlError("data exceeds the connection's flow-control window")
        self._consumed_bytes += length
        if self._consumed_bytes > CONNECTION_WINDOW_BYTES // 2:
            self._write(frames.window_update(0, self._consumed_bytes))
            self._receive_window += self._consumed_bytes
            self._consumed_bytes = 0
        flags = data[position + 4]
        stream_id = _uint31_at(data, position + 5)
        stream = self.streams.get(stream_id)
        if stream is None:
            if not 0 < stream_id <= self._newest_stream or not (length or self._budget.allow_empty()):
                raise ProtocolError(f"DATA frame for an unknown stream, or too many empty frames: stream {stream_id}")
            return  # the stream has ended, and this frame was still in flight
        if stream.is_half_closed:
            raise ProtocolError("data after the end of a stream")
        if (
            not flags
            and not stream.part
            and stream.body_bytes_left < 0
            and length >= frames.PREFIX_BYTES
            and data[body : body + frames.PREFIX_BYTES] == frames.PREFIX.pack(0, length - frames.PREFIX_BYTES)
        ):
            stream.arrived(data[body + frames.PREFIX_BYTES : following])
            stream.consume_window(length)
            return
        self._handle_irregular_data(data[body:following], flags, stream)

    def _handle_irregular_data(self, payload: bytes, flags: int, stream: Stream) -> None:
        """Handle a DATA frame that needs the slow path, for example because it has flags or holds a partial message."""
        length = len(payload)
        if flags & frames.PADDED:
            if not payload or payload[0] >= length:
                raise ProtocolError("padding exceeds the frame's length")
            payload = payload[1 : length - payload[0]]
        if stream.body_bytes_left >= 0:
            stream.body_bytes_left -= len(payload)
            if stream.body_bytes_left < 0 or (flags & frames.END_STREAM and stream.body_bytes_left):
                self._refuse(stream.id, ErrorCodes.PROTOCOL_ERROR)
                return
        if payload:
            stream.received(payload)
        elif not self._budget.allow_empty():
            raise ProtocolError("too many empty frames")
        if flags & frames.END_STREAM:
            # h2 has not seen the stream's data, but must learn that the peer has half-closed it.
            self._handle_with_h2(
                frames.head(0, frames.DATA, frames.END_STREAM, stream.id), frames.DATA, frames.END_STREAM
            )
        else:
            stream.consume_window(length)

    def _handle_window_update(self, stream_id: int, size: int) -> None:
        if stream_id > self._newest_stream:
            raise ProtocolError(f"WINDOW_UPDATE frame for unknown stream {stream_id}")
        streams: list[Stream] = []
        if stream_id == 0:
            self.window += size
            streams = list(self.streams.values())
        elif stream_id in self.streams:
            streams = [self.streams[stream_id]]
            streams[0].window += size
        if not 0 < size <= frames.WINDOW_BYTES_MAX or self.window > frames.WINDOW_BYTES_MAX:
            raise ProtocolError("the flow-control window increment is zero or too large")
        if any(stream.window > frames.WINDOW_BYTES_MAX for stream in streams):
            raise FlowControlError("a stream's flow-control window exceeds the maximum")
        for stream in streams:
            stream.send_queued()

    def _handle_with_h2(self, frame: bytes, kind: int, flags: int) -> None:
        if not self._budget.allow_empty() or self.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            raise ProtocolError("too many frames without data")
        if kind == frames.GOAWAY and not self._header_bytes:
            # h2 would reject every frame that follows a GOAWAY.
            self._handle_goaway(frame)
            return
        if kind in (frames.HEADERS, frames.CONTINUATION):
            if self._header_bytes + len(frame) > HEADER_BLOCK_BYTES_MAX:
                raise ProtocolError(f"the headers of a call exceed the limit of {HEADER_BLOCK_BYTES_MAX} bytes")
            self._header_bytes = 0 if flags & frames.END_HEADERS else self._header_bytes + len(frame)
        h2_events = self.h2.receive_data(frame)
        # Flush first, because a peer may enforce its old settings until we have acknowledged the new ones.
        self.flush()
        for event in h2_events:
            self._handle_event(event)

    def _handle_goaway(self, frame: bytes) -> None:
        """Handle a GOAWAY frame. If it has no error code, calls that the peer has accepted continue (RFC 9113, 6.8)."""
        if len(frame) < frames.HEAD_BYTES + 8 or _uint31_at(frame, 5):
            raise ProtocolError("a malformed GOAWAY frame")
        if _uint31_at(frame, frames.HEAD_BYTES + 4):
            self.transport.close()
            self._end_all(0)
        elif self._is_client:
            # A server has nothing to do: its client closes the connection when it has read all responses.
            self.is_draining = True
            self._end_all(_uint31_at(frame, frames.HEAD_BYTES))
            self._close_if_drained()

    def _handle_event(self, event: events.Event) -> None:
        if isinstance(event, events.RemoteSettingsChanged):
            self._settings_changed(event)
        elif isinstance(event, events.RequestReceived):
            self._handle_request(event)
        elif isinstance(event, events.ResponseReceived | events.TrailersReceived):
            # A client's trailers only end its half of the stream.
            if self._is_client and event.stream_ended is not None:
                self._end(event.stream_id, _decode_headers(event.headers))
        elif isinstance(event, events.StreamEnded):
            stream = self.streams.get(event.stream_id)
            if stream is not None:
                self._handle_end_stream(stream)
        elif isinstance(event, events.StreamReset):
            self._end(event.stream_id, None)

    def _handle_request(self, event: events.RequestReceived) -> None:
        stream = self.add_stream(event.stream_id)
        if len(self.streams) > STREAMS_MAX:
            self._refuse(stream.id, ErrorCodes.REFUSED_STREAM)
            return
        stream.body_bytes_left = self.h2.take_content_length(stream.id)
        self._opened(stream, _decode_headers(event.headers))

    def _handle_end_stream(self, stream: Stream) -> None:
        if stream.body_bytes_left > 0:
            self._refuse(stream.id, ErrorCodes.PROTOCOL_ERROR)
            return
        stream.is_half_closed = True
        if stream.part:
            stream.reject("the stream ended in the middle of a message", False)
        stream.half_closed()

    def _refuse(self, stream_id: int, code: ErrorCodes) -> None:
        """Reset one stream with a stream error (RFC 9113, 5.4.2). The other calls continue."""
        self.h2.reset_stream(stream_id, code)
        self.flush()
        self._end(stream_id, None)

    def _settings_changed(self, event: events.RemoteSettingsChanged) -> None:
        for code, change in event.changed_settings.items():
            if code == SettingCodes.MAX_FRAME_SIZE:
                self.frame_bytes = min(change.new_value, FRAME_BYTES_MAX)
            elif code == SettingCodes.INITIAL_WINDOW_SIZE:
                more = change.new_value - self._stream_window
                self._stream_window = change.new_value
                for stream in list(self.streams.values()):
                    stream.window += more
                    stream.send_queued()

    # ------------------------------------------------------------------ methods used by streams
    def write_data(self, frame: bytes) -> None:
        self._budget.sent += 1
        self._write(frame)

    def send_window_update(self, stream_id: int, size: int) -> None:
        self._write(frames.window_update(stream_id, size))

    def count_unfinished(self, size: int) -> bool:
        """Add `size`, which may be negative, to the bytes of partial messages. Returns False if over the limit."""
        self._unfinished_bytes += size
        return self._unfinished_bytes <= UNFINISHED_BYTES_MAX

    def flush(self) -> None:
        outgoing = self.h2.data_to_send()
        if outgoing:
            self._write(outgoing)

    # ------------------------------------------------------------------ calls
    def open_stream(self, headers: Headers) -> Stream:
        stream = self.add_stream(self.h2.get_next_available_stream_id())
        self.send_headers(stream, headers)
        return stream

    def add_stream(self, stream_id: int) -> Stream:
        self._newest_stream = max(self._newest_stream, stream_id)
        stream = self.streams[stream_id] = Stream(self, stream_id, self._stream_window)
        return stream

    def send_headers(self, stream: Stream, headers: Headers, *, is_last: bool = False) -> None:
        """Send headers, or trailers if `is_last` is set."""
        if is_last:
            self._budget.sent += 1
        self.h2.send_headers(stream.id, headers, end_stream=is_last)
        self.flush()

    def half_close(self, stream: Stream) -> None:
        """Signal that the client will send no more messages on the stream."""
        self.h2.end_stream(stream.id)
        self.flush()

    def reset(self, stream: Stream, code: ErrorCodes = ErrorCodes.CANCEL) -> None:
        """Abort a call immediately with RST_STREAM."""
        if self._remove_stream(stream.id) is not None and not self.transport.is_closing():
            self.h2.reset_stream(stream.id, code)
            self.flush()
            self._close_if_drained()

    def close(self) -> None:
        """Send GOAWAY and close the connection, which ends all calls."""
        if self.transport is not None and not self.transport.is_closing():
            self.h2.close_connection()
            self.flush()
            self.transport.close()

    def _remove_stream(self, stream_id: int) -> Stream | None:
        stream = self.streams.pop(stream_id, None)
        if stream is not None:
            stream.is_over = True
            self._unfinished_bytes -= len(stream.part)
        return stream

    def finish(self, stream: Stream) -> None:
        """Remove a stream after the server has sent its trailers and the client has half-closed it."""
        self._remove_stream(stream.id)

    def _end(self, stream_id: int, trailers: dict[str, str] | None) -> None:
        stream = self._remove_stream(stream_id)
        if stream is not None:
            stream.ended(trailers)
            self._close_if_drained()

    def _end_all(self, above_id: int) -> None:
        for stream_id in list(self.streams):
            if stream_id > above_id:
                self._end(stream_id, None)

    def _close_if_drained(self) -> None:
        if self.is_draining and not self.streams:
            self.transport.close()

    def _keep_alive(self) -> None:
        """Ping a silent peer. Abort the connection if the ping times out or the peer never sent its preface."""
        since_ping_s = (self._silent_checks - 1) * KEEPALIVE_S
        timeout_s = 0.0 if self._preface_left else self._ping_timeout_s if self.streams else IDLE_PING_TIMEOUT_S
        if since_ping_s >= timeout_s:
            self.transport.abort()
            return
        # A closing connection may still be waiting for its peer to read, and must not be pinged.
        if self._silent_checks == 1 and not self.transport.is_closing():
            self.h2.ping(b"trizone.")
            self.flush()
        self._silent_checks += 1
        self._budget.reset()
        self._timer = self._loop.call_later(KEEPALIVE_S, self._keep_alive)


def _uint31_at(data: bytes, position: int) -> int:
    """Return the big-endian 31-bit integer at `position`. Hot path."""
    return int.from_bytes(data[position : position + 4], "big") & frames.LOW_31_BITS


def _decode_headers(headers: Iterable[tuple[bytes, bytes]]) -> dict[str, str]:
    """Decode headers as Latin-1. gRPC's headers are ASCII, and any other bytes must not raise an error."""
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in headers}
