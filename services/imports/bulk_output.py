"""Writes the reports and the manifest of a bulk put, in DynamoDB's layout.

Invariant: files are numbered from the saved progress, so a retried batch overwrites its own files.
"""

import gzip
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import orjson

from dynamo.arns import own_account
from dynamo.records import record_json
from runtime.json_type import Json
from services.archive.stores import ObjectInfo, ObjectMissing, ObjectStore, StoreUnavailable
from services.imports.batches import Batch, Position, modified_error
from services.imports.checks import Put
from services.imports.entries import InputFault
from services.imports.reports import error_rows, json_lines, manifest_row, report_row
from services.jobs.cluster import Cluster
from services.jobs.leases import Lease

FILE_BYTES_MAX: Final = 4 << 20
# Manifest rows collect in the job's item, whose size is limited. Each full set moves to a part file in the bucket.
PART_ROWS: Final = 50
_FOLDERS: Final = {"ERROR": "errors", "CONDITION_CHECK_FAILURE": "condition-check-failures"}


class BulkOutput:
    def __init__(self, cluster: Cluster, lease: Lease, bucket: ObjectStore) -> None:
        description = lease.job.spec["asked"]
        prefix = description["OutputS3Configuration"].get("S3KeyPrefix", "").rstrip("/")
        self._root = f"{prefix}{'/' if prefix else ''}AWSDynamoDB/BulkOperation/{own_account()}:{lease.job.id}"
        self._source: str = description["InputS3Configuration"]["S3Bucket"]
        self._offload = cluster.offload
        self._lease = lease
        self._progress = lease.job.progress
        self._bucket = bucket
        self._lines = {kind: bytearray() for kind in description["OutputS3Configuration"]["OutputType"]}
        self._files: dict[str, int] = dict.fromkeys(self._lines, 0) | self._progress.get("files", {})

    async def probe(self) -> None:
        """Test that the output bucket is writable, so that the job can fail before it writes any item."""
        await self._put(f"{self._root}/_started", b"")
        await self._remove(f"{self._root}/_started")

    async def add_condition_failure(self, batch: Batch, number: int, put: Put, old_json: bytes) -> None:
        fault = InputFault(put.place, "The conditional request failed")
        images = {"newImage": record_json(put.record), "oldImage": old_json}
        row = report_row(self._source, batch.name, batch.start.records + number, fault)
        row |= {name: orjson.Fragment(image) for name, image in images.items() if image}
        await self._add("CONDITION_CHECK_FAILURE", [row])

    async def close_batch(self, batch: Batch) -> Json:
        """Write the batch's reports, and return the updates for the job's progress."""
        await self._add("ERROR", error_rows(self._source, batch))
        for kind in self._lines:
            await self._flush(kind)
        rows = list(self._progress.get("manifest", ()))
        if batch.is_last:
            is_cut = any(fault.ends_file for _, fault in batch.faults)
            status = "PARTIALLY_PROCESSED" if is_cut else "FULLY_PROCESSED"
            records = batch.start.records + len(batch.records) - is_cut
            rows.append(manifest_row(self._source, batch.name, status, records, batch.start.etag))
        if len(rows) == PART_ROWS:
            await self._put(self._part(batch.start.objects // PART_ROWS), json_lines(rows))
            rows = []
        return {"files": dict(self._files), "manifest": rows}

    async def write_manifest(
        self, objects: Sequence[ObjectInfo], position: Position, *, is_position_exact: bool
    ) -> None:
        """Write the manifest. `is_position_exact` means that no record after `position` can have been written."""
        data = await self._offload(self._manifest, objects, position, is_position_exact)
        await self._put(f"{self._root}/manifest-files.json", data)

    async def remove_parts(self, position: Position) -> None:
        """Delete the manifest's parts. Call this only when the manifest will not be written again."""
        for number in range(position.objects // PART_ROWS):
            await self._remove(self._part(number))

    def _manifest(self, objects: Sequence[ObjectInfo], position: Position, is_position_exact: bool) -> bytes:
        try:
            parts = [self._bucket.get(self._part(number)) for number in range(position.objects // PART_ROWS)]
        except ObjectMissing as error:
            raise modified_error("The output") from error
        names = [one.name for one in objects[position.objects :]]
        rest = [manifest_row(self._source, name, "NOT_PROCESSED") for name in names]
        if names and not is_position_exact:
            rest[0] = manifest_row(self._source, names[0], "NOT_AVAILABLE", 0, position.etag)
        elif position.records:
            rest[0] = manifest_row(self._source, names[0], "PARTIALLY_PROCESSED", position.records, position.etag)
        return b"".join(parts) + json_lines([*self._progress.get("manifest", ()), *rest])

    def _part(self, number: int) -> str:
        return f"{self._root}/_manifest-{number:05d}"

    async def _add(self, kind: str, rows: list[Json]) -> None:
        if kind in self._lines:
            self._lines[kind] += json_lines(rows)
            if len(self._lines[kind]) >= FILE_BYTES_MAX:
                await self._flush(kind)

    async def _flush(self, kind: str) -> None:
        lines, self._lines[kind] = self._lines[kind], bytearray()
        if lines:
            name = f"{self._root}-0/output/{_FOLDERS[kind]}/output-{self._files[kind]:05d}.json.gz"
            self._files[kind] += 1
            await self._put(name, await self._offload(lambda: gzip.compress(lines, 1, mtime=0)))

    async def _put(self, name: str, data: bytes) -> None:
        self._lease.check()
        await self._offload(self._bucket.put, name, data)

    async def _remove(self, name: str) -> None:
        # Best effort, because an output bucket only has to grant write permission.
        with suppress(StoreUnavailable):
            await self._offload(self._bucket.delete, name)
