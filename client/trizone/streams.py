"""Looks up a table's stream, its shards, and the positions at which a reader starts and ends.

Invariant: all requests here are reads, so they are safe to retry.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Literal

from trizone.batches import in_parallel
from trizone.errors import DeadlineExceeded, ResourceNotFoundException, TrimmedDataAccessException
from trizone.positions import (
    Shard,
    has_branches,
    leaves,
    locate,
    number_of_iterator,
    roots,
    shard_of,
    without_latecomers,
)
from trizone.ranges import Ask

Start = Literal["oldest", "latest"] | datetime

ENABLING_S_MAX = 30.0
_ENABLING_POLL_S = 0.05
# The oldest shard may be trimmed between two requests that refer to it.
_START_ATTEMPTS = 3


async def find_stream(ask: Ask, source: str) -> str:
    """Return the ARN of a table's newest stream, even if the table was deleted. An ARN is returned unchanged.

    Raises ResourceNotFoundException.
    """
    if "/stream/" in source:
        return source
    request = {"TableName": source}
    arn: str | None
    try:
        arn = (await ask("DescribeTable", request))["Table"].get("LatestStreamArn")
    except ResourceNotFoundException:
        page = await ask("ListStreams", request)
        while "LastEvaluatedStreamArn" in page:
            page = await ask("ListStreams", request | {"ExclusiveStartStreamArn": page["LastEvaluatedStreamArn"]})
        arn = max((stream["StreamArn"] for stream in page["Streams"]), default=None)
    if arn is None:
        raise ResourceNotFoundException(f"table {source} has no stream")
    return str(arn)


def shard_trimmed(shard_id: str) -> TrimmedDataAccessException:
    """Build the error for a position in a shard that no longer exists."""
    return TrimmedDataAccessException(f"{shard_id} is past the stream's retention period; changes may have been missed")


def _numbers_before(iterators: Mapping[str, str]) -> dict[str, int]:
    return {shard: number_of_iterator(iterator) - 1 for shard, iterator in iterators.items()}


class Stream:
    """Looks up the shards and positions of one stream."""

    def __init__(self, ask: Ask, arn: str) -> None:
        self._call = ask
        self._arn = arn

    async def _describe(self, **members: Any) -> dict[str, Any]:
        response = await self._call("DescribeStream", {"StreamArn": self._arn, **members})
        described: dict[str, Any] = response["StreamDescription"]
        return described

    async def shards(self, parent: str | None = None) -> list[Shard]:
        """List all shards, with parents before their children, or only the children of `parent`."""
        members: dict[str, Any] = {"ShardFilter": {"Type": "CHILD_SHARDS", "ShardId": parent}} if parent else {}
        found: list[Shard] = []
        while True:
            page = await self._describe(**members)
            found += map(shard_of, page["Shards"])
            if "LastEvaluatedShardId" not in page:
                return found
            members["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]

    async def iterator(self, shard_id: str, kind: str, **members: Any) -> str:
        """Get a shard iterator. Raises TrimmedDataAccessException if the position, shard or stream has expired."""
        request = {"StreamArn": self._arn, "ShardId": shard_id, "ShardIteratorType": kind, **members}
        try:
            iterator: str = (await self._call("GetShardIterator", request))["ShardIterator"]
        except ResourceNotFoundException as gone:
            raise shard_trimmed(shard_id) from gone
        return iterator

    async def ends(self) -> dict[str, int]:
        """For each shard without children, return a sequence number between its existing and its future records."""
        try:
            return (await self._shards_and_ends())[1]
        except ResourceNotFoundException as gone:
            raise shard_trimmed(self._arn) from gone

    async def _shards_and_ends(self) -> tuple[list[Shard], dict[str, int]]:
        # This loop terminates, because it repeats only after a split and the number of partitions is limited.
        while True:
            shards = without_latecomers(await self.shards())
            latest = await self._iterators(leaves(shards), "LATEST")
            if not any(map(has_branches, latest.values())):
                return shards, _numbers_before(latest)

    async def _iterators(self, shards: Sequence[Shard], kind: str, **members: Any) -> dict[str, str]:
        iterators = await in_parallel(self.iterator(shard.id, kind, **members) for shard in shards)
        return {shard.id: iterator for shard, iterator in zip(shards, iterators, strict=True)}

    async def positions_at(self, start: Start) -> dict[str, int]:
        """Return the first shard to read in each branch, with the sequence number to start at."""
        await self._wait_enabled()
        for _ in range(_START_ATTEMPTS - 1):
            try:
                return await self._positions_at(start)
            except TrimmedDataAccessException:
                continue
        return await self._positions_at(start)

    async def _positions_at(self, start: Start) -> dict[str, int]:
        if start == "oldest":
            return {shard.id: shard.first for shard in roots(await self.shards())}
        shards, wanted = await self._shards_and_ends()
        if isinstance(start, datetime):
            # Round down, because the cluster would round up and skip the rest of that second.
            timed = await self._iterators(roots(shards), "AT_TIMESTAMP", Timestamp=math.floor(start.timestamp()))
            located = locate(shards, _numbers_before(timed))
            wanted = {shard: min(number, wanted.get(shard, number)) for shard, number in located.items()}
        # List the shards again, because an end may be in a child shard that was created in the meantime.
        shards = await self.shards()
        if gone := wanted.keys() - {shard.id for shard in shards}:
            raise shard_trimmed(min(gone))
        return locate(shards, wanted)

    async def _wait_enabled(self) -> None:
        """Wait while the stream is ENABLING, because partitions that have no shard yet would never be read."""
        try:
            async with asyncio.timeout(ENABLING_S_MAX):
                while True:
                    if (await self._describe(Limit=1))["StreamStatus"] != "ENABLING":
                        return
                    await asyncio.sleep(_ENABLING_POLL_S)
        except TimeoutError:
            raise DeadlineExceeded(f"{self._arn} did not become ENABLED within {ENABLING_S_MAX:g} s") from None
