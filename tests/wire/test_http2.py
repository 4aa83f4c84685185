"""Messages over one HTTP/2 connection: whatever their size and however the bytes come, and what ends a connection."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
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


class Wire(asyncio.Transport):
    """One direction of a connection without a network."""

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


class Ends:
    """A client and a server, and what each was sent."""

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
        """Hand over all that was written, until nobody has anything to say."""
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


def on_loop(scenario: Callable[[], None]) -> None:
    async def run() -> None:
        scenario()

    asyncio.run(run())


@pytest.mark.parametrize("seed", range(examples(12)))
def test_messages_come_whole_and_in_order(seed: int) -> None:
    randomness = random.Random(seed)
    sizes = [0, 1, 4, 5, 200, 16_384, 70_000, FRAME_BYTES_MAX - 5, FRAME_BYTES_MAX, WINDOW_BYTES + 1]
    out = [randomness.randbytes(randomness.choice(sizes)) for _ in range(8)]
    back = [randomness.randbytes(randomness.choice(sizes)) for _ in range(8)]

    def scenario() -> None:
        ends = Ends(randomness)
        stream = ends.call()
        for one, other in zip(out, back, strict=True):
            stream.send(one)
            ends.calls[0].send(other)
            if randomness.random() < 0.5:
                ends.pass_bytes()
        ends.pass_bytes()
        assert (ends.to_server, ends.to_client) == (out, back)
        ends.close()

    on_loop(scenario)


def test_a_peer_that_takes_nothing_holds_the_writer_back() -> None:
    def scenario() -> None:
        ends = Ends()
        stream = ends.call()
        call = ends.calls[0]

        def keep(message: bytes) -> None:
            call.unread_bytes += len(message)

        call.arrived = keep
        sent = 0
        while not stream.is_blocked and sent < 100:
            stream.send(bytes(1_000_000))
            ends.pass_bytes()
            sent += 1
        assert sent < 20
        call.mark_read(call.unread_bytes)
        ends.pass_bytes()
        assert not stream.is_blocked
        ends.close()

    on_loop(scenario)


def data(payload: bytes, stream_id: int = 1, flags: int = 0) -> bytes:
    return frames.head(len(payload), frames.DATA, flags, stream_id) + payload


def message(length: int) -> bytes:
    return frames.PREFIX.pack(0, length) + bytes(length)


WRONG = {
    "a compressed message": data(frames.PREFIX.pack(1, 1) + b"x"),
    "a message that is too long": data(frames.PREFIX.pack(0, MESSAGE_BYTES_MAX + 1)),
    "a frame that is too long": frames.head(FRAME_BYTES_MAX + 1, frames.DATA, 0, 1),
    "data of a call that never was": data(message(1), 7),
    "data of the connection": data(message(1), 0),
    "data behind the end": data(b"", flags=frames.END_STREAM) + data(message(1)),
    "the end within a message": data(message(9)[:8], flags=frames.END_STREAM),
    "more padding than frame": data(b"\x05abc", flags=frames.PADDED),
    "data within headers": frames.head(1, frames.HEADERS, 0, 3) + b"\x82" + data(message(1)),
    "headers without end": frames.head(40_000, frames.HEADERS, 0, 3)
    + bytes(40_000)
    + frames.head(40_000, frames.CONTINUATION, 0, 3)
    + bytes(40_000),
    "a GOAWAY that is too short": frames.head(4, frames.GOAWAY, 0, 0) + bytes(4),
    "no credit": frames.window_update(1, 0),
    "credit without a size": frames.head(0, frames.WINDOW_UPDATE, 0, 1),
    "too much credit": frames.window_update(1, frames.WINDOW_BYTES_MAX) * 2,
    "too much credit for all": frames.window_update(0, frames.WINDOW_BYTES_MAX) * 2,
    "credit for a call that never was": frames.window_update(9, 1),
    "nothing, again and again": data(b"") * (frames.EMPTY_FRAMES_MAX + 1),
    "questions without end": (frames.head(8, 6, 0, 0) + bytes(8)) * (frames.EMPTY_FRAMES_MAX + 1),
    "settings without end": frames.head(0, 4, 0, 0) * (frames.EMPTY_FRAMES_MAX + 1),
    "credit in crumbs": frames.window_update(1, 1) * (10 * frames.EMPTY_FRAMES_MAX),
    "a setting that is none": frames.head(5, 4, 0, 0) + bytes(5),
}


@pytest.mark.parametrize("wrong", WRONG.values(), ids=list(WRONG))
def test_what_breaks_the_rules_ends_the_connection(wrong: bytes) -> None:
    def scenario() -> None:
        ends = Ends()
        ends.call()
        ends.server.data_received(wrong)
        assert ends.server_wire.is_closed
        assert not any(ends.to_server)
        ends.close()

    on_loop(scenario)


def test_more_than_was_allowed_ends_the_connection() -> None:
    def scenario() -> None:
        ends = Ends()
        ends.call()
        ends.calls[0].unread_bytes = WINDOW_BYTES * 2
        one = data(message(FRAME_BYTES_MAX - 5))
        taken = 0
        while not ends.server_wire.is_closed and taken <= CONNECTION_WINDOW_BYTES:
            ends.server.data_received(one)
            taken += len(one)
        assert ends.server_wire.is_closed
        assert taken <= WINDOW_BYTES + 2 * FRAME_BYTES_MAX
        ends.close()

    on_loop(scenario)


@pytest.mark.parametrize(
    "noise", [b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", bytes(64), b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n"]
)
def test_another_protocol_is_turned_away(noise: bytes) -> None:
    def scenario() -> None:
        ends = Ends()
        ends.server.data_received(noise)
        assert ends.server_wire.is_closed
        ends.close()

    on_loop(scenario)


def spoil(randomness: random.Random, said: bytes) -> bytes:
    """What a peer said, with a few bytes wrong, missing, doubled or added."""
    spoilt = bytearray(said)
    for _ in range(randomness.randrange(1, 6)):
        at = randomness.randrange(len(spoilt))
        length = randomness.randrange(1, 40)
        match randomness.randrange(4):
            case 0:
                spoilt[at] = randomness.randrange(256)
            case 1:
                del spoilt[at : at + length]
            case 2:
                spoilt[at:at] = spoilt[at : at + length]
            case _:
                spoilt[at:at] = randomness.randbytes(length)
        if not spoilt:
            break
    return bytes(spoilt)


@pytest.mark.parametrize("first_seed", range(0, examples(400), 50))
def test_whatever_comes_the_server_stays_whole(first_seed: int) -> None:
    """Seeded: each spoils what a true client says; an error that is none of the protocol's would be raised here."""

    def scenario() -> None:
        for seed in range(first_seed, first_seed + 50):
            randomness = random.Random(seed)
            client = Connection(is_client=True)
            wire = Wire()
            client.connection_made(wire)
            stream = client.open_stream(HEADERS)
            for size in (3, 300, 20_000):
                stream.send(randomness.randbytes(size))
            client.reset(stream)
            said = spoil(randomness, wire.take())
            ends = Ends(randomness)
            ends.server_wire.take()
            for piece in ends._pieces(said):
                ends.server.data_received(piece)
            held = sum(len(call.part) for call in ends.server.streams.values())
            assert held <= len(said)
            ends.close()
            client.connection_lost(None)

    on_loop(scenario)


