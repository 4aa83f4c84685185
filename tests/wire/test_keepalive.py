"""When the server disconnects an unresponsive client."""

import asyncio
import socket
from contextlib import suppress

import pytest
from h2.connection import H2Connection

from router.rpc.server import PING_TIMEOUT_S
from wire.http2.connection import Connection

pytestmark = pytest.mark.integration

HEADERS = [(":method", "POST"), (":scheme", "http"), (":path", "/a/b"), (":authority", "x")]
WATCHED_S = 60


class ManualLoop(asyncio.SelectorEventLoop):
    """An event loop whose time advances only in `advance_to`."""

    now_s = 0.0

    def time(self) -> float:
        return self.now_s

    async def advance_to(self, now_s: float) -> None:
        """Read what has arrived, then run the timers that are due."""
        for step_s in (self.now_s, now_s):
            self.now_s = step_s
            # The first iteration finds the ready callbacks, and the second resumes after they have run.
            await asyncio.sleep(0)
            await asyncio.sleep(0)


def disconnected_after_s(
    *, sends_preface: bool = True, has_call: bool = False, reads_every_s: int = 0, **options
) -> int | None:
    """When the server disconnects a client that only responds to pings, or None. It never reads by default."""
    loop = ManualLoop()

    async def watch(client_socket: socket.socket, server_socket: socket.socket) -> int | None:
        transport, server = await loop.connect_accepted_socket(
            lambda: Connection(is_client=False, **options), server_socket
        )
        client = H2Connection()
        if sends_preface:
            client.initiate_connection()
        if has_call:
            client.send_headers(1, HEADERS)
        client_socket.setblocking(False)
        try:
            for second in range(1, WATCHED_S):
                client_socket.send(client.data_to_send())
                await loop.advance_to(second)
                if transport.is_closing():
                    return second
                if reads_every_s and second % reads_every_s == 0:
                    with suppress(BlockingIOError):
                        client.receive_data(client_socket.recv(1 << 16))
            return None
        finally:
            transport.abort()
            await server.closed

    client_socket, server_socket = socket.socketpair()
    with client_socket, asyncio.Runner(loop_factory=lambda: loop) as runner:
        return runner.run(watch(client_socket, server_socket))


def test_client_that_sends_no_http2_preface_is_disconnected_after_4_seconds() -> None:
    assert disconnected_after_s(sends_preface=False) == 4


def test_unresponsive_client_with_an_open_rpc_is_disconnected_after_6_seconds() -> None:
    assert disconnected_after_s(has_call=True) == 6


def test_router_allows_a_client_20_seconds_to_respond_to_a_ping() -> None:
    assert disconnected_after_s(has_call=True, reads_every_s=19, ping_timeout_s=PING_TIMEOUT_S) is None
    assert disconnected_after_s(has_call=True, ping_timeout_s=PING_TIMEOUT_S) == 24


def test_client_with_an_open_rpc_stays_connected_while_it_answers_pings() -> None:
    assert disconnected_after_s(has_call=True, reads_every_s=1) is None


def test_idle_client_that_reads_only_every_5_seconds_stays_connected() -> None:
    assert disconnected_after_s(reads_every_s=5) is None


def test_unresponsive_idle_client_is_disconnected_after_24_seconds() -> None:
    assert disconnected_after_s() == 24
