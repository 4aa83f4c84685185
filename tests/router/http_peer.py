"""An HTTP connection without a socket: a client that sends bytes in any pieces, and a manual event loop."""

import asyncio
import queue

from dynamo.errors import validation
from router.counts import Counts
from router.http.protocol import HttpConnection
from router.http.responses import ResponseWriter
from router.http.server import HealthSource, HttpServer
from runtime.clock import ManualClock

BODY_MAX = 1000


class Loop:
    """The scheduling methods of an event loop. The test runs the callbacks."""

    def __init__(self) -> None:
        self.ready: list = []
        self.timers: list = []
        self.from_threads: queue.Queue = queue.Queue()

    def call_soon(self, callback) -> None:
        self.ready.append(callback)

    def call_soon_threadsafe(self, callback, *args: object) -> None:
        self.from_threads.put((callback, args))

    def call_later(self, delay_s: float, callback) -> None:
        self.timers.append(callback)

    def run_timers(self) -> None:
        """Fire all timers, whatever their delay."""
        due, self.timers = self.timers, []
        for callback in due:
            callback()
        self.turn()

    def turn(self) -> None:
        while self.ready:
            self.ready.pop(0)()

    def wait_for_thread(self) -> None:
        """Wait for the next result from a thread, and handle it."""
        callback, args = self.from_threads.get(timeout=30)
        callback(*args)
        self.turn()


class Transport:
    """Records what a connection does to it."""

    def __init__(self) -> None:
        self.written: list[bytes] = []
        self.closed = self.aborted = self.eof = self.paused = False
        self.protocol: asyncio.BaseProtocol | None = None

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self.protocol = protocol

    def get_extra_info(self, name: str) -> tuple[str, int]:
        assert name == "peername"
        return "::ffff:192.0.2.7", 50000

    def get_write_buffer_size(self) -> int:
        return sum(map(len, self.written))

    def set_write_buffer_limits(self, high: int) -> None:
        self.high = high

    def write(self, data: bytes) -> None:
        assert not self.closed
        self.written.append(bytes(data))

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.aborted = self.closed = True

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        self.eof = True

    def pause_reading(self) -> None:
        assert not self.paused
        self.paused = True

    def resume_reading(self) -> None:
        assert self.paused
        self.paused = False

    def is_reading(self) -> bool:
        return not self.paused

    def is_closing(self) -> bool:
        return self.closed


class Handler:
    """Echoes the body immediately. With `hold`, it leaves the response to the test."""

    def __init__(self) -> None:
        self.calls: list = []
        self.hold = False

    def dispatch(self, target: bytes, call) -> None:
        self.calls.append(call)
        if target == b"boom":
            raise RuntimeError("a defect")
        if target == b"error":
            call.fail(validation("no"))
        elif not self.hold:
            call.succeed(call.body)


class Peer:
    """The client's side of a connection."""

    def __init__(self, connections_max: int = 10, clock=None, body_bytes_max: int = BODY_MAX, **options) -> None:
        self.clock = clock or ManualClock()
        self.handler = Handler()
        self.loop = Loop()
        self.is_ready = True
        self.reaches_majority = True
        self.write_problem = ""
        self.server = HttpServer(
            operations=self.handler,
            counts=Counts(("unknown",)),
            clock=self.clock,
            responses=ResponseWriter(bytes(range(1, 33)), self.clock.wall_ms()),
            health=HealthSource(
                ready=lambda: self.is_ready,
                reaches_majority=lambda: self.reaches_majority,
                write_check=lambda report: report(self.write_problem),
                identity=("r1", "c-1"),
            ),
            body_bytes_max=body_bytes_max,
            connections_max=connections_max,
            sdk_address="127.0.0.1:8100",
            **options,
        )
        self.server.attach(self.loop)
        self.connect()

    def connect(self) -> None:
        """Continue on a new connection."""
        self.transport = Transport()
        self.connection = HttpConnection(self.server)
        self.connection.connection_made(self.transport)

    def send(self, data: bytes, pieces: list[int] | None = None) -> None:
        offset = 0
        for size in pieces or []:
            if offset < len(data):
                self.connection.data_received(data[offset : offset + size])
                self.loop.turn()
                offset += size
        if offset < len(data):
            self.connection.data_received(data[offset:])
        self.loop.turn()

    def wait(self, seconds: float) -> None:
        self.clock.advance(seconds)
        self.server.now_s = self.clock.monotonic()
        self.connection.sweep(self.server.now_s)
        self.loop.turn()

    def responses(self) -> list[tuple[int, dict[str, str], bytes]]:
        return parse_responses(b"".join(self.transport.written))


def parse_responses(data: bytes) -> list[tuple[int, dict[str, str], bytes]]:
    result = []
    while data:
        head, _, data = data.partition(b"\r\n\r\n")
        first, *lines = head.decode().split("\r\n")
        headers = {name.lower(): value for name, value in (line.split(": ", 1) for line in lines)}
        length = int(headers.get("content-length", "0"))
        result.append((int(first.split()[1]), headers, data[:length]))
        data = data[length:]
    return result


def post(body: bytes, *headers: str, target: str = "echo") -> bytes:
    lines = ["POST / HTTP/1.1", "Host: x", f"X-Amz-Target: {target}", *headers]
    if not any(line.lower().startswith("transfer-encoding") for line in headers):
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body
