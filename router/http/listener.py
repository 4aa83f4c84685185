"""The listening sockets of the HTTP door. Owned by server.client_ports."""

from __future__ import annotations

import asyncio
from functools import partial

from router.http.protocol import HttpConnection
from router.http.server import HttpServer
from runtime.logs import get_logger
from wire.listening_sockets import ListeningSockets
from wire.tls import ServerTls

log = get_logger()


class HttpListener:
    """Accepts connections for a server. Must be made on the running loop."""

    def __init__(self, server: HttpServer, tls: ServerTls | None = None) -> None:
        # Here and not in `start`, which a router that takes over repeats until the port is free.
        server.attach(asyncio.get_running_loop())
        self.server = server
        self._sockets = ListeningSockets(partial(HttpConnection, server), tls)

    async def start(self, host: str, port: int) -> int:
        """Listen; returns the port (of interest with port 0). Raises OSError when the port is taken."""
        return await self._sockets.open(host, port)

    async def stop(self, drain_ms: int) -> None:
        """Stop accepting, let answers that are due leave for at most `drain_ms`, close everything."""
        self._sockets.close()
        try:
            async with asyncio.timeout(drain_ms / 1000):
                await self.server.drain().wait()
        except TimeoutError:
            log.warning("drain_timed_out", connections=self.server.counts.connections)
        self.server.close()
