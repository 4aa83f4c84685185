"""Makes large requests wait while others hold too much memory.

A request or a response can take hundreds of times its encoded size once it is decoded, so the limit on a connection's
buffers does not cover it. Invariant: a request waits only while it holds no counted memory, so waiting cannot deadlock.
The last request to be admitted may exceed the limit.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from dynamo.errors import service_unavailable
from router.limits import COPIES_OF_REQUESTS

HELD_BYTES_MAX: Final = 256 * 1024 * 1024
# A request that needs less is neither counted nor delayed.
LARGE_BYTES_MIN: Final = 4 * 1024 * 1024
WAIT_S_MAX: Final = 10.0
# The memory per attribute value: a dict, its content, and their copies as CBOR items and as JSON.
_VALUE_BYTES: Final = 350
_NO_MEMORY: Final = "This cache node is busy with large requests. The request had no effect"


def decoded_bytes(values: int, encoded_bytes: int) -> int:
    """The memory that a request or a response with this many attribute values takes."""
    return values * _VALUE_BYTES + encoded_bytes * COPIES_OF_REQUESTS


class Admission:
    """Counts the memory that a node's large requests hold, and admits them in order of arrival."""

    def __init__(self, bytes_max: int = HELD_BYTES_MAX) -> None:
        self.held_bytes = 0
        self._bytes_max = bytes_max
        self._queue = asyncio.Lock()
        self._released = asyncio.Event()

    @contextmanager
    def claim(self) -> Iterator[Claim]:
        """Yield a Claim for one request, and release its memory at the end of the block."""
        claim = Claim(self)
        try:
            yield claim
        finally:
            claim.shrink_to(0)

    async def wait_for_capacity(self) -> None:
        """Wait until the held memory is below the limit. Raises a 503 after WAIT_S_MAX."""
        try:
            async with asyncio.timeout(WAIT_S_MAX), self._queue:
                while self.held_bytes >= self._bytes_max:
                    self._released.clear()
                    await self._released.wait()
        except TimeoutError:
            raise service_unavailable(_NO_MEMORY) from None

    def release(self, size_bytes: int) -> None:
        self.held_bytes -= size_bytes
        self._released.set()


class Claim:
    def __init__(self, admission: Admission) -> None:
        self._admission = admission
        self._held_bytes = 0

    async def add(self, size_bytes: int) -> None:
        """Reserve memory before allocating it. May wait and raise a 503, so call it before changing anything."""
        if size_bytes < LARGE_BYTES_MIN:
            return
        if not self._held_bytes:
            await self._admission.wait_for_capacity()
        self._held_bytes += size_bytes
        self._admission.held_bytes += size_bytes

    def shrink_to(self, size_bytes: int) -> None:
        kept_bytes = size_bytes if size_bytes >= LARGE_BYTES_MIN else 0
        if kept_bytes < self._held_bytes:
            self._admission.release(self._held_bytes - kept_bytes)
            self._held_bytes = kept_bytes
