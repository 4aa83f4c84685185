"""The job of a Kinesis streaming destination, which delivers a hidden stream with PutRecords.

Invariant: requests are signed with the credentials in the settings. No other credential source is ever consulted.
"""

import asyncio
import re
from base64 import b64encode
from hashlib import blake2b
from typing import Final

import orjson

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.jobs.context import Context
from services.jobs.kinds import Declined
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Record
from services.triggers.consumer import StreamConsumer
from services.triggers.endpoint import Endpoint
from services.triggers.failures import Discarded
from services.triggers.functions import SERVICE_IDENTITY
from services.triggers.kinesis_api import CONSUMER_PREFIX, PRECISION, destinations_of
from services.triggers.kinesis_entries import EntrySender, encode_binaries_again
from services.triggers.shards import Delivery
from services.triggers.specs import KINESIS
from services.triggers.status import TriggerStatus

# The limits of PutRecords.
POLICY: Final = DeliveryPolicy(batch_size=500, batch_bytes=5_000_000)
# 1 MiB in base64. Every stream accepts that size, so a validation error for a smaller entry is not about the record.
_SMALL_ENTRY_BYTES: Final = (4 << 20) // 3
_INVALID: Final = re.compile("ValidationException|InvalidArgumentException")
_HEADERS: Final = {"Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": "Kinesis_20131202.PutRecords"}


async def follow_catalog(context: Context, jobs: list[Job]) -> None:
    """Add a delivery job for each Kinesis destination's hidden stream, and remove the jobs whose stream is gone."""
    known = {job.spec["EventSourceArn"]: job for job in jobs}
    streams = context.copy.stream_index.hidden.copy()
    for arn, stream in streams.items():
        if stream.consumer.startswith(CONSUMER_PREFIX) and arn not in known:
            spec = {"EventSourceArn": arn, "StreamArn": stream.consumer.removeprefix(CONSUMER_PREFIX)}
            await context.jobs.add(Job(KINESIS, f"k-{stream.stream_id}", spec | {"TableId": stream.table_id}))
    for arn in known.keys() - streams.keys():
        try:
            # Confirm that the stream is gone, because this copy of the catalog may be older than the job.
            await context.client.shards(arn)
        except DynamoError as error:
            if error.code == "ResourceNotFoundException":
                await context.jobs.remove(known[arn])


async def run(context: Context, lease: Lease) -> None:
    status = TriggerStatus(lease.job, context.clock)
    if not context.settings.kinesis.endpoint:
        status.declined(f"router {context.router_id} has no kinesis.endpoint")
        raise Declined
    await StreamConsumer(Delivery(context, lease, POLICY, _Kinesis(context, lease, status), status)).run()


def _is_too_large(entries: list[Record], error: str) -> bool:
    return bool(_INVALID.search(error)) and any(len(entry.body) > _SMALL_ENTRY_BYTES for entry in entries)


class _Kinesis:
    def __init__(self, context: Context, lease: Lease, status: TriggerStatus) -> None:
        self._copy = context.copy
        self._settings = context.settings.kinesis
        self._endpoint = Endpoint(self._settings.endpoint)
        self._sender = EntrySender(self._put_records, context.clock)
        self._lease = lease
        self._job = lease.job
        self._arn = lease.job.spec["StreamArn"]
        self._status = status

    def _precision(self) -> str:
        """Return the timestamp precision. It is saved, because records may still be sent after the table is deleted."""
        table = self._copy.tables.by_id.get(self._job.spec["TableId"])
        if table is not None and (entry := destinations_of(table).get(self._arn)):
            self._job.progress[PRECISION] = entry[PRECISION]
        return str(self._job.progress.get(PRECISION, "MILLISECOND"))

    def encode(self, record: Json) -> bytes:
        change, precision = record["dynamodb"], self._precision()
        del change["SequenceNumber"], change["StreamViewType"], record["eventVersion"]
        at_ms = round(change["ApproximateCreationDateTime"] * 1000)
        change |= {
            "ApproximateCreationDateTime": at_ms * (1000 if precision == "MICROSECOND" else 1),
            PRECISION: precision,
        }
        record |= {
            "userIdentity": SERVICE_IDENTITY if "userIdentity" in record else None,
            "recordFormat": "application/json",
            "tableName": self._job.spec["EventSourceArn"].split("/")[1],
        }
        key = blake2b(orjson.dumps(change["Keys"]), digest_size=16).hexdigest()
        for name in ("Keys", "NewImage", "OldImage"):
            encode_binaries_again(change.get(name, {}).values())
        return orjson.dumps({"PartitionKey": key, "Data": b64encode(orjson.dumps(record)).decode()})

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        return await self._sender.send(batch)

    async def _put_records(self, entries: list[Record]) -> list[str] | DeliveryFailure:
        self._lease.check()
        records = [orjson.Fragment(record.body) for record in entries]
        body = orjson.dumps({"StreamName": self._arn.rpartition("/")[2], "Records": records})
        try:
            response = await self._endpoint.post(body, await asyncio.to_thread(self._signed_headers, body))
        except OSError as error:
            return DeliveryFailure(str(error))
        if response.status == 413 or (response.status == 400 and _is_too_large(entries, str(response))):
            # The error does not reliably say which entry is meant, so narrow it down. The sender submits the rest next.
            half = len(entries) // 2
            return await self._put_records(entries[:half]) if half else [self._skip(entries[0], str(response))]
        try:
            codes = [str(one.get("ErrorCode") or "") for one in orjson.loads(response.body)["Records"]]
        except ValueError, KeyError, TypeError, AttributeError:
            codes = []
        if response.status != 200 or len(codes) != len(entries):
            return DeliveryFailure(str(response))
        return [
            self._skip(entry, code) if _is_too_large([entry], code) else code
            for entry, code in zip(entries, codes, strict=True)
        ]

    def _skip(self, entry: Record, refusal: str) -> str:
        """Report an entry as discarded, and return the code that keeps it from being sent again."""
        self._status.error(f"Kinesis refused an entry of {len(entry.body)} bytes, so it was skipped: {refusal}")
        # The consumer counts every record of a finished batch as delivered.
        self._status.fields["delivered"] -= 1
        self._status.fields["discarded"] += 1
        return ""

    async def report(self, discarded: Discarded) -> None:
        self._sender.forget(discarded.records)
        self._status.error(f"{len(discarded.records)} records were trimmed before Kinesis accepted them")

    def _signed_headers(self, body: bytes) -> dict[str, str]:
        # Imported lazily, so that a worker without Kinesis destinations does not spend the time and memory.
        from botocore import auth, awsrequest, credentials  # type: ignore[import-untyped]

        request = awsrequest.AWSRequest("POST", self._settings.endpoint, data=body, headers=_HEADERS)
        keys = credentials.Credentials(self._settings.access_key_id, self._settings.secret_access_key)
        auth.SigV4Auth(keys, "kinesis", self._arn.split(":")[3]).add_auth(request)
        return dict(request.headers)
