"""One HTTP/2 connection on the event loop: h2 keeps the rules, but messages and their credit pass it by.

Used by wire.http2.client and wire.http2.server. A call that lives long is nearly all DATA frames and the WINDOW_UPDATE
frames that pay for them; these are read and written here, every other frame goes through h2. Laws: what h2 has to say
is written at once, so that frames keep their order; whatever breaks the protocol or only costs time ends the
connection.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Any, Final

from h2 import events
from h2.config import H2Configuration
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes, Settings

from wire.http2 import frames
from wire.http2.rules import Rules
from wire.http2.stream import MESSAGE_BYTES_MAX, WINDOW_BYTES, Stream, nobody

Headers = list[tuple[str, str]]

FRAME_BYTES_MAX: Final = 1024 * 1024
STREAMS_MAX: Final = 100
# On all streams together, of messages that are not whole yet.
UNFINISHED_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX
CONNECTION_WINDOW_BYTES: Final = 4 * WINDOW_BYTES
# A peer that said nothing for so long is asked, and has as long to answer.
KEEPALIVE_S: Final = 2.0
# Its time to answer while no call is open. grpcio then reads its socket every 5 s only: it would not notice the end of
# the connection either, and its next call would fail.
IDLE_ANSWER_S: Final = 20.0
# What h2 has to answer to a peer that does not read.
UNSENT_BYTES_MAX: Final = 2 * MESSAGE_BYTES_MAX


class Connection(asyncio.Protocol):
    """Of a client or of a server; implements wire.http2.stream.Line."""

    def __init__(self, *, is_client: bool, opened: Callable[[Stream, dict[str, str]], None] = nobody) -> None:
        """`opened` is a server's: it hears of every call. Must be made on the running loop."""
        self._loop = asyncio.get_running_loop()
        self.rules = Rules(H2Configuration(client_side=is_client, header_encoding=None))
        wanted = {
            SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES,
            SettingCodes.MAX_FRAME_SIZE: FRAME_BYTES_MAX,
            SettingCodes.MAX_CONCURRENT_STREAMS: STREAMS_MAX,
            SettingCodes.MAX_HEADER_LIST_SIZE: frames.FIRST_FRAME_BYTES,
            SettingCodes.ENABLE_PUSH: 0,
        }
        self.rules.local_settings = Settings(client=is_client, initial_values=wanted)
        self.window = frames.FIRST_WINDOW_BYTES
        self.frame_bytes = frames.FIRST_FRAME_BYTES
        self.is_paused = False
        self.streams: dict[int, Stream] = {}
        self.closed: asyncio.Future[None] = self._loop.create_future()
        self.transport: Any = None
        self._write: Callable[[bytes], None] = nobody
        self._opened = opened
        self._stream_window = frames.FIRST_WINDOW_BYTES
        self._preface_left = 0 if is_client else frames.PREFACE_BYTES
        # Streams up to this number exist or have ended.
        self._newest_stream = 0
        # Headers have begun and not ended: until then nothing else may come.
        self._is_in_headers = False
        self._pieces: list[bytes] = []
        self._have, self._need = 0, frames.HEAD_BYTES
        self._credit_left, self._owed = CONNECTION_WINDOW_BYTES, 0
        self._unfinished_bytes = 0
        self._budget = frames.Budget()
        # Checks of keepalive since the peer last said something.
        self._silent_checks = 0
        self._timer: asyncio.TimerHandle | None = None

    # ------------------------------------------------------------------ the transport's callbacks
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Say hello."""
        self.transport = transport
        self._write = self.transport.write
        self.rules.initiate_connection()
        self.rules.increment_flow_control_window(CONNECTION_WINDOW_BYTES - frames.FIRST_WINDOW_BYTES)
        self.flush()
        self._timer = self._loop.call_later(KEEPALIVE_S, self._keep_alive)

    def connection_lost(self, _error: Exception | None) -> None:
        """All calls are over."""
        if self._timer is not None:
            self._timer.cancel()
        # uvloop raises at a write after this; who still sends hears of the end by `ended`.
        self._write = nobody
        for stream_id in list(self.streams):
            self._end(stream_id, None)
        if not self.closed.done():
            self.closed.set_result(None)

    def pause_writing(self) -> None:
        """The socket is full."""
        self.is_paused = True

    def resume_writing(self) -> None:
        """There is room again."""
        self.is_paused = False
        for stream in list(self.streams.values()):
            stream.writable()

    def data_received(self, data: bytes) -> None:
        """Take what came; what breaks the rules ends the connection. Hot path."""
        self._silent_checks = 0
        if self._pieces:
            self._pieces.append(data)
            self._have += len(data)
            if self._have < self._need:
                return
            data = b"".join(self._pieces)
            self._pieces.clear()
        try:
            position = self._take_frames(data)
        except ProtocolError:
            # h2 has a GOAWAY ready when it found the error.
            self.flush()
            self.transport.close()
            return
        if position < len(data):
            self._pieces.append(data[position:] if position else data)
            self._have = len(data) - position

    # ------------------------------------------------------------------ frames
    def _take_frames(self, data: bytes) -> int:
        """Take all whole frames; returns where the rest begins. Raises ProtocolError. Hot path."""
        position, end = 0, len(data)
        if self._preface_left:
            if end < frames.PREFACE_BYTES:
                self._need = frames.PREFACE_BYTES
                return 0
            self.rules.receive_data(data[: frames.PREFACE_BYTES])
            position, self._preface_left = frames.PREFACE_BYTES, 0
        while end - position >= frames.HEAD_BYTES:
            length = data[position] << 16 | data[position + 1] << 8 | data[position + 2]
            if length > FRAME_BYTES_MAX:
                raise ProtocolError(f"a frame of {length} bytes")
            body = position + frames.HEAD_BYTES
            following = body + length
            if following > end:
                self._need = frames.HEAD_BYTES + length
                return position
            kind = data[position + 3]
            if self._is_in_headers or (kind != frames.DATA and kind != frames.WINDOW_UPDATE):
                self._take_rare(data[position:following], kind, data[position + 4])
            elif kind == frames.WINDOW_UPDATE:
                if length != 4 or not self._budget.take_credit():
                    raise ProtocolError("credit that is none")
                self._take_credit(
                    int.from_bytes(data[position + 5 : body], "big"), int.from_bytes(data[body:following], "big")
                )
            else:
                self._take_data(data, position, following)
            position = following
        self._need = frames.HEAD_BYTES
        return position

    def _take_data(self, data: bytes, position: int, following: int) -> None:
        body = position + frames.HEAD_BYTES
        length = following - body
        self._credit_left -= length
        if self._credit_left < 0:
            raise ProtocolError("more than the connection had credit for")
        self._owed += length
        if self._owed > CONNECTION_WINDOW_BYTES // 2:
            self._write(frames.credit(0, self._owed))
            self._credit_left += self._owed
            self._owed = 0
        flags = data[position + 4]
        stream_id = int.from_bytes(data[position + 5 : body], "big")
        stream = self.streams.get(stream_id)
        if stream is None:
            if not 0 < stream_id <= self._newest_stream or not self._budget.take_empty():
                raise ProtocolError(f"data of a call that never was: {stream_id}")
            return  # it has ended, and these frames were under way
        if stream.is_half_closed:
            raise ProtocolError("data behind the end of a stream")
        if (
            not flags
            and not stream.part
            and length >= frames.PREFIX_BYTES
            and data[body : body + frames.PREFIX_BYTES] == frames.PREFIX.pack(0, length - frames.PREFIX_BYTES)
        ):
            stream.arrived(data[body + frames.PREFIX_BYTES : following])
            stream.owe(length)
            return
        self._take_piece(data[body:following], flags, stream)

    def _take_piece(self, payload: bytes, flags: int, stream: Stream) -> None:
        """DATA that is not just one message."""
        length = len(payload)
        if flags & frames.PADDED:
            if not payload or payload[0] >= length:
                raise ProtocolError("more padding than frame")
            payload = payload[1 : length - payload[0]]
        if payload:
            stream.received(payload)
        elif not self._budget.take_empty():
            raise ProtocolError("too many empty frames")
        if flags & frames.END_STREAM:
            if stream.part:
                raise ProtocolError("the end within a message")
            # h2 has seen none of the messages, but must know that the peer's half is over.
            self._take_rare(frames.head(0, frames.DATA, frames.END_STREAM, stream.id), frames.DATA, frames.END_STREAM)
        else:
            stream.owe(length)

    def _take_credit(self, stream_id: int, size: int) -> None:
        if stream_id > self._newest_stream:
            raise ProtocolError(f"credit for a call that never was: {stream_id}")
        streams: list[Stream] = []
        if stream_id == 0:
            self.window += size
            streams = list(self.streams.values())
        elif stream_id in self.streams:
            streams = [self.streams[stream_id]]
            streams[0].window += size
        if not 0 < size <= frames.WINDOW_BYTES_MAX or self.window > frames.WINDOW_BYTES_MAX:
            raise ProtocolError("no or too much credit")
        if any(stream.window > frames.WINDOW_BYTES_MAX for stream in streams):
            raise ProtocolError("too much credit for a stream")
        for stream in streams:
            stream.pump()

    def _take_rare(self, frame: bytes, kind: int, flags: int) -> None:
        if not self._budget.take_empty() or self.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            raise ProtocolError("too many frames that bring nothing")
        for event in self.rules.receive_data(frame):
            self._happened(event)
        if kind in (frames.HEADERS, frames.CONTINUATION):
            self._is_in_headers = not flags & frames.END_HEADERS
        self.flush()

    def _happened(self, event: events.Event) -> None:
        if isinstance(event, events.RemoteSettingsChanged):
            self._settings_changed(event)
        elif isinstance(event, events.RequestReceived):
            stream = self.add_stream(event.stream_id)
            self._opened(stream, _texts(event.headers))
        elif isinstance(event, events.ResponseReceived | events.TrailersReceived):
            if event.stream_ended is not None:
                self._end(event.stream_id, _texts(event.headers))
        elif isinstance(event, events.StreamEnded):
            stream_or_none = self.streams.get(event.stream_id)
            if stream_or_none is not None:
                stream_or_none.is_half_closed = True
                stream_or_none.half_closed()
        elif isinstance(event, events.StreamReset):
            self._end(event.stream_id, None)
        elif isinstance(event, events.ConnectionTerminated):
            # The peer stops: its long-lived calls are made again elsewhere, and nothing here waits for their end.
            self.transport.close()

    def _settings_changed(self, event: events.RemoteSettingsChanged) -> None:
        for code, change in event.changed_settings.items():
            if code == SettingCodes.MAX_FRAME_SIZE:
                self.frame_bytes = min(change.new_value, FRAME_BYTES_MAX)
            elif code == SettingCodes.INITIAL_WINDOW_SIZE:
                more = change.new_value - self._stream_window
                self._stream_window = change.new_value
                for stream in list(self.streams.values()):
                    stream.window += more
                    stream.pump()

    # ------------------------------------------------------------------ for its streams
    def write_data(self, frame: bytes) -> None:
        """Write a DATA frame. Hot path."""
        self._budget.sent += 1
        self._write(frame)

    def give_credit(self, stream_id: int, size: int) -> None:
        """Let the peer send more on a stream."""
        self._write(frames.credit(stream_id, size))

    def hold(self, size: int) -> None:
        """Count the bytes of messages that are not whole yet. Raises ProtocolError."""
        self._unfinished_bytes += size
        if self._unfinished_bytes > UNFINISHED_BYTES_MAX:
            raise ProtocolError("too many unfinished messages")

    def flush(self) -> None:
        """Write what h2 has to say."""
        said = self.rules.data_to_send()
        if said:
            self._write(said)

    # ------------------------------------------------------------------ calls
    def open_stream(self, headers: Headers) -> Stream:
        """Begin a call of this client."""
        stream = self.add_stream(self.rules.get_next_available_stream_id())
        self.send_headers(stream, headers)
        return stream

    def add_stream(self, stream_id: int) -> Stream:
        """Know a call from now on."""
        self._newest_stream = max(self._newest_stream, stream_id)
        stream = self.streams[stream_id] = Stream(self, stream_id, self._stream_window)
        return stream

    def send_headers(self, stream: Stream, headers: Headers, *, is_last: bool = False) -> None:
        """Send headers or trailers."""
        self.rules.send_headers(stream.id, headers, end_stream=is_last)
        self.flush()

    def half_close(self, stream: Stream) -> None:
        """A client has sent all its messages."""
        self.rules.end_stream(stream.id)
        self.flush()

    def reset(self, stream: Stream, code: ErrorCodes = ErrorCodes.CANCEL) -> None:
        """End a call from this side at once."""
        if self._forget(stream.id) is not None and not self.transport.is_closing():
            self.rules.reset_stream(stream.id, code)
            self.flush()

    def close(self) -> None:
        """Say goodbye; all calls are over."""
        if self.transport is not None and not self.transport.is_closing():
            self.rules.close_connection()
            self.flush()
            self.transport.close()

    def _forget(self, stream_id: int) -> Stream | None:
        stream = self.streams.pop(stream_id, None)
        if stream is not None:
            stream.is_over = True
            self._unfinished_bytes -= len(stream.part)
        return stream

    def finish(self, stream: Stream) -> None:
        """A server has sent the trailers, and the client has said all."""
        self._forget(stream.id)

    def _end(self, stream_id: int, trailers: dict[str, str] | None) -> None:
        stream = self._forget(stream_id)
        if stream is not None:
            stream.ended(trailers)

    def _keep_alive(self) -> None:
        """Ask a peer that has said nothing for a while; one that does not answer, or never spoke, is gone."""
        asked_for_s = (self._silent_checks - 1) * KEEPALIVE_S
        answer_s = 0.0 if self._preface_left else KEEPALIVE_S if self.streams else IDLE_ANSWER_S
        if asked_for_s >= answer_s:
            self.transport.abort()
            return
        if self._silent_checks == 1:
            self.rules.ping(b"trizone.")
            self.flush()
        self._silent_checks += 1
        self._budget.renew()
        self._timer = self._loop.call_later(KEEPALIVE_S, self._keep_alive)


def _texts(headers: Iterable[tuple[bytes, bytes]]) -> dict[str, str]:
    """As text: gRPC's are ASCII, and what is not must harm nobody."""
    return {name.decode("latin-1"): value.decode("latin-1") for name, value in headers}
