"""The gRPC server against a client that sends raw frames: what RFC 9113 and the gRPC protocol allow, and bad calls."""

import asyncio
import gzip
import zlib
from collections import defaultdict
from contextlib import asynccontextmanager
from functools import wraps

import grpc
import hpack
import pytest
from h2.errors import ErrorCodes
from hyperframe import frame as hf

from wire import api_pb2, services
from wire.http2 import frames
from wire.http2.connection import STREAMS_MAX
from wire.http2.server import PipeServer

pytestmark = pytest.mark.integration

BYTES_MAX = 100_000
REQUEST = {":method": "POST", ":scheme": "http", ":path": "/Test/Echo", ":authority": "x"}
REQUEST["content-type"] = "application/grpc"
HELLO = api_pb2.ClientHello(client="hello").SerializeToString()
END = ["END_STREAM"]


def message(body: bytes = HELLO, *, compressed: bool = False) -> bytes:
    return frames.PREFIX.pack(compressed, len(body)) + body


def on_loop(test):
    return wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


class RawClient:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.encoder, self.decoder = hpack.Encoder(), hpack.Decoder()
        self.received: list[hf.Frame] = []
        self.bodies: dict[int, bytes] = defaultdict(bytes)
        self.headers: dict[int, dict] = defaultdict(dict)
        self.ended: set[int] = set()
        self.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", hf.SettingsFrame())

    def send(self, *parts: bytes | hf.Frame) -> None:
        self.writer.write(b"".join(part if isinstance(part, bytes) else part.serialize() for part in parts))

    def open(self, stream_id: int, headers: dict | None = None, flags=()) -> None:
        fields = [(name, value) for name, value in (REQUEST | (headers or {})).items() if value is not None]
        self.send(hf.HeadersFrame(stream_id, self.encoder.encode(fields, huffman=False), flags=["END_HEADERS", *flags]))

    async def read(self) -> hf.Frame:
        frame, length = hf.Frame.parse_frame_header(memoryview(await self.reader.readexactly(9)))
        frame.parse_body(memoryview(await self.reader.readexactly(length)))
        self.received.append(frame)
        if isinstance(frame, hf.HeadersFrame):
            self.headers[frame.stream_id].update(self.decoder.decode(frame.data))
        elif isinstance(frame, hf.DataFrame):
            self.bodies[frame.stream_id] += frame.data
        elif isinstance(frame, hf.RstStreamFrame):
            self.headers[frame.stream_id]["reset"] = frame.error_code
        if "END_STREAM" in frame.flags or isinstance(frame, hf.RstStreamFrame):
            self.ended.add(frame.stream_id)
        return frame

    async def result(self, stream_id: int) -> tuple[bytes, str | None]:
        while stream_id not in self.ended:
            await self.read()
        return self.bodies[stream_id], self.headers[stream_id].get("grpc-status")

    async def assert_usable(self, stream_id: int = 9001) -> None:
        self.open(stream_id)
        self.send(hf.DataFrame(stream_id, message(), flags=END))
        assert await self.result(stream_id) == (message(), "0")


async def echo(requests, context):
    async for request in requests:
        yield request


