"""The object names and manifests of an export, in DynamoDB's layout. Pure.

Source: the developer guide, "DynamoDB table export output format". Its `.checksum` files are `.md5` in real exports.
"""

from base64 import b32encode, b64decode, b64encode
from collections.abc import Sequence
from datetime import UTC, datetime
from hashlib import md5

import orjson

from runtime.json_type import Json
from services.jobs.buckets import sse_algorithm


def checksum(data: bytes) -> str:
    return b64encode(md5(data, usedforsecurity=False).digest()).decode()


def _instant(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class Layout:
    def __init__(self, description: Json) -> None:
        self._description = description
        self._period: Json = description.get("IncrementalExportSpecification", {})
        prefix = description.get("S3Prefix", "")
        root = f"{prefix.removesuffix('/')}/AWSDynamoDB" if prefix else "AWSDynamoDB"
        self._folder = f"{root}/{description['ExportArn'].rpartition('/')[2]}"
        self._data_folder = f"{root if self._period else self._folder}/data"
        self.started = f"{self._folder}/_started"
        self.summary = f"{self._folder}/manifest-summary.json"
        self._list = f"{self._folder}/manifest-files.json"

    def data_file(self, number: int) -> str:
        """Return a data file's name. It looks random but is deterministic, so a rewritten file replaces itself."""
        digest = md5(f"{self._folder}/{number}".encode(), usedforsecurity=False).digest()
        ending = "ion" if self._description["ExportFormat"] == "ION" else "json"
        return f"{self._data_folder}/{b32encode(digest).decode().rstrip('=').lower()}.{ending}.gz"

    def manifests(self, files: Sequence[tuple[int, str]], outcome: Json) -> dict[str, bytes]:
        """Return the manifest objects by name. The summary comes last, because readers start when it appears."""
        entries = [
            {
                "itemCount": items,
                "md5Checksum": text,
                "etag": b64decode(text).hex(),
                "dataFileS3Key": self.data_file(at),
            }
            for at, (items, text) in enumerate(files)
        ]
        listed = b"".join([orjson.dumps(entry) + b"\n" for entry in entries])
        objects = {}
        for name, data in ((self._list, listed), (self.summary, orjson.dumps(self._summary(outcome)))):
            objects[name.removesuffix("json") + "md5"] = checksum(data).encode()
            objects[name] = data
        return objects

    def _summary(self, outcome: Json) -> Json:
        description, period = self._description, self._period
        if period:
            times = {f"export{end}Time": _instant(period[f"Export{end}Time"]) for end in ("From", "To")}
        else:
            times = {"exportTime": _instant(description["ExportTime"])}
        return {
            "version": "2023-08-01" if period else "2020-06-30",
            "exportArn": description["ExportArn"],
            "startTime": _instant(description["StartTime"]),
            "endTime": _instant(outcome["EndTime"]),
            "tableArn": description["TableArn"],
            "tableId": description["TableId"],
            **times,
            "s3Bucket": description["S3Bucket"],
            "s3Prefix": description.get("S3Prefix"),
            # DynamoDB's default is AES256, but a directory or another S3 server may not encrypt by default.
            "s3SseAlgorithm": sse_algorithm(description) or None,
            "s3SseKmsKeyId": description.get("S3SseKmsKeyId"),
            "manifestFilesS3Key": self._list,
            "billedSizeBytes": outcome["BilledSizeBytes"],
            "itemCount": outcome["ItemCount"],
            "outputFormat": description["ExportFormat"],
            **({"outputView": period["ExportViewType"]} if period else {}),
            "exportType": description["ExportType"],
        }
