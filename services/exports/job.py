"""The job of an export. It writes the `_started` marker, then the data files, then the manifests.

Invariants: the progress lists only files that are stored. An object that is written twice has the same bytes, so a
deposed worker is harmless. An export is COMPLETED only after its summary is written.
"""

from contextlib import suppress
from typing import Final

from dynamo.keys import KeyAttribute, KeySchema
from dynamo.queries.ranges import KeyRange
from runtime.json_type import Json
from services.archive.replay import fraction_before
from services.archive.runs import Damaged
from services.archive.stores import BadName, BucketMissing, ObjectStore, StoreRefused, StoreUnavailable
from services.backups.sources import open_source, report_damage
from services.exports.files import steps_of
from services.exports.layout import Layout, checksum
from services.exports.lines import Lines, Source
from services.jobs.buckets import bucket_options
from services.jobs.context import Context
from services.jobs.leases import Lease

# The list of files is stored in the job's item, which limits its length.
FILES_MAX: Final = 8000
# A stalled export fails after this long, because it cannot be cancelled and keeps old archive objects from expiring.
STALLED_MS_MAX: Final = 3_600_000


class _TooLarge(Exception):
    pass


async def run(context: Context, lease: Lease) -> None:
    """Continue the export from its saved progress until it completes or fails."""
    progress = lease.job.progress
    if "outcome" in progress:
        return
    export = _Export(context, lease)
    try:
        await export.write()
    except BucketMissing:
        await export.fail("S3NoSuchBucket", "The specified bucket does not exist")
    except BadName as error:
        await export.fail("S3InvalidKey", f"S3Bucket or S3Prefix cannot be used: {error}")
    except Damaged as error:
        await export.fail("ArchiveDamaged", str(error))
        await report_damage(context, lease)
    except _TooLarge:
        await export.fail("ExportTooLarge", f"An export cannot have more than {FILES_MAX} data files")
    except StoreRefused as error:
        await export.fail(f"S3{error.code}", str(error))
    except StoreUnavailable as error:
        now_ms = context.clock.wall_ms()
        if now_ms - progress.setdefault("stalled_since_ms", now_ms) < STALLED_MS_MAX:
            raise
        await export.fail("S3Unavailable", str(error))


class _Export:
    def __init__(self, context: Context, lease: Lease) -> None:
        self._context = context
        self._lease = lease
        self._offload = context.cluster.offload
        self._description: Json = lease.job.spec["asked"]
        self._progress = lease.job.progress
        self._layout = Layout(self._description)
        self._files: list[tuple[int, str]] = self._progress.setdefault("files", [])

    async def write(self) -> None:
        """Write the remaining data files and the manifests. Returns early if the worker is stopping."""
        bucket, progress = await self._offload(self._bucket), self._progress
        if "ended_s" not in progress:
            await self._put(bucket, self._layout.started, b"")
            async with open_source(self._context, self._lease) as source:
                await self._write_data(bucket, source)
        if self._lease.stopping.is_set():
            return
        outcome = {
            "ExportStatus": "COMPLETED",
            "EndTime": progress["ended_s"],
            "ExportManifest": self._layout.summary,
            "ItemCount": progress["items"],
            "BilledSizeBytes": progress["read_bytes"],
        }
        for name, data in (await self._offload(self._layout.manifests, self._files, outcome)).items():
            await self._put(bucket, name, data)
        progress.update(outcome=outcome, done=1.0, files=[])

    async def fail(self, code: str, message: str) -> None:
        """Fail the export and delete its data files, which a reader could otherwise mistake for a complete export."""
        # Save before deleting, or the next lease holder would rely on files that are gone.
        count, self._files[:] = len(self._files), []
        outcome = {"ExportStatus": "FAILED", "EndTime": self._now_s(), "FailureCode": code, "FailureMessage": message}
        self._progress.update(outcome=outcome, failure=message)
        await self._lease.save()
        with suppress(BucketMissing, BadName, StoreUnavailable):
            bucket = await self._offload(self._bucket)
            for number in range(count + 1):
                await self._offload(bucket.delete, self._layout.data_file(number))

    async def _write_data(self, bucket: ObjectStore, source: Source) -> None:
        progress, files, spec = self._progress, self._files, self._lease.job.spec
        partition_key, *sort_keys = [KeyAttribute(*one) for one in spec["keys"]]
        key_schema = KeySchema(partition_key, sort_keys[0] if sort_keys else None)
        key_range = KeyRange(*map(bytes.fromhex, spec["key_range"])) if "key_range" in spec else None
        lines = Lines(self._description, key_schema, key_range)
        steps = steps_of(lines.read(source, bytes.fromhex(progress.get("after", ""))))
        while "ended_s" not in progress and not self._lease.stopping.is_set():
            if len(files) == FILES_MAX:
                raise _TooLarge
            step = await self._offload(steps.__next__)
            progress.update(done=fraction_before(step.key), items=sum(items for items, _ in files) + step.items)
            if step.data:
                await self._put(bucket, self._layout.data_file(len(files)), step.data)
                files.append((step.items, await self._offload(checksum, step.data)))
                progress.update(after=step.key.hex(), read_bytes=progress.get("read_bytes", 0) + step.read_bytes)
                progress.pop("stalled_since_ms", None)
                if step.is_last:
                    progress["ended_s"] = self._now_s()
                await self._lease.save()

    def _bucket(self) -> ObjectStore:
        return self._context.cluster.stores.bucket(
            self._description["S3Bucket"], bucket_options(self._description), create=True
        )

    async def _put(self, bucket: ObjectStore, name: str, data: bytes) -> None:
        self._lease.check()
        await self._offload(bucket.put, name, data)

    def _now_s(self) -> float:
        # StartTime comes from another machine's clock, which may be ahead.
        return max(float(self._description["StartTime"]), self._context.clock.wall_ms() / 1000)
