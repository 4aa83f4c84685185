"""The connections of the built-in load generator: HTTP/1.1 for DynamoDB, and gRPC for etcd.

Each has one request in flight. Both parse only enough of a response to see whether it succeeded, so that they cost
about the same.
"""

import asyncio
import struct
from typing import cast

import hpack

from benchmarks.load.runs import IDLE, Run

_HEAD_END = b"\r\n\r\n"
_CLOSE = b"\r\nConnection: close"
# HTTP/2 (RFC 9113). A frame starts with its length and type in one word, its flags and its stream.
_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_FRAME_HEAD = struct.Struct(">IBI")
_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
_END_STREAM = _ACK = 1
_END_HEADERS = 4
_PAYLOAD_BYTES_MAX = 16_384
_RECEIVE_WINDOW_BYTES = 2**31 - 2**16


def content_length(head: bytes) -> int:
    """The Content-Length in the head of a response. Raises ValueError if there is none."""
    start = head.find(b"\r\nContent-Length:")
    if start < 0:
        start = head.lower().find(b"\r\ncontent-length:")
        if start < 0:
            raise ValueError(f"an answer without Content-Length: {head[:200]!r}")
    begin = start + len(b"\r\nContent-Length:")
    end = head.find(b"\r\n", begin)
    return int(head[begin:] if end < 0 else head[begin:end])


class Connection(asyncio.Protocol):
    """An HTTP connection that sends its next request when the previous response is complete."""

    __slots__ = ("_buffer", "_busy", "_latency_start", "_run", "_transport", "closed_by_server", "is_finished", "lost")

    def __init__(self, run: Run) -> None:
        self._run = run
        self._transport: asyncio.Transport | None = None
        self._buffer = b""
        self._latency_start = 0.0
        self._busy = False
        self.is_finished = False
        self.closed_by_server = False
        self.lost = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Nothing is sent until `send_next` is called."""
        self._transport = cast(asyncio.Transport, transport)

    def send_next(self) -> None:
        """Send the next request. Do nothing if none is due yet, and close the connection if the run is over."""
        transport = self._transport
        if transport is None:
            return  # The connection was lost, and the generator will replace it.
        request = self._run.next_request(self)
        if request is IDLE:
            return
        if request is None:
            self.is_finished = True
            self._run.connection_finished()
            transport.close()
            return
        self._busy = True
        self._latency_start = self._run.latency_start()
        transport.write(self._framed(request))

    def _framed(self, request: bytes) -> bytes:
        return request

    def data_received(self, data: bytes) -> None:
        if self._buffer:
            data = self._buffer + data
        end = data.find(_HEAD_END)
        if end < 0:
            self._buffer = data
            return
        try:
            size = end + len(_HEAD_END) + content_length(data[:end])
        except ValueError as error:
            self._busy = False
            self._run.record_error(str(error))
            if self._transport is not None:
                self._transport.abort()
            return
        if len(data) < size:
            self._buffer = data
            return
        self._buffer = b""
        self._busy = False
        run = self._run
        # "HTTP/1.1 200"
        run.record_response(run.now() - self._latency_start, data[9:10] == b"2", data)
        if data.find(_CLOSE, 0, end) >= 0:
            # moto's server closes the connection after each response, so the next request needs a new one.
            self.closed_by_server = True
            if self._transport is not None:
                self._transport.close()
            return
        self.send_next()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._busy:
            self._run.record_error(f"connection lost: {exc or 'closed by the server'}")
        self._transport = None
        self.lost.set()


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return _FRAME_HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


class GrpcConnection(Connection):
    """Sends each request as the message of a unary call.

    It ignores the server's flow control: one message of at most 48 KB at a time always fits into the initial window.
    """

    __slots__ = ("_has_message", "_header_blocks", "_stream")

    def __init__(self, run: Run, authority: str, path: str) -> None:
        super().__init__(run)
        headers = [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", authority)]
        headers += [("content-type", "application/grpc"), ("te", "trailers")]
        encoder = hpack.Encoder()
        # The first block fills the server's table of headers, and all later calls refer to it.
        self._header_blocks = encoder.encode(headers), encoder.encode(headers)
        self._stream = -1
        self._has_message = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        window = _frame(_WINDOW_UPDATE, 0, 0, _RECEIVE_WINDOW_BYTES.to_bytes(4, "big"))
        cast(asyncio.Transport, transport).write(_PREFACE + _frame(_SETTINGS, 0, 0) + window)

    def _framed(self, request: bytes) -> bytes:
        self._stream += 2
        self._has_message = False
        frames = [_frame(_HEADERS, _END_HEADERS, self._stream, self._header_blocks[self._stream > 1])]
        for start in range(0, len(request), _PAYLOAD_BYTES_MAX):
            end = start + _PAYLOAD_BYTES_MAX
            frames.append(_frame(_DATA, _END_STREAM if end >= len(request) else 0, self._stream, request[start:end]))
        return b"".join(frames)

    def data_received(self, data: bytes) -> None:
        data, start = self._buffer + data, 0
        while len(data) - start >= _FRAME_HEAD.size:
            word, flags, stream = _FRAME_HEAD.unpack_from(data, start)
            end = start + _FRAME_HEAD.size + (word >> 8)
            if end > len(data):
                break
            self._frame_received(word & 0xFF, flags, stream, data[start + _FRAME_HEAD.size : end])
            start = end
        self._buffer = data[start:]

    def _frame_received(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind in (_SETTINGS, _PING):
            if not flags & _ACK and self._transport is not None and not self.is_finished:
                self._transport.write(_frame(kind, _ACK, 0, payload if kind == _PING else b""))
        elif stream != self._stream or not self._busy:
            return
        elif kind == _DATA:
            self._has_message = True
        elif kind == _RST_STREAM or (kind == _HEADERS and flags & _END_STREAM):
            # gRPC reports an error in the trailers, without a message before them.
            self._busy = False
            is_ok = self._has_message and kind == _HEADERS
            self._run.record_response(self._run.now() - self._latency_start, is_ok, b"the gRPC call failed")
            self.send_next()
