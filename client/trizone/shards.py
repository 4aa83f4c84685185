"""Reads the shards of a stream concurrently, and each child shard after its parent.

Invariants: at most one page per branch is buffered. After any failure, a shard resumes at the sequence number that
follows its last record, so no record is skipped or read twice.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from trizone.caller import REFUSALS
from trizone.errors import (
    DeadlineExceeded,
    ExpiredIteratorException,
    NoRouter,
    ServiceError,
    TrimmedDataAccessException,
)
from trizone.positions import Checkpoint, locate, number_of_iterator, row_start
from trizone.ranges import Ask
from trizone.retries import backoff_s
from trizone.streams import Stream, shard_trimmed

Record = dict[str, Any]

POLL_S = 0.03
# With many shards, the poll interval grows to keep the total rate below this.
POLLS_A_SECOND_MAX = 2000
# A page of this size suggests a backlog. After a smaller page, polling immediately would only slow down the writers.
BACKLOG_RECORDS = 500
BACKLOG_BYTES = 128 * 1024


def number_of(record: Record) -> int:
    """Return the sequence number of a record."""
    return int(record["dynamodb"]["SequenceNumber"])


class ShardPage(NamedTuple):
    """A page of records from a shard. A page with `successors` ends the shard and lists the positions to read next."""

    shard_id: str
    records: list[Record]
    successors: dict[str, int] | None = None


@dataclass(slots=True)
class _Cursor:
    shard_id: str
    number: int
    # The last sequence number to read, or None to read to the end of the shard.
    end: int | None
    # True for the first read of a reader without a checkpoint. That read may skip records that are already trimmed.
    skips_trimmed: bool
    iterator: str | None = None
    is_caught_up: bool = False
    is_drained: bool = False
    is_at_end: bool = False


class ShardReader:
    """Prefetches pages from all current shards until `cancel`. Must be created on the event loop that uses it."""

    def __init__(
        self, ask: Ask, start: Checkpoint, ends: Mapping[str, int], *, skips_trimmed: bool, patience_s: float
    ) -> None:
        """`ends` maps a shard id to the last sequence number to read. Shards inherit their parent's end, if any."""
        self.loop = asyncio.get_running_loop()
        self._call_once = ask
        self._stream = Stream(self._call, start.stream_arn)
        self._patience_s = patience_s
        self._rng = random.SystemRandom()
        self._ends = ends
        self._branches = len(start.positions)
        self._reads: dict[asyncio.Task[ShardPage], _Cursor] = {}
        # Finished reads in order of completion, so that a busy shard cannot starve the others.
        self._ended: asyncio.Queue[asyncio.Task[ShardPage]] = asyncio.Queue()
        for shard_id, number in start.positions.items():
            self._begin(_Cursor(shard_id, number, ends.get(shard_id), skips_trimmed))

    async def next_page(self) -> ShardPage | None:
        """Return the next page from any shard, or None when all shards have ended."""
        while self._reads:
            read = await self._ended.get()
            cursor = self._reads.pop(read, None)
            if cursor is None:
                break  # the reader was cancelled
            page = read.result()
            if page.successors is not None:
                self._branches += len(page.successors) - 1
                for shard_id, number in page.successors.items():
                    self._begin(_Cursor(shard_id, number, self._ends.get(shard_id, cursor.end), cursor.skips_trimmed))
                return page
            if not cursor.is_at_end:
                self._begin(cursor)
            if page.records:
                return page
        return None

    def cancel(self) -> asyncio.Future[Any]:
        """Stop reading. The returned future completes when all reads in flight have ended."""
        reads, self._reads = self._reads, {}
        for read in reads:
            read.cancel()
        return asyncio.gather(*reads, return_exceptions=True)

    def _begin(self, cursor: _Cursor) -> None:
        read = asyncio.create_task(self._read(cursor), name=f"trizone:{cursor.shard_id}")
        read.add_done_callback(self._on_read_done)
        self._reads[read] = cursor

    def _on_read_done(self, read: asyncio.Task[ShardPage]) -> None:
        if not read.cancelled():
            read.exception()  # otherwise asyncio logs the error if the program has stopped reading
        self._ended.put_nowait(read)

    async def _read(self, cursor: _Cursor) -> ShardPage:
        if cursor.is_drained:
            return ShardPage(cursor.shard_id, [], await self._children(cursor.shard_id))
        if cursor.is_caught_up:
            # All shards wake together, so that their calls share a frame.
            poll_s = max(POLL_S, self._branches / POLLS_A_SECOND_MAX)
            await asyncio.sleep(poll_s - self.loop.time() % poll_s)
        try:
            return ShardPage(cursor.shard_id, _advance(cursor, await self._get_records(cursor)))
        except TrimmedDataAccessException:
            here = {cursor.shard_id: cursor.number}
            left = locate(await self._stream.shards(), here) if cursor.skips_trimmed else {}
            if not left or left == here:
                raise
            return ShardPage(cursor.shard_id, [], left)

    async def _get_records(self, cursor: _Cursor) -> dict[str, Any]:
        if cursor.iterator is not None:
            try:
                return await self._call("GetRecords", {"ShardIterator": cursor.iterator})
            except ExpiredIteratorException:
                cursor.iterator = None
        if cursor.end is None or not row_start(cursor.end) < cursor.number < cursor.end:
            return await self._records_at(cursor.shard_id, cursor.number)
        # Within the last row, an empty page can mean that no records are left or that the replica lags. Rereading the
        # previous record distinguishes the two cases.
        try:
            return await self._records_at(cursor.shard_id, cursor.number - 1)
        except TrimmedDataAccessException:
            response = await self._records_at(cursor.shard_id, cursor.number)
            cursor.number = cursor.end  # rows are trimmed as a whole, and no record of this row was missed
            return response

    async def _records_at(self, shard_id: str, number: int) -> dict[str, Any]:
        iterator = await self._stream.iterator(shard_id, "AT_SEQUENCE_NUMBER", SequenceNumber=str(number))
        return await self._call("GetRecords", {"ShardIterator": iterator})

    async def _children(self, shard_id: str) -> dict[str, int]:
        """Return the start positions of a shard's children, which begin in the log entry that closes the parent.

        The result is empty at the end of the stream. Raises TrimmedDataAccessException if the shard no longer exists.
        """
        children = await self._stream.shards(parent=shard_id)
        if not children and all(shard.id != shard_id for shard in await self._stream.shards()):
            raise shard_trimmed(shard_id)
        # `first` advances past trimmed records. Reading from the start of its row makes the cluster report the loss.
        return {child.id: row_start(child.first) for child in children}

    async def _call(self, operation: str, request: dict[str, Any]) -> dict[str, Any]:
        """Retry a call for up to `patience_s`, so that the reader survives a restart of the cluster."""
        until_s, attempt = self.loop.time() + self._patience_s, 0
        while True:
            try:
                return await self._call_once(operation, request)
            except (NoRouter, DeadlineExceeded, ServiceError) as error:
                is_final = isinstance(error, ServiceError) and error.status < 500 and error.code not in REFUSALS
                if is_final or self.loop.time() >= until_s:
                    raise
            attempt += 1
            await asyncio.sleep(backoff_s(attempt, self._rng))


def _advance(cursor: _Cursor, response: dict[str, Any]) -> list[Record]:
    """Advance the cursor past a GetRecords response, and return the records that are within the cursor's range."""
    records: list[Record] = response["Records"]
    cursor.iterator = response.get("NextShardIterator")
    cursor.is_drained = cursor.iterator is None
    cursor.skips_trimmed = False
    cursor.is_caught_up = (
        len(records) < BACKLOG_RECORDS and sum(record["dynamodb"]["SizeBytes"] for record in records) < BACKLOG_BYTES
    )
    end = cursor.end
    if end is not None:
        # An empty page alone does not prove the end, because the replica may lag. A cursor is at the start of a row
        # only at the beginning of a shard.
        if cursor.iterator is not None:
            cursor.is_at_end = cursor.number == row_start(end) or cursor.number >= end
            cursor.is_at_end |= number_of_iterator(cursor.iterator) > end
        else:
            cursor.is_at_end = bool(records) and number_of(records[-1]) > end
        records = [record for record in records if cursor.number <= number_of(record) <= end]
    if records:
        cursor.number = number_of(records[-1]) + 1
    return records
