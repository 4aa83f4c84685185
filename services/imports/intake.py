"""The code that imports and bulk puts share: reading input in batches, tracking progress, and bucket errors.

Invariant: the position and all counts advance together, after a batch's writes and reports, so nothing counts twice.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

from runtime.json_type import Json
from services.archive.stores import BadName, BucketMissing, ObjectInfo, ObjectStore, StoreRefused, StoreUnavailable
from services.imports.batches import Batch, Batcher, ImportFailed, Position, Stopped, list_input, modified_error
from services.imports.files import FileReader
from services.imports.text import Encoding
from services.jobs.buckets import bucket_options
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.waiting import await_checking

STALLED_MS_MAX: Final = 3_600_000


class Intake:
    """Reads a job's input and tracks its progress. `source` holds the request's S3 and compression members."""

    def __init__(self, context: Context, lease: Lease, source: Json, check_table: Callable[[], object]) -> None:
        """`check_table` must raise once the job's table has been deleted."""
        self._check_table = check_table
        self.objects: list[ObjectInfo] = []
        self._context = context
        self._lease = lease
        self._progress = lease.job.progress
        self._source = source
        self._batches: Iterator[Batch | int] | None = None

    @property
    def position(self) -> Position:
        return Position(*self._progress.get("position", ()))

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """Convert permanent bucket errors in the block into ImportFailed, and stop reading when the block ends."""
        try:
            yield
        except BucketMissing as error:
            raise ImportFailed("S3NoSuchBucket", f"The specified bucket does not exist: {error}") from error
        except BadName as error:
            raise ImportFailed("S3InvalidKey", f"S3Bucket or S3KeyPrefix cannot be used: {error}") from error
        except StoreRefused as error:
            raise ImportFailed(f"S3{error.code}", str(error)) from error
        except StoreUnavailable as error:
            now_ms = self._context.clock.wall_ms()
            if now_ms - self._progress.setdefault("stalled_since_ms", now_ms) < STALLED_MS_MAX:
                raise
            raise ImportFailed("S3Unavailable", str(error)) from error
        finally:
            self._batches = None

    async def interruptibly[T](self, work: Awaitable[T]) -> T:
        """Await slow work on a bucket. Cancel it and raise if the job is stopping (Stopped) or its table is deleted."""

        def check() -> None:
            if self._lease.stopping.is_set():
                raise Stopped
            self._check_table()

        return await await_checking(work, check)

    async def open(self) -> ObjectStore:
        """List the input objects, and return their bucket."""
        return await self.interruptibly(self._open())

    async def _open(self) -> ObjectStore:
        cluster = self._context.cluster
        bucket = await cluster.offload(cluster.stores.bucket, self._source["S3Bucket"], bucket_options(self._source))
        objects, digest = await cluster.offload(list_input, bucket, self._source.get("S3KeyPrefix", ""))
        if self._progress.setdefault("listing", digest) != digest:
            raise modified_error("The list of objects")
        self.objects = objects
        self._progress["total_bytes"] = sum(one.size_bytes for one in objects)
        return bucket

    def begin(self, bucket: ObjectStore, reader: FileReader, records_max: int, bytes_max: int) -> None:
        compression = self._source.get("InputCompressionType", "")
        # Save the encoding, because a position is valid only in the encoding in which it was counted.
        encoding = self._progress.setdefault("encoding", self._context.settings.s3.import_encoding)
        reader = reader._replace(encoding=Encoding(encoding))
        batcher = Batcher(bucket, reader, compression, records_max, bytes_max, self._is_stopped)
        self._batches = batcher.batches(self.objects, self.position)

    async def next_batch(self) -> Batch | None:
        """Return the next batch, or None at the end of the input. Raises Stopped."""
        return await self.interruptibly(self._next_batch())

    async def _next_batch(self) -> Batch | None:
        while self.position.objects < len(self.objects):
            if self._batches is None or self._is_stopped():
                raise Stopped
            step = await self._context.cluster.offload(self._batches.__next__)
            if isinstance(step, Batch):
                return step
            self._update_progress(step)
        return None

    def _update_progress(self, read_bytes: int) -> None:
        progress = self._progress
        # A resumed job rereads its current object from the start, but the reported progress must not go back.
        progress["read_bytes"] = max(read_bytes, progress.get("read_bytes", 0))
        progress["done"] = min(1.0, progress["read_bytes"] / max(1, progress["total_bytes"]))

    async def count(self, batch: Batch, written: int, **changes: object) -> None:
        """Advance past a finished batch, and save the progress together with the job's own `changes`."""
        progress, faults = self._progress, batch.faults
        for name, more in (("processed", len(batch.records)), ("errors", len(faults)), ("items", written)):
            progress[name] = progress.get(name, 0) + more
        for _, fault in faults[:1]:
            progress.setdefault("first_error", f"{batch.name}, {fault.place}: {fault.reason}")
        progress.update(changes, position=list(batch.end))
        self._update_progress(batch.read_bytes)
        progress.pop("stalled_since_ms", None)
        progress.pop("problem", None)
        await self._lease.save()

    async def end(self, status: str, code: str = "", message: str = "") -> None:
        # StartTime comes from another machine's clock, which may be ahead.
        ended_s = max(self._lease.job.spec["asked"]["StartTime"], self._context.clock.wall_ms() / 1000)
        failure = {"FailureCode": code, "FailureMessage": message} if code else {}
        self._progress.update(status=status, outcome={"EndTime": ended_s, **failure}, failure=message)
        if not code:
            self._progress["done"] = 1.0
        await self._lease.save()

    def _is_stopped(self) -> bool:
        return self._batches is None or self._lease.stopping.is_set()
