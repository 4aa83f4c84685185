"""Messages over one HTTP/2 connection, of any size and fragmentation, and the errors that close it."""

import asyncio
import random
from collections.abc import Callable
from functools import wraps
from typing import Any

import pytest
from jumping_clock import run_jumping
from property_tests import examples

from wire.http2 import frames
from wire.http2.connection import CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, Connection
from wire.http2.inbox import Inbox
from wire.http2.stream import MESSAGE_BYTES_MAX, WINDOW_BYTES, Stream

pytestmark = pytest.mark.unit

HEADERS = [(":method", "POST"), (":scheme", "http"), (":path", "/a/b"), (":authority", "x"), ("te", "trailers")]
# The frame type of SETTINGS, and a complete frame of type PING.
SETTINGS = 4
PING = frames.head(8, 6, 0, 0) + bytes(8)


class Wire(asyncio.Transport):
    """An in-memory transport for one direction of a connection."""

    def __init__(self) -> None:
        super().__init__()
        self.written = bytearray()
        self.is_closed = False

    def write(self, data: Any) -> None:
        if not self.is_closed:
            self.written += data

    def get_write_buffer_size(self) -> int:
        return 0

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        self.is_closed = True

    abort = close

    def take(self) -> bytes:
        data = bytes(self.written)
        self.written.clear()
        return data


class ConnectedPair:
    """A connected client and server, and the messages that each has received."""

    def __init__(self, randomness: random.Random | None = None) -> None:
        self._randomness = randomness
        self.calls: list[Stream] = []
        self.to_server: list[bytes] = []
        self.to_client: list[bytes] = []
        self.client = Connection(is_client=True)
        self.server = Connection(is_client=False, opened=self._opened)
        self.client_wire, self.server_wire = Wire(), Wire()
        self.client.connection_made(self.client_wire)
        self.server.connection_made(self.server_wire)

    def _opened(self, stream: Stream, headers: dict[str, str]) -> None:
        assert headers[":path"] == "/a/b"
        stream.arrived = self.to_server.append
        self.calls.append(stream)

    def pass_bytes(self) -> None:
        """Deliver the written bytes in both directions until neither side writes more."""
        while self.client_wire.written or self.server_wire.written:
            for wire, receiver in ((self.client_wire, self.server), (self.server_wire, self.client)):
                data = wire.take()
                for piece in self._pieces(data):
                    receiver.data_received(piece)

    def _pieces(self, data: bytes) -> list[bytes]:
        if self._randomness is None or not data:
            return [data] if data else []
        cuts = sorted(self._randomness.randrange(len(data) + 1) for _ in range(self._randomness.randrange(6)))
        return [data[start:end] for start, end in zip([0, *cuts], [*cuts, len(data)], strict=True) if start < end]

    def call(self) -> Stream:
        stream = self.client.open_stream(HEADERS)
        stream.arrived = self.to_client.append
        self.pass_bytes()
        return stream

    def close(self) -> None:
        for end in (self.client, self.server):
            end.connection_lost(None)


def on_loop(test: Callable[..., None]) -> Callable[..., None]:
    """Run a synchronous test inside an event loop, which connections need for their timers."""

    async def run(arguments: dict[str, Any]) -> None:
        test(**arguments)

    return wraps(test)(lambda **arguments: asyncio.run(run(arguments)))


@pytest.mark.parametrize("seed", range(examples(12)))
@on_loop
def test_messages_arrive_intact_and_in_order(seed: int) -> None:
    randomness = random.Random(seed)
    sizes = [0, 1, 4, 5, 200, 16_384, 70_000, FRAME_BYTES_MAX - 5, FRAME_BYTES_MAX, WINDOW_BYTES + 1]
    requests = [randomness.randbytes(randomness.choice(sizes)) for _ in range(8)]
    responses = [randomness.randbytes(randomness.choice(sizes)) for _ in range(8)]
    pair = ConnectedPair(randomness)
    stream = pair.call()
    for request, response in zip(requests, responses, strict=True):
        stream.send(request)
        pair.calls[0].send(response)
        if randomness.random() < 0.5:
            pair.pass_bytes()
    pair.pass_bytes()
    assert (pair.to_server, pair.to_client) == (requests, responses)
    pair.close()


