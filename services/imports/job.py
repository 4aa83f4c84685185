"""The job of ImportTable.

Invariants: the table becomes ACTIVE only after its last item is written. If the input fails, or has errors and no valid
item, the failure is saved first, then the table is deleted, and only then does the import report FAILED.
"""

from contextlib import suppress
from typing import Final

from runtime.json_type import Json
from services.archive.stores import ObjectStore, StoreUnavailable
from services.backups.loader import Loader, LoadRefused, TableDeleted, is_table_deleted
from services.imports.batches import Batch, ImportFailed, Stopped
from services.imports.checks import ItemRules, Put
from services.imports.csv_items import CsvOptions
from services.imports.files import FileReader
from services.imports.intake import Intake
from services.imports.reports import error_rows, json_lines
from services.jobs.context import Context
from services.jobs.disk_space import wait_for_space
from services.jobs.leases import Lease
from services.jobs.table import Job
from topology.catalog.tables import TableInfo

BATCH_RECORDS_MAX: Final = 2000
BATCH_BYTES_MAX: Final = 1 << 20
# A large file in the wrong format must not fill the disk with error reports.
LISTED_ERRORS_MAX: Final = 1_000_000
_INVALID_ITEMS: Final = "ItemValidationError"


async def run(context: Context, lease: Lease) -> None:
    if "outcome" not in lease.job.progress:
        with suppress(Stopped):
            await _Import(context, lease).run()


def is_cancelled(context: Context, job: Job) -> bool:
    """Whether the target table was deleted, which cancels an import."""
    return is_table_deleted(context, job.spec["asked"]["TableId"])


class _Import:
    def __init__(self, context: Context, lease: Lease) -> None:
        self._cluster = context.cluster
        self._lease = lease
        self._progress = lease.job.progress
        self._description: Json = lease.job.spec["asked"]
        self._bucket_name: str = self._description["S3BucketSource"]["S3Bucket"]
        self._errors_prefix = f"AWSDynamoDB/Import/{lease.job.id}/errors-"
        self._loader = Loader(context, lease, self._description["TableId"])
        self._intake = Intake(
            context, lease, self._description | self._description["S3BucketSource"], self._loader.table
        )

    async def run(self) -> None:
        """Load the table, or delete it if the import has failed or was cancelled. Raises Stopped."""
        progress = self._progress
        if "verdict" not in progress:
            try:
                await self._load()
                return
            except ImportFailed as error:
                progress["verdict"] = ["FAILED", error.code, str(error)]
            except LoadRefused as error:
                progress["verdict"] = ["FAILED", "LoadRefused", str(error)]
            except TableDeleted:
                progress["verdict"] = ["CANCELLED", "TableDeleted", "The table was deleted during the import"]
                progress["status"] = "CANCELLING"
            await self._lease.save()
        await self._loader.abandon()
        progress["items"] = 0
        await self._intake.end(*progress["verdict"])

    async def _load(self) -> None:
        progress, intake = self._progress, self._intake
        if (table := await self._loader.begin()) is not None:
            with intake.guarded():
                bucket = await intake.open()
                intake.begin(bucket, self._reader(table), BATCH_RECORDS_MAX, BATCH_BYTES_MAX)
                while batch := await intake.next_batch():
                    rows = [(one.key, one.record) for one in batch.records if isinstance(one, Put)]
                    await intake.interruptibly(wait_for_space(self._cluster, self._lease.job))
                    await self._loader.write(rows)
                    await intake.count(batch, len(rows), **await intake.interruptibly(self._report(bucket, batch)))
        if progress.get("errors") and not progress["items"]:
            raise ImportFailed(
                _INVALID_ITEMS, self._failure_message("No item could be imported, so the table was not created")
            )
        await self._loader.finish()
        if progress.get("errors"):
            await intake.end("FAILED", _INVALID_ITEMS, self._failure_message("All other items were imported"))
        else:
            await intake.end("COMPLETED")

    def _reader(self, table: TableInfo) -> FileReader:
        given = self._description.get("InputFormatOptions", {}).get("Csv", {})
        definitions = self._description["TableCreationParameters"]["AttributeDefinitions"]
        types = {one["AttributeName"]: one["AttributeType"] for one in definitions}
        csv = CsvOptions(table.key_schema.names, types, given.get("Delimiter", ""), given.get("HeaderList", ()))
        return FileReader(self._description["InputFormat"], ItemRules(table.key_schema, table.indexes), csv)

    async def _report(self, bucket: ObjectStore, batch: Batch) -> Json:
        """Write the batch's error file, and return the updates for the job's progress."""
        rows, number = error_rows(self._bucket_name, batch), self._progress.get("error_files", 0)
        if not rows or self._progress.get("errors", 0) >= LISTED_ERRORS_MAX:
            return {}
        name = f"{self._errors_prefix}{number:05d}.json"
        self._lease.check()
        if "errors_in_archive" not in self._progress and "is_bucket_read_only" not in self._lease.job.spec:
            try:
                await self._cluster.offload(bucket.put, name, json_lines(rows))
                return {"error_files": number + 1}
            except StoreUnavailable:
                # The source bucket may be read-only. If the first write fails, all error files go to the archive.
                if number:
                    raise
        if self._loader.table().encryption:
            # The error file is not encrypted, because users read it. Omit messages and excerpts, which quote items.
            rows = [{"itemLocation": row["itemLocation"]} for row in rows]
        await self._cluster.offload(self._cluster.stores.archive.put, name, json_lines(rows))
        return {"error_files": number + 1, "errors_in_archive": True}

    def _failure_message(self, result: str) -> str:
        progress = self._progress
        store = self._cluster.stores.archive if "errors_in_archive" in progress else f"s3://{self._bucket_name}"
        files = f"{store}/{self._errors_prefix}{'00000' if progress['error_files'] == 1 else '*'}.json"
        listed = "All" if progress["errors"] <= LISTED_ERRORS_MAX else f"The first {LISTED_ERRORS_MAX}"
        return (
            f"Some of the items failed validation checks and were not imported. {result}. "
            f"Error 1 of {progress['errors']}: {progress['first_error'].rstrip('.')}. {listed} are listed in {files}"
        )
