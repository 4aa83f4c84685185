"""The job of StartBulkPutItems.

Invariants: after a restart, only the batch that follows the saved position can be partly written. If so, `in_doubt` is
a hybrid time that precedes all its writes, and `unsent` may list records that were not written. An operation ends only
after its manifest is written, or else reports that the manifest is not available.
"""

from collections import Counter
from contextlib import suppress
from functools import partial
from typing import Final

from runtime.json_type import Json
from services.archive.stores import ObjectStore, StoreUnavailable
from services.backups.loader import is_table_deleted
from services.imports.batches import Batch, ImportFailed, Stopped
from services.imports.bulk_output import BulkOutput
from services.imports.bulk_writes import BatchWriter, target_table
from services.imports.checks import CONDITION_MEMBERS, ItemRules
from services.imports.files import FileReader
from services.imports.intake import Intake
from services.jobs.buckets import bucket_options
from services.jobs.context import Context
from services.jobs.disk_space import wait_for_space
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.jobs.waiting import wait_for_event

# With these limits, a batch costs about as many write units as the smallest allowed MaxWriteRequestUnits.
BATCH_RECORDS_MAX: Final = 512
BATCH_BYTES_MAX: Final = 1 << 19
_CANCELLED: Final = ("CANCELLED", "RequestCancelled", "The bulk operation was cancelled")


async def run(context: Context, lease: Lease) -> None:
    if "outcome" not in lease.job.progress:
        with suppress(Stopped):
            await _BulkPut(context, lease).run()


def is_cancelled(context: Context, job: Job) -> bool:
    """Whether CancelBulkOperation was called, or the table was deleted."""
    return "is_cancelled" in job.spec or is_table_deleted(context, job.spec["asked"]["TableDetails"][0]["TableId"])


class _BulkPut:
    def __init__(self, context: Context, lease: Lease) -> None:
        self._context = context
        self._lease = lease
        self._progress = lease.job.progress
        self._description: Json = lease.job.spec["asked"]
        self._intake = Intake(context, lease, self._description["InputS3Configuration"], self._check_table)
        self._is_cancelled = "is_cancelled" in lease.job.spec

    async def run(self) -> None:
        """Write the items and the manifest, and record the outcome. Raises Stopped."""
        cluster, intake = self._context.cluster, self._intake
        is_cancelled, target = self._is_cancelled, self._description["OutputS3Configuration"]
        open_output = partial(cluster.stores.bucket, target["S3Bucket"], bucket_options(target), create=True)
        await cluster.confirm()
        try:
            with intake.guarded():
                source = await intake.open()
                bucket = await intake.interruptibly(cluster.offload(open_output))
                output = BulkOutput(cluster, self._lease, bucket)
                result = _CANCELLED if is_cancelled else await self._write_all(source, output)
                is_exact = not self._progress.get("in_doubt")
                await output.write_manifest(intake.objects, intake.position, is_position_exact=is_exact)
        except ImportFailed as error:
            status, code = _CANCELLED[:2] if is_cancelled else ("FAILED", error.code)
            await intake.end(status, code, f"Manifest is not available. {error}")
        except StoreUnavailable as error:
            if not is_cancelled:
                raise
            await intake.end(*_CANCELLED[:2], f"Manifest is not available. {error}")
        else:
            self._progress.pop("manifest", None)
            await intake.end(*result)
            await output.remove_parts(intake.position)

    def _check_table(self) -> None:
        if not self._is_cancelled:
            target_table(self._context, self._lease.job.spec)

    async def _write_all(self, source: ObjectStore, output: BulkOutput) -> tuple[str, str, str]:
        cluster, progress, intake = self._context.cluster, self._progress, self._intake
        await intake.interruptibly(output.probe())
        try:
            # Indexes may be added or removed during the job, so their keys are left for PutItem to validate.
            rules = ItemRules(target_table(self._context, self._lease.job.spec).key_schema, (), CONDITION_MEMBERS)
            reader = FileReader(self._description["InputS3Configuration"]["InputFormat"], rules)
            intake.begin(source, reader, BATCH_RECORDS_MAX, BATCH_BYTES_MAX)
            while batch := await intake.next_batch():
                await intake.interruptibly(wait_for_space(cluster, self._lease.job))
                await self._write(batch, output)
        except ImportFailed as error:
            return "FAILED", error.code, str(error)
        if "unread" in progress:
            return "FAILED", "ValidationException", f"An object could not be read completely: {progress['unread']}"
        return "COMPLETED_WITH_ERRORS" if progress.get("errors") else "COMPLETED", "", ""

    async def _write(self, batch: Batch, output: BulkOutput) -> None:
        now_s = self._context.clock.monotonic
        began_s, unsent = now_s(), self._progress.pop("unsent", ())
        if not self._progress.get("in_doubt"):
            self._progress["in_doubt"], unsent = max(1, self._context.cluster.hybrid_time()), range(len(batch.records))
        await self._lease.save()
        writer = BatchWriter(self._context, self._lease, output, batch, unsent)
        try:
            await writer.write()
        except Stopped:
            self._progress["unsent"] = sorted(writer.unsent)
            await self._lease.save()
            raise
        changes = await output.close_batch(batch)
        for _, fault in batch.faults:
            if fault.ends_file:
                self._progress.setdefault("unread", f"{batch.name}, {fault.place}: {fault.reason}")
        units = writer.units + Counter(self._progress.get("units"))
        if writer.vector_bytes:
            changes["vector_bytes"] = dict(writer.vector_bytes + Counter(self._progress.get("vector_bytes")))
        await self._intake.count(batch, writer.written, units=dict(units), in_doubt=0, **changes)
        if units_per_s := self._description.get("MaxWriteRequestUnits"):
            await wait_for_event(self._lease.stopping, began_s + writer.units.total() / units_per_s - now_s())
