"""The shared HTTP client tries another router only if the request cannot have had an effect."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from testbed.harness.connection import CONNECTING_MAX, Lost, Pool, Routers, Unsent

pytestmark = pytest.mark.integration

RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


@asynccontextmanager
async def server(responses: list[bytes]) -> AsyncIterator[int]:
    """Sends `responses` in order. An empty one closes the connection. After the last one, requests hang."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while await reader.read(1000):
            response = responses.pop(0) if responses else None
            if response == b"":
                break
            if response is not None:
                writer.write(response)
        writer.close()

    listening = await asyncio.start_server(serve, "127.0.0.1", 0)
    try:
        yield listening.sockets[0].getsockname()[1]
    finally:
        listening.close()


def pool(port: int) -> Pool:
    return Pool(str(port), "az-a", "127.0.0.1", port)


def test_client_tries_another_router_only_if_the_request_was_never_sent() -> None:
    async def run() -> None:
        async with server([]) as closed:
            pass
        responses = [RESPONSE, RESPONSE, b""]
        async with server(responses) as alive:
            routers = Routers([pool(closed), pool(alive)])
            for client in (0, 1):
                router, reply = await routers.call(client, b"x", timeout_s=2.0)
                assert (router.name, reply.status, reply.body) == (str(alive), 200, b"{}")
            with pytest.raises(Lost):
                await routers.call(0, b"x", timeout_s=2.0)
            with pytest.raises(Lost, match=r"no response within 0\.05 s"):
                await routers.call(0, b"x", timeout_s=0.05)
        with pytest.raises(Unsent):
            await Routers([pool(closed)]).call(0, b"x", timeout_s=2.0)
        for router in routers.pools:
            router.close()

    asyncio.run(run())


def test_burst_of_requests_reuses_connections_as_they_become_idle() -> None:
    request_count = 20 * CONNECTING_MAX
    accepted: list[asyncio.Transport] = []

    class Responder(asyncio.Protocol):
        def connection_made(self, transport: asyncio.Transport) -> None:
            self.transport = transport
            accepted.append(transport)

        def data_received(self, _data: bytes) -> None:
            self.transport.write(RESPONSE)

    async def run() -> None:
        async with await asyncio.get_running_loop().create_server(Responder, "127.0.0.1", 0) as listening:
            router = pool(listening.sockets[0].getsockname()[1])
            replies = await asyncio.gather(*(router.call(b"x", timeout_s=60) for _ in range(request_count)))
            router.close()
            for transport in accepted:
                transport.close()
        assert [reply.status for reply in replies] == [200] * request_count

    asyncio.run(run())
    assert len(accepted) < request_count / 2