@on_loop
def test_sender_is_blocked_while_the_receiver_does_not_read() -> None:
    pair = ConnectedPair()
    stream = pair.call()
    call = pair.calls[0]

    def keep(message: bytes) -> None:
        call.unread_bytes += len(message)

    call.arrived = keep
    sent = 0
    while not stream.is_blocked and sent < 100:
        stream.send(bytes(1_000_000))
        pair.pass_bytes()
        sent += 1
    assert sent < 20
    call.mark_read(call.unread_bytes)
    pair.pass_bytes()
    assert not stream.is_blocked
    pair.close()


def data(payload: bytes, stream_id: int = 1, flags: int = 0) -> bytes:
    return frames.head(len(payload), frames.DATA, flags, stream_id) + payload


def message(length: int) -> bytes:
    return frames.PREFIX.pack(0, length) + bytes(length)


VIOLATIONS = {
    "a compressed message": data(frames.PREFIX.pack(1, 1) + b"x"),
    "a message that is too long": data(frames.PREFIX.pack(0, MESSAGE_BYTES_MAX + 1)),
    "a frame that is too long": frames.head(FRAME_BYTES_MAX + 1, frames.DATA, 0, 1),
    "data for an unopened stream": data(message(1), stream_id=7),
    "data on stream 0": data(message(1), stream_id=0),
    "data after END_STREAM": data(b"", flags=frames.END_STREAM) + data(message(1)),
    "END_STREAM within a message": data(message(9)[:8], flags=frames.END_STREAM),
    "padding longer than the frame": data(b"\x05abc", flags=frames.PADDED),
    "data within headers": frames.head(1, frames.HEADERS, 0, 3) + b"\x82" + data(message(1)),
    "oversized headers": frames.head(40_000, frames.HEADERS, 0, 3)
    + bytes(40_000)
    + frames.head(40_000, frames.CONTINUATION, 0, 3)
    + bytes(40_000),
    "a GOAWAY that is too short": frames.head(4, frames.GOAWAY, 0, 0) + bytes(4),
    "a window update of zero": frames.window_update(1, 0),
    "an empty window update": frames.head(0, frames.WINDOW_UPDATE, 0, 1),
    "a stream window overflow": frames.window_update(1, frames.WINDOW_BYTES_MAX) * 2,
    "a connection window overflow": frames.window_update(0, frames.WINDOW_BYTES_MAX) * 2,
    "a window update for an unopened stream": frames.window_update(9, 1),
    "a flood of empty frames": data(b"") * (frames.EMPTY_FRAMES_MAX + 1),
    "a flood of pings": PING * (frames.EMPTY_FRAMES_MAX + 1),
    "a flood of settings": frames.head(0, SETTINGS, 0, 0) * (frames.EMPTY_FRAMES_MAX + 1),
    "a flood of tiny window updates": frames.window_update(1, 1) * (10 * frames.EMPTY_FRAMES_MAX),
    "a truncated setting": frames.head(5, SETTINGS, 0, 0) + bytes(5),
}


@pytest.mark.parametrize("violation", VIOLATIONS.values(), ids=list(VIOLATIONS))
@on_loop
def test_protocol_violation_closes_the_connection(violation: bytes) -> None:
    pair = ConnectedPair()
    pair.call()
    pair.server.data_received(violation)
    assert pair.server_wire.is_closed
    assert not any(pair.to_server)
    pair.close()


@on_loop
def test_exceeding_the_flow_control_window_closes_the_connection() -> None:
    pair = ConnectedPair()
    pair.call()
    pair.calls[0].unread_bytes = WINDOW_BYTES * 2
    frame = data(message(FRAME_BYTES_MAX - 5))
    received = 0
    while not pair.server_wire.is_closed and received <= CONNECTION_WINDOW_BYTES:
        pair.server.data_received(frame)
        received += len(frame)
    assert pair.server_wire.is_closed
    assert received <= WINDOW_BYTES + 2 * FRAME_BYTES_MAX
    pair.close()


@pytest.mark.parametrize(
    "noise", [b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", bytes(64), b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n"]
)
@on_loop
def test_invalid_preface_closes_the_connection(noise: bytes) -> None:
    pair = ConnectedPair()
    pair.server.data_received(noise)
    assert pair.server_wire.is_closed
    pair.close()


