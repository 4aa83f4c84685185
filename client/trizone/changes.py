"""Iterators over the changes to a table, individually or in batches, for both clients.

Invariant: the checkpoint covers the changes delivered to the program, never those that were only prefetched.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal, Self

from trizone import forks
from trizone.positions import Checkpoint, decode_checkpoint
from trizone.ranges import Ask
from trizone.shards import Record, ShardPage, ShardReader, number_of
from trizone.streams import Start, Stream, find_stream
from trizone.values import Item, decode_item

Run = Callable[[Coroutine[Any, Any, Any]], Any]
Event = Literal["INSERT", "MODIFY", "REMOVE"]

PATIENCE_S = 300.0


@dataclass(frozen=True, slots=True)
class Change:
    """A change to one item. `record` is the raw record from GetRecords, and values are decoded on demand."""

    record: Record
    shard_id: str

    @property
    def event(self) -> Event:
        """The type of the change: INSERT, MODIFY or REMOVE."""
        event: Event = self.record["eventName"]
        return event

    @property
    def key(self) -> Item:
        """The primary key of the changed item."""
        return decode_item(self.record["dynamodb"]["Keys"])

    @property
    def new(self) -> Item | None:
        """The item after the change, or None if it was removed or the stream has no new images."""
        return self._image("NewImage")

    @property
    def old(self) -> Item | None:
        """The item before the change, or None if it did not exist or the stream has no old images."""
        return self._image("OldImage")

    def _image(self, name: str) -> Item | None:
        encoded = self.record["dynamodb"].get(name)
        return decode_item(encoded) if encoded is not None else None

    @property
    def time(self) -> datetime:
        """The time of the change, rounded down to seconds."""
        return datetime.fromtimestamp(self.record["dynamodb"]["ApproximateCreationDateTime"], UTC)

    @property
    def sequence_number(self) -> int:
        """The sequence number, which increases with each change to the same item."""
        return number_of(self.record)

    @property
    def is_expiry(self) -> bool:
        """Whether the item was deleted because its time to live expired."""
        return "userIdentity" in self.record


class Changes:
    """A stream reader. Use `async for change in changes` or `async for batch in changes.batches()`.

    Run only one loop at a time. Each loop resumes where the previous one stopped.
    """

    def __init__(
        self, ask: Ask, table: str, *, start: Start, checkpoint: str | None, follow: bool, patience_s: float
    ) -> None:
        if not isinstance(start, datetime) and start not in ("oldest", "latest"):
            raise ValueError(f'invalid start {start!r:.80}; expected "oldest", "latest" or a datetime')
        if not patience_s >= 0:
            raise ValueError(f"invalid patience_s {patience_s!r}; expected 0 or more seconds")
        self._call = ask
        self._table = table
        self._start = start
        self._follows = follow
        self._patience_s = patience_s
        self._checkpoint = decode_checkpoint(checkpoint, table) if checkpoint is not None else None
        self._skips_trimmed = checkpoint is None and start != "latest"

    async def open(self) -> Self:
        """Resolve the start position now instead of in the first loop.

        Raises ResourceNotFoundException if the table has no stream.
        """
        if self._checkpoint is None:
            arn = await find_stream(self._call, self._table)
            self._checkpoint = Checkpoint(arn, await Stream(self._call, arn).positions_at(self._start))
        return self

    @property
    def checkpoint(self) -> str:
        """A string to store and pass to `changes(table, checkpoint=...)` to resume after the last yielded change."""
        return self._open_checkpoint.encode()

    @property
    def _open_checkpoint(self) -> Checkpoint:
        if self._checkpoint is None:
            raise RuntimeError("no checkpoint is available yet; call `open` or start iterating first")
        return self._checkpoint

    async def __aiter__(self) -> AsyncGenerator[Change, None]:
        reader = await self._reader()
        try:
            while page := await reader.next_page():
                for change in self._deliver(page):
                    yield change
        finally:
            await reader.cancel()

    async def batches(self) -> AsyncGenerator[list[Change], None]:
        """Yield lists of up to 1,000 changes from one shard.

        An empty list means that the checkpoint has moved to a new shard.
        """
        reader = await self._reader()
        try:
            while page := await reader.next_page():
                yield list(self._deliver(page))
        finally:
            await reader.cancel()

    async def _reader(self) -> ShardReader:
        checkpoint = (await self.open())._open_checkpoint
        ends = {} if self._follows else await Stream(self._call, checkpoint.stream_arn).ends()
        skips_trimmed, self._skips_trimmed = self._skips_trimmed, False
        return ShardReader(self._call, checkpoint, ends, skips_trimmed=skips_trimmed, patience_s=self._patience_s)

    def _deliver(self, page: ShardPage) -> Iterator[Change]:
        """Yield the changes in a page, and advance the checkpoint past each one. Hot path."""
        positions, shard_id = self._open_checkpoint.positions, page.shard_id
        for record in page.records:
            positions[shard_id] = number_of(record) + 1
            yield Change(record, shard_id)
        if page.successors is not None:
            del positions[shard_id]
            positions.update(page.successors)


class SyncChanges:
    """A synchronous stream reader. Use `for change in changes` or `for batch in changes.batches()`.

    Run only one loop at a time. The client's background thread passes whole pages to the calling thread.
    """

    def __init__(self, run: Run, changes: Changes) -> None:
        self._run = run
        self._changes = changes

    def open(self) -> Self:
        """Resolve the start position now instead of in the first loop.

        Raises ResourceNotFoundException if the table has no stream.
        """
        self._run(self._changes.open())
        return self

    @property
    def checkpoint(self) -> str:
        """A string to store and pass to `changes(table, checkpoint=...)` to resume after the last yielded change."""
        return self._changes.checkpoint

    def __iter__(self) -> Generator[Change, None, None]:
        for page in self._pages():
            yield from self._changes._deliver(page)

    def batches(self) -> Generator[list[Change], None, None]:
        """Yield lists of up to 1,000 changes from one shard.

        An empty list means that the checkpoint has moved to a new shard.
        """
        for page in self._pages():
            yield list(self._changes._deliver(page))

    def _pages(self) -> Iterator[ShardPage]:
        reader: ShardReader = self._run(self._changes._reader())
        try:
            while page := self._run(reader.next_page()):
                yield page
        finally:
            # Do not wait: the garbage collector may run this in any thread, even after the loop was closed.
            if not forks.is_spoilt():
                with contextlib.suppress(RuntimeError):
                    reader.loop.call_soon_threadsafe(reader.cancel)
