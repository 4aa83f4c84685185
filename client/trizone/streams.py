"""Asking about a stream: which one a table has, its shards, and where a reader begins.

Used by trizone.changes and trizone.shards. Invariant: all of it only reads, so any of it may be asked again.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Collection
from datetime import datetime
from typing import Any, Literal

from trizone.batches import in_parallel
from trizone.errors import DeadlineExceeded, ResourceNotFoundException, TrimmedDataAccessException
from trizone.positions import Shard, locate, number_of_iterator, roots, shard_of
from trizone.ranges import Ask

Start = Literal["oldest", "latest"] | datetime

ENABLING_S_MAX = 30.0
_ENABLING_LOOK_S = 0.05
# The oldest shard may be trimmed between two questions about it.
_START_TRIES = 3


async def find_stream(ask: Ask, source: str) -> str:
    """The ARN of the newest stream of a table, deleted or not; an ARN as it is. Raises ResourceNotFoundException."""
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
    return arn


def shard_trimmed(shard_id: str) -> TrimmedDataAccessException:
    """The error for a position in a shard that is gone."""
    return TrimmedDataAccessException(f"{shard_id} is past the stream's retention period; changes may have been missed")


class Stream:
    """One stream, by its ARN."""

    def __init__(self, ask: Ask, arn: str) -> None:
        self._ask = ask
        self._arn = arn

    async def _describe(self, **members: Any) -> dict[str, Any]:
        answer = await self._ask("DescribeStream", {"StreamArn": self._arn, **members})
        described: dict[str, Any] = answer["StreamDescription"]
        return described

    async def shards(self, parent: str | None = None) -> list[Shard]:
        """All of them, parents first; or the children of one."""
        members: dict[str, Any] = {"ShardFilter": {"Type": "CHILD_SHARDS", "ShardId": parent}} if parent else {}
        found: list[Shard] = []
        while True:
            page = await self._describe(**members)
            found += map(shard_of, page["Shards"])
            if "LastEvaluatedShardId" not in page:
                return found
            members["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]

    async def iterator(self, shard_id: str, kind: str, **members: Any) -> str:
        """Raises TrimmedDataAccessException, also when the whole shard or stream has expired."""
        request = {"StreamArn": self._arn, "ShardId": shard_id, "ShardIteratorType": kind, **members}
        try:
            iterator: str = (await self._ask("GetShardIterator", request))["ShardIterator"]
        except ResourceNotFoundException as gone:
            raise shard_trimmed(shard_id) from gone
        return iterator

    async def ends(self, shard_ids: Collection[str]) -> dict[str, int]:
        """For each, a number behind all that it and its descendants have now, and in front of all that will come."""
        return {shard: number - 1 for shard, number in (await self._numbers(shard_ids, "LATEST")).items()}

    async def _numbers(self, shard_ids: Collection[str], kind: str, **members: Any) -> dict[str, int]:
        iterators = await in_parallel(self.iterator(shard, kind, **members) for shard in shard_ids)
        return dict(zip(shard_ids, map(number_of_iterator, iterators), strict=True))

    async def positions_at(self, start: Start) -> dict[str, int]:
        """The first shard to read of each lineage, and from which sequence number."""
        await self._wait_enabled()
        for _ in range(_START_TRIES - 1):
            try:
                return await self._positions_at(start)
            except TrimmedDataAccessException:
                continue
        return await self._positions_at(start)

    async def _positions_at(self, start: Start) -> dict[str, int]:
        oldest = {shard.id: shard.first for shard in roots(await self.shards())}
        if start == "oldest":
            return oldest
        wanted = await self.ends(oldest)
        if isinstance(start, datetime):
            # The cluster would round up, and leave out the rest of that second.
            timed = await self._numbers(oldest, "AT_TIMESTAMP", Timestamp=math.floor(start.timestamp()))
            wanted = {shard: min(end, timed[shard] - 1) for shard, end in wanted.items()}
        # Described again: an end may lie in a child that has begun meanwhile.
        found = locate(await self.shards(), wanted)
        if len(found) < len(wanted):
            raise shard_trimmed("a shard")
        return found

    async def _wait_enabled(self) -> None:
        """Until then some partitions have no shard, and would never be read."""
        try:
            async with asyncio.timeout(ENABLING_S_MAX):
                while True:
                    if (await self._describe(Limit=1))["StreamStatus"] != "ENABLING":
                        return
                    await asyncio.sleep(_ENABLING_LOOK_S)
        except TimeoutError:
            raise DeadlineExceeded(f"{self._arn} did not become ENABLED within {ENABLING_S_MAX:g} s") from None
