"""The routers that a client knows: a session with each, the nearest first.

Owned by a client, asked by trizone.caller for every call. Invariant: a router that is lost is tried again for as long
as the client lives, with pauses that grow and are drawn at random.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence

import grpc
import grpc.aio

from trizone.connection import OPTIONS, Connection, is_cancelled, open_session
from trizone.errors import NoRouter
from trizone.retries import backoff_s
from trizone.stubs import api_pb2 as pb

CONNECT_S_MAX = 2.0
# What is answered at a port that is not a router's for the SDK, such as its port for HTTP.
NO_ROUTER = (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNIMPLEMENTED)


class Routers:
    """Sessions with all of `addresses`. Made on the loop that uses it."""

    def __init__(self, addresses: Sequence[str], *, az: str, region: str, client: str, rng: random.Random) -> None:
        self._az = az
        self._hello = pb.ClientHello(region=region, client=client)
        self._rng = rng
        self._open: list[Connection] = []
        self._changed = asyncio.Event()
        self._is_closed = False
        self._reasons: dict[str, str] = {}
        # Addresses where something else answers: another try may find a router there, but nobody waits for it.
        self._strangers: set[str] = set()
        # Clients that name no AZ spread over the routers.
        self._order = list(addresses)
        rng.shuffle(self._order)
        self._tasks = [asyncio.create_task(self._keep(address), name=f"trizone:{address}") for address in self._order]

    async def close(self) -> None:
        """End every session; calls under way end with it."""
        self._is_closed = True
        self._changed.set()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    @property
    def connected(self) -> list[Connection]:
        """Open sessions, the preferred one first."""
        return [connection for connection in self._open if connection.is_open]

    def choose(self, avoid: object = None) -> Connection | None:
        """The nearest router that answers, `avoid` only when there is no other. Hot path."""
        fallback = None
        for connection in self._open:
            if connection.is_open:
                if not connection.is_silent and connection is not avoid:
                    return connection
                fallback = fallback or connection
        return fallback

    async def wait(self, until_s: float) -> Connection:
        """The first router that can be reached. Raises NoRouter at `until_s` of the loop's time."""
        try:
            async with asyncio.timeout_at(until_s):
                while (connection := self.choose()) is None:
                    if self._is_closed:
                        raise NoRouter("the client is closed")
                    if self._strangers.issuperset(self._order):
                        raise NoRouter(f"not the SDK address of a router; check `trizone status` ({self._told})")
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            raise NoRouter(f"no router is reachable ({self._told})") from None
        return connection

    @property
    def _told(self) -> str:
        return "; ".join(f"{address}: {self._reasons.get(address, 'no response')}" for address in self._order)

    async def _keep(self, address: str) -> None:
        attempt = 0
        while True:
            attempt += 1
            try:
                async with grpc.aio.insecure_channel(address, options=OPTIONS) as channel:
                    connection = await open_session(channel, address, self._hello, CONNECT_S_MAX)
                    attempt = 0
                    self._strangers.discard(address)
                    await self._serve(connection)
            except asyncio.CancelledError:
                if is_cancelled():
                    raise
            except Exception as error:
                # Whatever it was: a router that is not tried again would be lost to this client for ever.
                details = error.details() if isinstance(error, grpc.aio.AioRpcError) else None
                self._reasons[address] = details or repr(error)
                if isinstance(error, grpc.aio.AioRpcError) and error.code() in NO_ROUTER:
                    self._strangers.add(address)
                    self._changed.set()
                else:
                    self._strangers.discard(address)
            await asyncio.sleep(backoff_s(attempt + 1, self._rng))

    async def _serve(self, connection: Connection) -> None:
        self._open.append(connection)
        self._open.sort(key=lambda one: (one.az != self._az, self._order.index(one.address)))
        self._changed.set()
        try:
            await connection.serve()
        finally:
            self._open.remove(connection)
