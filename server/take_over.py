"""A router that takes the ports of its predecessor: connected first, so that clients miss it for milliseconds only.

Used by server.router_process when `trizone upgrade` starts a router beside the one that it replaces. The predecessor
closes its ports as soon as it is asked to stop, and drains its connections while this one serves new ones already.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable
from typing import TypeVar

from router.routing.catalog_copy import CatalogCopy

# Between two tries for a port. Its holder is asked to go only when this router is ready, so few tries are needed.
_RETRY_S = 0.002
# Beyond the longest drain: whoever holds the port still is no predecessor.
_PORT_TIMEOUT_S = 60.0
_CATALOG_TIMEOUT_S = 30.0

Bound = TypeVar("Bound")


async def wait_for_catalog(copy: CatalogCopy, now_s: float) -> None:
    """Until a node has sent the catalog. Raises TimeoutError when none does."""
    known: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def settle(is_met: bool) -> None:
        if not known.done():
            known.set_result(is_met)

    copy.watch(lambda tables: tables.version > 0, settle, now_s + _CATALOG_TIMEOUT_S)
    if not await known:
        raise TimeoutError("no catalog was received from any node")


def report_ready(descriptor: int) -> None:
    """Tell whoever started this process that the predecessor may go."""
    try:
        os.write(descriptor, b"\n")
    finally:
        os.close(descriptor)


async def bind_when_free(bind: Callable[[], Awaitable[Bound]]) -> Bound:
    """Bind as soon as the port is free. Raises what `bind` raises, OSError when the port stays in use."""
    async with asyncio.timeout(_PORT_TIMEOUT_S):
        while True:
            try:
                return await bind()
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            await asyncio.sleep(_RETRY_S)
