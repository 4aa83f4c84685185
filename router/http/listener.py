"""The listening sockets of the HTTP endpoint."""

import asyncio
from functools import partial

from router.http.protocol import HttpConnection
from router.http.server import HttpServer
from runtime.logs import get_logger
from wire.listening_sockets import ListeningSockets
from wire.tls import ServerTls

log = get_logger()


class HttpListener:
    """Accepts connections for an HttpServer. Must be created on the running event loop."""

    def __init__(self, server: HttpServer, tls: ServerTls | None = None) -> None:
        # Attach here, because a router that takes over a port calls `start` repeatedly until the port is free.
        server.attach(asyncio.get_running_loop())
        self.server = server
        self._sockets = ListeningSockets(partial(HttpConnection, server), tls)

    async def start(self, host: str, port: int) -> int:
        """Start listening and return the bound port, which matters for port 0. Raises OSError if the port is in use."""
        return await self._sockets.open(host, port)

    async def stop(self, drain_ms: int) -> None:
        """Stop accepting, wait up to `drain_ms` for outstanding responses, and close all connections."""
        self._sockets.close()
        try:
            async with asyncio.timeout(drain_ms / 1000):
                await self.server.drain().wait()
        except TimeoutError:
            log.warning("drain_timed_out", connections=self.server.counts.connections)
        self.server.close()