@asynccontextmanager
async def serving():
    server = PipeServer(message_bytes_max=BYTES_MAX)
    server.add_generic_rpc_handlers([services.stream_handler("/Test/Echo", api_pb2.ClientHello.FromString, echo)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    client = RawClient(*await asyncio.open_connection("127.0.0.1", port))
    try:
        async with asyncio.timeout(30):
            yield client
    finally:
        client.writer.close()
        await server.stop(0)


def data(body: bytes, flags=(), padding: int = 0) -> hf.DataFrame:
    return hf.DataFrame(1, body, flags=[*flags, *["PADDED"] * bool(padding)], pad_length=padding)


LENGTH = {"content-length": str(len(message()))}
GZIP = {"grpc-encoding": "gzip"}
RESERVED_BIT = 1 << 31
VALID = {
    "content-length": (LENGTH, [data(message(), END)]),
    "content-length, separate end": (LENGTH, [data(message()), data(b"", END)]),
    "content-length, padding": (LENGTH, [data(message()[:3], padding=200), data(message()[3:], END, padding=1)]),
    "trailers": (LENGTH, [data(message()), hf.HeadersFrame(1, b"\0\1a\1b", flags=["END_HEADERS", *END])]),
    "graceful GOAWAY": ({}, [hf.GoAwayFrame(), data(message(), END)]),
    "gzip": (GZIP, [data(message(gzip.compress(HELLO[:2]) + gzip.compress(HELLO[2:]), compressed=True), END)]),
    "deflate": ({"grpc-encoding": "deflate"}, [data(message(zlib.compress(HELLO), compressed=True), END)]),
    "an uncompressed message in a compressed call": (GZIP, [data(message(), END)]),
    "content-type with a subtype": ({"content-type": "application/grpc+proto"}, [data(message(), END)]),
    "a header frame above 16 KiB": ({"authorization": "x" * 20_000}, [data(message(), END)]),
    "priorities and unknown frames": (
        {},
        [hf.PriorityFrame(3), frames.head(2, 99, 0, 1) + b"??", data(message(), END)],
    ),
    "reserved bits": (
        {},
        [frames.window_update(RESERVED_BIT, RESERVED_BIT | 1), frames.head(12, 0, 1, RESERVED_BIT | 1) + message()],
    ),
    "no header table": ({}, [hf.SettingsFrame(settings={1: 0, 999: 1}), data(message(), END)]),
}


@pytest.mark.parametrize("name", VALID)
@on_loop
async def test_a_valid_call_is_served(name: str) -> None:
    headers, sent = VALID[name]
    async with serving() as client:
        client.open(1, headers)
        client.send(*sent)
        assert await client.result(1) == (message(), "0")


@on_loop
async def test_headers_may_continue_over_several_frames() -> None:
    async with serving() as client:
        block = client.encoder.encode(list(REQUEST.items()))
        rest = [hf.ContinuationFrame(1, block[4:9]), hf.ContinuationFrame(1, block[9:], flags=["END_HEADERS"])]
        client.send(hf.HeadersFrame(1, block[:4], flags=["PADDED"], pad_length=7), *rest, data(message(), END))
        assert await client.result(1) == (message(), "0")


INTERNAL, EXHAUSTED = grpc.StatusCode.INTERNAL, grpc.StatusCode.RESOURCE_EXHAUSTED
BAD_MESSAGES = {
    "not protobuf": ({}, message(b"\xff\xff"), INTERNAL),
    "not a message": ({}, b'{"TableName": "t"}', INTERNAL),
    "truncated": ({}, message()[:-1], INTERNAL),
    "compressed without an encoding": ({}, message(gzip.compress(HELLO), compressed=True), INTERNAL),
    "corrupt gzip": (GZIP, message(HELLO, compressed=True), INTERNAL),
    "truncated gzip": (GZIP, message(gzip.compress(HELLO)[:-4], compressed=True), INTERNAL),
    "too many gzip members": (GZIP, message(gzip.compress(b"") * 16 + gzip.compress(HELLO), compressed=True), INTERNAL),
    "too large": ({}, message(bytes(BYTES_MAX + 1)), EXHAUSTED),
    "announced as 4 GiB": ({}, frames.PREFIX.pack(0, 2**32 - 1), EXHAUSTED),
    "too large when decompressed": (GZIP, message(gzip.compress(bytes(BYTES_MAX + 1)), compressed=True), EXHAUSTED),
}


@pytest.mark.parametrize("name", BAD_MESSAGES)
@on_loop
async def test_bad_message_fails_its_call_but_leaves_the_connection_usable(name: str) -> None:
    headers, bad, code = BAD_MESSAGES[name]
    async with serving() as client:
        client.open(1, headers)
        client.send(data(message()), data(bad), data(b"", END))
        assert await client.result(1) == (message(), str(code.value[0]))
        await client.assert_usable()


BAD_REQUESTS = {
    "a browser's GET": ({":method": "GET", ":path": "/", "content-type": None}, "415", "3"),
    "JSON": ({"content-type": "application/json"}, "415", "3"),
    "gRPC-Web": ({"content-type": "application/grpc-web"}, "415", "3"),
    "PUT": ({":method": "PUT"}, "405", "13"),
    "unknown method": ({":path": "/Test/Other"}, "200", "12"),
    "unknown encoding": ({"grpc-encoding": "snappy"}, "200", "12"),
}


@pytest.mark.parametrize("name", BAD_REQUESTS)
@on_loop
async def test_unsupported_request_gets_the_matching_http_and_grpc_status(name: str) -> None:
    headers, http_status, grpc_status = BAD_REQUESTS[name]
    async with serving() as client:
        client.open(1, headers)
        client.send(data(message(b"anything", compressed=True)))
        assert await client.result(1) == (b"", grpc_status)
        assert client.headers[1][":status"] == http_status
        assert client.headers[1]["grpc-accept-encoding"] == "identity,gzip,deflate"
        # A client cannot know that the call has ended while it sends these.
        client.send(data(message()).serialize() * (frames.EMPTY_FRAMES_MAX + 100))
        await client.assert_usable()


@pytest.mark.parametrize(("length", "has_body"), [(0, True), (11, True), (13, True), (1, False)])
@on_loop
async def test_a_wrong_content_length_resets_only_its_stream(length: int, has_body: bool) -> None:
    async with serving() as client:
        client.open(1, {"content-length": str(length)}, [] if has_body else END)
        if has_body:
            client.send(data(message(), END))
        assert await client.result(1) == (b"", None)
        assert client.headers[1]["reset"] == ErrorCodes.PROTOCOL_ERROR
        await client.assert_usable()


@on_loop
async def test_a_deadline_ends_a_call() -> None:
    async with serving() as client:
        client.open(1, {"grpc-timeout": "1m"})
        assert await client.result(1) == (b"", str(grpc.StatusCode.DEADLINE_EXCEEDED.value[0]))
        await client.assert_usable()


@on_loop
async def test_only_the_stream_that_exceeds_the_concurrency_limit_is_refused() -> None:
    async with serving() as client:
        for number in range(STREAMS_MAX + 1):
            client.open(2 * number + 1)
        await client.result(2 * STREAMS_MAX + 1)
        assert client.headers[2 * STREAMS_MAX + 1] == {"reset": ErrorCodes.REFUSED_STREAM}
        client.send(data(message(), END))
        assert await client.result(1) == (message(), "0")
        await client.assert_usable()


@on_loop
async def test_server_acknowledges_a_larger_flow_control_window_before_using_it() -> None:
    window = hf.SettingsFrame.INITIAL_WINDOW_SIZE
    async with serving() as client:
        client.send(hf.SettingsFrame(settings={window: 1}))
        client.open(1)
        client.send(data(message(), END))
        while not client.bodies[1]:
            await client.read()
        client.send(hf.SettingsFrame(settings={window: 100}))
        assert "ACK" in (await client.read()).flags
        assert await client.result(1) == (message(), "0")


@on_loop
async def test_oversized_frame_gets_a_goaway_with_its_error_code() -> None:
    async with serving() as client:
        client.send(frames.head(2**24 - 1, frames.DATA, 0, 1))
        while not isinstance(frame := await client.read(), hf.GoAwayFrame):
            pass
        assert (frame.error_code, await client.reader.read()) == (ErrorCodes.FRAME_SIZE_ERROR, b"")
