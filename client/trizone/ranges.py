"""Iterates over the results of a Query or Scan, and prefetches the next page.

Invariant: at most one page per segment is buffered, and no request stays in flight when the program stops early.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from trizone.requests import PreparedRange
from trizone.values import Item, decode_item

Ask = Callable[[str, dict[str, Any]], Awaitable[dict[str, Any]]]


@dataclass(frozen=True, slots=True)
class Page:
    """One page of items, possibly empty. Pass `last_key` as `start` to resume after it. It is None on the last page."""

    items: list[Item]
    last_key: Item | None


class Items:
    """The result of a query or scan.

    Use `async for item in items`, `async for page in items.pages()` or `await items.all()`.
    """

    def __init__(self, ask: Ask, prepared: PreparedRange) -> None:
        self._call = ask
        self._prepared = prepared

    async def __aiter__(self) -> AsyncIterator[Item]:
        pages = self.pages()
        try:
            async for page in pages:
                for item in page.items:
                    yield item
        finally:
            await pages.aclose()

    async def all(self) -> list[Item]:
        """Return all items as a list."""
        return [item async for item in self]

    async def pages(self) -> AsyncGenerator[Page, None]:
        """Yield the pages as they arrive."""
        prepared = self._prepared
        left = prepared.limit
        reads: set[asyncio.Task[tuple[dict[str, Any], dict[str, Any]]]] = set()
        for segment in range(prepared.segments):
            request = dict(prepared.request)
            if prepared.segments > 1:
                request |= {"Segment": segment, "TotalSegments": prepared.segments}
            reads.add(self._read(request, left))
        try:
            while reads and left != 0:
                done, _ = await asyncio.wait(reads, return_when=asyncio.FIRST_COMPLETED)
                read = done.pop()
                reads.remove(read)
                request, response = await read
                # Only a parallel scan can return more items than the remaining limit.
                encoded = response["Items"][:left]
                last_key = response.get("LastEvaluatedKey")
                if left is not None:
                    left -= len(encoded)
                if last_key is not None and left != 0:
                    reads.add(self._read(request | {"ExclusiveStartKey": last_key}, left))
                yield Page([decode_item(item) for item in encoded], decode_item(last_key) if last_key else None)
        finally:
            for read in reads:
                read.cancel()
            await asyncio.gather(*reads, return_exceptions=True)

    def _read(self, request: dict[str, Any], left: int | None) -> asyncio.Task[tuple[dict[str, Any], dict[str, Any]]]:
        if left is not None:
            request["Limit"] = min(left, request.get("Limit", left))

        async def read() -> tuple[dict[str, Any], dict[str, Any]]:
            return request, await self._call(self._prepared.operation, request)

        return asyncio.create_task(read())
