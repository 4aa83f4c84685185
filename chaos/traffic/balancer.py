"""A TCP load balancer, which gives an application one endpoint for all routers.

Each connection goes to the next router that accepts it. Nothing is resent, so a request fails if its router dies.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Iterable
from contextlib import closing, suppress

CHUNK_BYTES = 1 << 16


async def balance(host: str, routers: Iterable[tuple[str, int]]) -> asyncio.Server:
    """Listen on a free port."""
    addresses = deque(routers)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        addresses.rotate()
        # Before Python 3.13, asyncio logs an error for a handler that ends by cancellation.
        with closing(writer), suppress(asyncio.CancelledError):
            for address in list(addresses):
                with suppress(OSError):
                    from_router, to_router = await asyncio.open_connection(*address)
                    await asyncio.gather(_copy(reader, to_router), _copy(from_router, writer))
                    return

    return await asyncio.start_server(serve, host, 0)


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        while data := await reader.read(CHUNK_BYTES):
            writer.write(data)
            await writer.drain()
