"""Maintains a session with each of a client's routers, and prefers those in the client's AZ.

Invariant: until the client is closed, it keeps reconnecting to a lost router, with randomized exponential backoff.
"""

from __future__ import annotations

import asyncio
import copy
import random
from collections.abc import Sequence

import grpc.aio

from trizone.connection import Connection, is_cancelled
from trizone.dialer import Dialer, NotRouter, Security
from trizone.errors import AuthenticationError, NoRouter, TlsError
from trizone.retries import backoff_s
from trizone.stubs import api_pb2 as pb


class Routers:
    """The sessions with the routers at `addresses`. Must be created on the event loop that uses it."""

    def __init__(
        self, addresses: Sequence[str], *, az: str, region: str, client: str, rng: random.Random, security: Security
    ) -> None:
        self._security = security
        self._az = az
        self._hello = pb.ClientHello(region=region, client=client)
        self._rng = rng
        self._open: list[Connection] = []
        self._changed = asyncio.Event()
        self._is_closed = False
        # Why the last attempt failed, for each address that has no session.
        self._failures: dict[str, Exception] = {}
        # Shuffled so that clients without an AZ spread their load over the routers.
        self._order = list(addresses)
        rng.shuffle(self._order)
        self._tasks = [
            asyncio.create_task(self._keep_connected(address), name=f"trizone:{address}") for address in self._order
        ]

    async def close(self) -> None:
        """Close all sessions, which fails the calls in flight."""
        self._is_closed = True
        self._changed.set()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    @property
    def connected(self) -> list[Connection]:
        """The open sessions, in order of preference."""
        return [connection for connection in self._open if connection.is_open]

    def choose(self, avoid: object = None) -> Connection | None:
        """Return the nearest responsive router other than `avoid`, or else any connected router, or None. Hot path."""
        fallback = None
        for connection in self._open:
            if connection.is_open:
                if not connection.is_silent and connection is not avoid:
                    return connection
                fallback = fallback or connection
        return fallback

    async def wait(self, until_s: float) -> Connection:
        """Wait for an open session.

        Raises NoRouter at loop time `until_s`, or an error immediately if the routers refuse the client.
        """
        try:
            async with asyncio.timeout_at(until_s):
                while (connection := self.choose()) is None:
                    if self._is_closed:
                        raise NoRouter("the client is closed")
                    self._raise_if_refused()
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError:
            raise NoRouter(f"no router is reachable ({self._failure_summary})") from None
        return connection

    def _raise_if_refused(self) -> None:
        """Raise if every address has failed and waiting is unlikely to help. Reconnecting continues in any case."""
        if not self._failures.keys() >= set(self._order):
            return
        for failure in self._failures.values():
            if isinstance(failure, AuthenticationError | TlsError):
                # Each call gets a copy, because raising an exception extends its traceback.
                raise copy.copy(failure) from failure.__cause__
        if all(isinstance(failure, NotRouter) for failure in self._failures.values()):
            raise NoRouter(f"not the SDK address of a router; check `trizone status` ({self._failure_summary})")

    @property
    def _failure_summary(self) -> str:
        return "; ".join(f"{address}: {_reason(self._failures.get(address))}" for address in self._order)

    async def _keep_connected(self, address: str) -> None:
        dialer = Dialer(address, self._hello, self._security)
        attempt = 0
        while True:
            attempt += 1
            try:
                async with dialer.session() as connection:
                    attempt = 0
                    self._failures.pop(address, None)
                    await self._serve(connection)
            except asyncio.CancelledError:
                if is_cancelled():
                    raise
            except Exception as error:
                # Catch everything: if this task ended, the client would never reconnect to the router.
                self._failures[address] = error
                self._changed.set()
            await asyncio.sleep(backoff_s(attempt + 1, self._rng))

    async def _serve(self, connection: Connection) -> None:
        self._open.append(connection)
        self._open.sort(key=lambda one: (one.az != self._az, self._order.index(one.address)))
        self._changed.set()
        try:
            await connection.serve()
        finally:
            self._open.remove(connection)


def _reason(failure: Exception | None) -> str:
    if failure is None:
        return "no response"
    if isinstance(failure, NotRouter | AuthenticationError | TlsError):
        return str(failure)
    return (failure.details() if isinstance(failure, grpc.aio.AioRpcError) else None) or repr(failure)
