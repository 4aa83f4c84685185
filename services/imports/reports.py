"""Builds the lines of error files, reports and manifests (developer guide, "Bulk put items output"). Pure."""

from collections.abc import Iterable

import orjson

from runtime.json_type import Json
from services.imports.batches import Batch
from services.imports.entries import InputFault


def json_lines(rows: Iterable[Json]) -> bytes:
    return b"".join(orjson.dumps(row, option=orjson.OPT_APPEND_NEWLINE) for row in rows)


def report_row(bucket: str, name: str, index: int, fault: InputFault) -> Json:
    line, column = fault.place
    location: Json = {"inputSourceArn": _arn(bucket, name), **({} if fault.ends_file else {"itemIndex": index})}
    location |= {"line": line, "column": column} if line else {"byte": column}
    return {"itemLocation": location, "errorMessages": [fault.reason], **({"text": fault.text} if fault.text else {})}


def error_rows(bucket: str, batch: Batch) -> list[Json]:
    return [report_row(bucket, batch.name, index, fault) for index, fault in batch.faults]


def manifest_row(bucket: str, name: str, status: str, records: int = 0, etag: str = "") -> Json:
    ranges = [[0, records - 1]] if records else []
    return {
        "inputSourceArn": _arn(bucket, name),
        "fileProcessingStatus": status,
        "processedRanges": ranges,
        "etag": etag,
    }


def _arn(bucket: str, name: str) -> str:
    return f"arn:aws:s3:::{bucket}/{name}"
