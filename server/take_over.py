"""Takes over the ports of the previous router during `trizone upgrade`.

The new router connects to the nodes first, so the ports are unavailable for only milliseconds. The previous router
closes its ports as soon as it is told to stop, and drains its connections while the new router serves new ones.
"""

import asyncio
import errno
import os
from collections.abc import Awaitable, Callable

from router.routing.catalog_copy import CatalogCopy

# The delay between attempts to bind. The previous router is stopped as soon as this one is ready, so few are needed.
_RETRY_S = 0.002
# Longer than the longest drain. A process that still holds the port after that is not the previous router.
_PORT_TIMEOUT_S = 60.0
_CATALOG_TIMEOUT_S = 30.0


async def wait_for_catalog(copy: CatalogCopy, now_s: float) -> None:
    """Wait until a node has sent the catalog. Raises TimeoutError if none does."""
    known: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def settle(is_met: bool) -> None:
        if not known.done():
            known.set_result(is_met)

    copy.watch(lambda tables: tables.version > 0, settle, now_s + _CATALOG_TIMEOUT_S)
    if not await known:
        raise TimeoutError("no catalog was received from any node")


def report_ready(descriptor: int) -> None:
    """Notify the parent process that it can stop the previous router."""
    try:
        os.write(descriptor, b"\n")
    finally:
        os.close(descriptor)


async def bind_when_free[Bound](bind: Callable[[], Awaitable[Bound]]) -> Bound:
    """Retry `bind` while the port is in use. Raises TimeoutError if it stays in use, or any other error of `bind`."""
    async with asyncio.timeout(_PORT_TIMEOUT_S):
        while True:
            try:
                return await bind()
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
            await asyncio.sleep(_RETRY_S)
