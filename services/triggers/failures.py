"""Reports discarded records to a failure destination, in the format of Lambda's invocation record.

Invariant: a file is complete and durable before the checkpoint moves. A batch always maps to the same file name.
"""

import asyncio
import uuid
from dataclasses import dataclass
from pathlib import Path

import orjson

from access.keys import iso_time
from runtime.files import write_atomically
from runtime.json_type import Json
from services.jobs.table import Job
from services.triggers.batches import Record, event_of
from services.triggers.endpoint import Endpoint
from services.triggers.urls import error_of
from topology.settings.functions import is_url


@dataclass(frozen=True, slots=True)
class Discarded:
    shard_id: str
    records: list[Record]
    condition: str
    attempts: int
    reason: str
    # Set only for the final call of a tumbling window, whose event is not built from the records.
    event: bytes = b""


async def notify(target: str, job: Job, discarded: Discarded, now_ms: int) -> None:
    """POST the invocation record to a URL, or write it with the payload into a directory. Raises OSError."""
    message = _message(job, discarded, now_ms)
    if is_url(target):
        response = await Endpoint(target).post(orjson.dumps(message))
        if reason := error_of(response):
            raise OSError(reason)
    else:
        message["payload"] = (discarded.event or event_of(discarded.records)).decode()
        name = f"{job.id}-{discarded.shard_id}-{discarded.records[0].number}{'-final' * bool(discarded.event)}.json"
        await asyncio.to_thread(_write, Path(target) / name, message)


def _write(path: Path, message: Json) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, orjson.dumps(message).decode() + "\n", mode=0o600)


def _message(job: Job, discarded: Discarded, now_ms: int) -> Json:
    first, last = discarded.records[0], discarded.records[-1]
    response = {"statusCode": 200, "executedVersion": "$LATEST", "functionError": "Unhandled"}
    return {
        "version": "1.0",
        "timestamp": iso_time(now_ms),
        "requestContext": {
            "requestId": str(uuid.uuid4()),
            "functionArn": job.spec["FunctionArn"],
            "condition": discarded.condition,
            "approximateInvokeCount": discarded.attempts,
        },
        "responseContext": response | {"errorMessage": discarded.reason} if discarded.reason else None,
        "DDBStreamBatchInfo": {
            "shardId": discarded.shard_id,
            "startSequenceNumber": str(first.number),
            "endSequenceNumber": str(last.number),
            "approximateArrivalOfFirstRecord": iso_time(first.written_ms),
            "approximateArrivalOfLastRecord": iso_time(last.written_ms),
            "batchSize": 0 if discarded.event else len(discarded.records),
            "streamArn": job.spec["EventSourceArn"],
        },
    }