@pytest.mark.parametrize("ending", [asyncio.CancelledError, ValueError])
def test_messages_are_taken_as_they_come_and_none_behind_the_end_of_their_taker(ending: type[BaseException]) -> None:
    async def scenario() -> None:
        ends, taken = Ends(), []
        stream = ends.call()
        inbox = Inbox(ends.calls[0], int)

        def send(message: bytes) -> None:
            stream.send(message)
            ends.pass_bytes()

        send(b"1")
        taking = asyncio.ensure_future(inbox.for_each(taken.append))
        await asyncio.sleep(0)
        send(b"2")
        assert taken == [1, 2], "without a turn of the loop"
        if ending is ValueError:
            send(b"no number")
        else:
            taking.cancel()
        send(b"3")
        with pytest.raises(ending):
            await taking
        assert (taken, stream.can_send) == ([1, 2], True)
        ends.close()
        assert not stream.can_send

    asyncio.run(scenario())


def goaway(last_stream_id: int, error_code: int = 0) -> bytes:
    return frames.head(8, frames.GOAWAY, 0, 0) + last_stream_id.to_bytes(4, "big") + error_code.to_bytes(4, "big")


def test_after_a_graceful_goaway_a_client_finishes_the_calls_that_the_server_accepted() -> None:
    def scenario() -> None:
        ends = Ends()
        accepted, late = ends.call(), ends.call()
        ends.client.data_received(goaway(accepted.id))
        ends.calls[0].send(b"still")
        ends.pass_bytes()
        assert (ends.to_client, accepted.is_over, late.is_over) == ([b"still"], False, True)
        assert not ends.client_wire.is_closed
        ends.client.reset(accepted)
        assert ends.client_wire.is_closed
        ends.close()

    on_loop(scenario)


def test_a_goaway_with_an_error_ends_all_calls() -> None:
    def scenario() -> None:
        ends = Ends()
        stream = ends.call()
        ends.client.data_received(goaway(stream.id, error_code=2))
        assert (stream.is_over, ends.client_wire.is_closed) == (True, True)
        ends.close()

    on_loop(scenario)


def test_a_client_may_ping_after_every_message_that_it_receives() -> None:
    """grpc-go measures the bandwidth this way."""

    def scenario() -> None:
        ends = Ends()
        ends.call()
        for _ in range(frames.EMPTY_FRAMES_MAX + 1):
            ends.calls[0].send(b"x")
            ends.server.data_received(frames.head(8, 6, 0, 0) + bytes(8))
        assert not ends.server_wire.is_closed
        ends.close()

    on_loop(scenario)


def test_a_failed_connection_whose_peer_does_not_read_is_aborted() -> None:
    async def scenario() -> None:
        ends, aborted = Ends(), asyncio.Event()
        ends.call()
        ends.server_wire.abort = aborted.set
        # A window update for a stream that was never opened.
        ends.server.data_received(frames.head(4, 8, 0, 99) + (1).to_bytes(4, "big"))
        assert ends.server_wire.is_closed
        await asyncio.wait_for(aborted.wait(), 600)

    run_jumping(scenario())
