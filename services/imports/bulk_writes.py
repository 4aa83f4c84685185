"""Writes a batch of a bulk put with ordinary PutItem calls.

Invariants: records with the same key are written in file order. Different keys are written concurrently. A record's
request id depends only on its place in the input, so it is applied at most once, whichever worker sends it.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

import orjson

from dynamo.capacity import write_units
from dynamo.errors import DynamoError
from dynamo.records import encode_record, record_json, record_size, same_item
from router.operations.call import ClientWrite
from router.operations.items import WRITE_TOO_OLD
from router.operations.tables import key_error, split_table_name
from runtime.json_type import Json
from services.imports.batches import Batch, ImportFailed, Stopped
from services.imports.bulk_output import BulkOutput
from services.imports.checks import Put
from services.imports.entries import InputFault, excerpt
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.catalog.tables import TableInfo

# The limit for each PerformanceTier. It bounds memory, because each response may contain an item of 400 KB.
WRITES_IN_FLIGHT_MAX: Final = {"STANDARD": 32, "ACCELERATED": 128}
RETRY_S_MIN: Final = 0.05
RETRY_S_MAX: Final = 2.0
_INVALID: Final = ("ValidationException", "SerializationException")
_FATAL: Final = ("ResourceNotFoundException", "ItemCollectionSizeLimitExceededException")
_UNKNOWN: Final = (
    "outcome unknown after a long interruption: this record was either never written, or the item has changed since. "
    "It was not written again, because that could undo a newer write"
)


def target_table(context: Context, spec: Json) -> TableInfo:
    """Return the job's table. Raises ImportFailed if it was deleted or recreated, or if its KMS key is unusable."""
    table = context.copy.tables.by_name.get(split_table_name(spec["table_arn"], ""))
    if table is None or not table.is_active or table.uuid != spec["asked"]["TableDetails"][0]["TableId"]:
        raise ImportFailed("DynamoDBResourceNotFoundException", "The table was deleted during the bulk operation")
    if error := key_error(table):
        raise ImportFailed(f"DynamoDB{error.code}", error.message)
    return table


class BatchWriter:
    """Writes one batch, and reports rejected records as faults. Those not in `unsent` may be written already."""

    def __init__(self, context: Context, lease: Lease, output: BulkOutput, batch: Batch, unsent: Iterable[int]) -> None:
        self.written = 0
        # The numbers of the records that are known to have had no effect.
        self.unsent = set(unsent)
        # Consumed write units, keyed by "Table" or by "<kind of index>/<index name>".
        self.units: Counter[str] = Counter()
        # The bytes written to each vector index. They are not write units.
        self.vector_bytes: Counter[str] = Counter()
        self._context = context
        self._lease = lease
        self._output = output
        self._batch = batch
        self._is_stopped = False
        by_key: dict[bytes, list[tuple[int, Put]]] = {}
        for number, one in enumerate(batch.records):
            if isinstance(one, Put):
                by_key.setdefault(one.key, []).append((number, one))
        self._chains = iter(by_key.values())

    async def write(self) -> None:
        """Write all records. Raises ImportFailed, or Stopped if the job is stopped while a write keeps failing."""
        try:
            async with asyncio.TaskGroup() as group:
                for _ in range(WRITES_IN_FLIGHT_MAX[self._lease.job.spec["asked"]["PerformanceTier"]]):
                    group.create_task(self._write_chains(), name=f"bulk:{self._lease.job.id}")
        except ExceptionGroup as errors:
            raise errors.exceptions[0] from None
        if self._is_stopped:
            raise Stopped

    async def _write_chains(self) -> None:
        try:
            for chain in self._chains:
                for number, put in chain:
                    await self._write_one(number, put)
        except Stopped:
            # The other writes are not cancelled, because their outcome would then be unknown.
            self._is_stopped = True

    async def _write_one(self, number: int, put: Put) -> None:
        job, start = self._lease.job, self._batch.start
        request_id = blake2b(f"{job.id}/{start.objects}/{start.records + number}".encode(), digest_size=16).digest()
        in_doubt, issued_at, pause_s = number not in self.unsent, int(job.progress["in_doubt"]), RETRY_S_MIN
        self.unsent.discard(number)
        while True:
            if not in_doubt:
                # No attempt has had an effect yet, so a write that is throttled for minutes need not become too old.
                issued_at = max(issued_at, self._context.cluster.hybrid_time())
            # Without `is_repeat`, the partition does not remember a rejection, such as throttling, under this id.
            error = await self._try(put, ClientWrite(request_id, issued_at, is_repeat=False))
            if error is not None and in_doubt and error.message == WRITE_TOO_OLD:
                error = await self._verify(number, put)
            if error is None:
                return
            if error.code == "ConditionalCheckFailedException":
                await self._handle_condition_failure(number, put, error)
                return
            if error.code in _INVALID:
                self._batch.records[number] = InputFault(
                    put.place, excerpt(error.message), excerpt(put.condition.decode())
                )
                return
            if error.code in _FATAL:
                raise ImportFailed(f"DynamoDB{error.code}", f"{self._batch.name}, {put.place}: {error.message}")
            self._lease.job.progress["problem"] = error.message
            in_doubt = in_doubt or error.code == "InternalServerError"
            if self._lease.stopping.is_set():
                if not in_doubt:
                    self.unsent.add(number)
                raise Stopped
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_S_MAX)

    async def _try(self, put: Put, write: ClientWrite) -> DynamoError | None:
        spec = self._lease.job.spec
        self._lease.check()
        target_table(self._context, spec)
        try:
            response = await self._context.client.call_now(
                "PutItem",
                write,
                TableName=spec["table_arn"],
                Item=orjson.Fragment(record_json(put.record)),
                ReturnConsumedCapacity="INDEXES",
                ReturnValuesOnConditionCheckFailure="ALL_OLD",
                **orjson.loads(put.condition),
            )
        except DynamoError as error:
            # The traceback would keep the item in memory until the next garbage collection.
            return error.with_traceback(None)
        consumed = response["ConsumedCapacity"]
        self.written += 1
        self.units["Table"] += int(consumed["Table"]["CapacityUnits"])
        for kind in ("LocalSecondaryIndexes", "GlobalSecondaryIndexes"):
            for name, index in consumed.get(kind, {}).items():
                self.units[f"{kind}/{name}"] += int(index["CapacityUnits"])
        for name, index in consumed.get("VectorIndexes", {}).items():
            self.vector_bytes[name] += int(index["VectorWriteRequestBytes"])
        return None

    async def _verify(self, number: int, put: Put) -> DynamoError | None:
        """Settle a record that the partition may have applied and forgotten: count it if it is stored, or report it."""
        spec, item = self._lease.job.spec, orjson.loads(record_json(put.record))
        key = {name: item[name] for name in target_table(self._context, spec).key_schema.names}
        try:
            found = await self._context.client.call_now(
                "GetItem", TableName=spec["table_arn"], Key=key, ConsistentRead=True
            )
        except DynamoError as error:
            return error.with_traceback(None)
        if same_item(encode_record(found.get("Item", {})), put.record):
            self.written += 1
        else:
            self._batch.records[number] = InputFault(put.place, _UNKNOWN)
        return None

    async def _handle_condition_failure(self, number: int, put: Put, error: DynamoError) -> None:
        old_json = error.members.get("Item", b"")
        old = encode_record(orjson.loads(old_json or b"{}"))
        self.units["Table"] += int(write_units(record_size(old), 0))
        await self._output.add_condition_failure(self._batch, number, put, old_json)
