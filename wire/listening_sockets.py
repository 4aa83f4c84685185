"""The listening sockets of one port on the event loop, with or without TLS."""

import asyncio
from collections.abc import Callable
from typing import Final

from runtime.listening import bind_hosts, has_ipv6
from runtime.logs import get_logger
from wire.tls import ServerTls
from wire.tls_listener import TlsListener

log = get_logger()

_BACKLOG: Final = 1024


class ListeningSockets:
    """Listens on one port, over both IPv4 and IPv6 if clients may reach the host through either."""

    def __init__(self, protocol_factory: Callable[[], asyncio.BaseProtocol], tls: ServerTls | None) -> None:
        self._protocol_factory = protocol_factory
        self._tls = tls
        self._listening: list[asyncio.Server | TlsListener] = []

    async def open(self, host: str, port: int) -> int:
        """Listen, and return the bound port, which is useful if `port` is 0. Raises OSError if the port is taken."""
        first, *others = bind_hosts(host, ipv6=has_ipv6())
        if first == "::":
            # The event loop makes its sockets on `::` IPv6-only.
            others = ["0.0.0.0"]
        port = await self._listen(first, port)
        for other in others:
            try:
                await self._listen(other, port)
            except OSError as error:
                log.warning("not_listening", host=other, port=port, reason=str(error))
        return port

    async def _listen(self, host: str, port: int) -> int:
        listening: asyncio.Server | TlsListener
        if self._tls is None:
            loop = asyncio.get_running_loop()
            listening = await loop.create_server(self._protocol_factory, host, port, backlog=_BACKLOG)
        else:
            listening = await self._tls.listen(self._protocol_factory, host, port)
        self._listening.append(listening)
        return int(listening.sockets[0].getsockname()[1])

    def close(self) -> None:
        """Stop listening. Established connections stay open."""
        for listening in self._listening:
            listening.close()