def corrupt(randomness: random.Random, traffic: bytes) -> bytes:
    """Return the bytes with a few of them changed, removed, duplicated or inserted."""
    corrupted = bytearray(traffic)
    for _ in range(randomness.randrange(1, 6)):
        at = randomness.randrange(len(corrupted))
        length = randomness.randrange(1, 40)
        match randomness.randrange(4):
            case 0:
                corrupted[at] = randomness.randrange(256)
            case 1:
                del corrupted[at : at + length]
            case 2:
                corrupted[at:at] = corrupted[at : at + length]
            case _:
                corrupted[at:at] = randomness.randbytes(length)
        if not corrupted:
            break
    return bytes(corrupted)


@pytest.mark.parametrize("first_seed", range(0, examples(400), 50))
@on_loop
def test_corrupted_traffic_does_not_crash_the_server(first_seed: int) -> None:
    """Each seed corrupts the traffic of a real client. Any exception other than a protocol error fails the test."""
    for seed in range(first_seed, first_seed + 50):
        randomness = random.Random(seed)
        client = Connection(is_client=True)
        wire = Wire()
        client.connection_made(wire)
        stream = client.open_stream(HEADERS)
        for size in (3, 300, 20_000):
            stream.send(randomness.randbytes(size))
        client.reset(stream)
        traffic = corrupt(randomness, wire.take())
        pair = ConnectedPair(randomness)
        pair.server_wire.take()
        for piece in pair._pieces(traffic):
            pair.server.data_received(piece)
        held = sum(len(call.part) for call in pair.server.streams.values())
        assert held <= len(traffic)
        pair.close()
        client.connection_lost(None)


@pytest.mark.parametrize("ending", [asyncio.CancelledError, ValueError])
def test_consumer_receives_messages_immediately_until_it_fails_or_is_cancelled(ending: type[BaseException]) -> None:
    async def scenario() -> None:
        pair, received = ConnectedPair(), []
        stream = pair.call()
        inbox = Inbox(pair.calls[0], int)

        def send(message: bytes) -> None:
            stream.send(message)
            pair.pass_bytes()

        send(b"1")
        consumer = asyncio.ensure_future(inbox.for_each(received.append))
        await asyncio.sleep(0)
        send(b"2")
        assert received == [1, 2], "delivery must not wait for the event loop"
        if ending is ValueError:
            send(b"no number")
        else:
            consumer.cancel()
        send(b"3")
        with pytest.raises(ending):
            await consumer
        assert (received, stream.can_send) == ([1, 2], True)
        pair.close()
        assert not stream.can_send

    asyncio.run(scenario())


def goaway(last_stream_id: int, error_code: int = 0) -> bytes:
    return frames.head(8, frames.GOAWAY, 0, 0) + last_stream_id.to_bytes(4, "big") + error_code.to_bytes(4, "big")


@on_loop
def test_client_finishes_accepted_calls_after_a_graceful_goaway() -> None:
    pair = ConnectedPair()
    accepted, late = pair.call(), pair.call()
    pair.client.data_received(goaway(accepted.id))
    pair.calls[0].send(b"still")
    pair.pass_bytes()
    assert (pair.to_client, accepted.is_over, late.is_over) == ([b"still"], False, True)
    assert not pair.client_wire.is_closed
    pair.client.reset(accepted)
    assert pair.client_wire.is_closed
    pair.close()


@on_loop
def test_a_goaway_with_an_error_ends_all_calls() -> None:
    pair = ConnectedPair()
    stream = pair.call()
    pair.client.data_received(goaway(stream.id, error_code=2))
    assert (stream.is_over, pair.client_wire.is_closed) == (True, True)
    pair.close()


@on_loop
def test_a_client_may_ping_after_every_message_that_it_receives() -> None:
    """grpc-go measures the bandwidth this way."""
    pair = ConnectedPair()
    pair.call()
    for _ in range(frames.EMPTY_FRAMES_MAX + 1):
        pair.calls[0].send(b"x")
        pair.server.data_received(PING)
    assert not pair.server_wire.is_closed
    pair.close()


def test_a_failed_connection_whose_peer_does_not_read_is_aborted() -> None:
    async def scenario() -> None:
        pair, aborted = ConnectedPair(), asyncio.Event()
        pair.call()
        pair.server_wire.abort = aborted.set
        # A window update for a stream that was never opened.
        pair.server.data_received(frames.window_update(stream_id=99, size=1))
        assert pair.server_wire.is_closed
        await asyncio.wait_for(aborted.wait(), 600)

    run_jumping(scenario())
