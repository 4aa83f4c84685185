"""The job of an event source mapping, which delivers a stream as Lambda events to a Python function or a URL."""

import asyncio
import os
from dataclasses import dataclass, field
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

import orjson

from dynamo.filters import compile_pattern
from runtime.json_type import Json
from services.jobs.context import Context
from services.jobs.kinds import Declined
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.triggers import failures, specs
from services.triggers.batches import (
    BATCH_BYTES_MAX,
    DeliveryFailure,
    DeliveryPolicy,
    Record,
    event_of,
    reported_failure,
)
from services.triggers.consumer import StreamConsumer
from services.triggers.names import Names, name_in, qualifier_in
from services.triggers.processes import ProcessLimit, ProcessPool
from services.triggers.programs import program_of
from services.triggers.reporting import Reporter
from services.triggers.shards import Delivery
from services.triggers.status import TriggerStatus
from services.triggers.urls import UrlFunction
from services.triggers.window_states import WindowStates
from services.triggers.windows import STATE_BYTES_MAX, Invoke, Windows
from topology.settings.functions import is_url

# The userIdentity in the events of items that were deleted by TTL expiry.
SERVICE_IDENTITY: Final = {"type": "Service", "principalId": "dynamodb.amazonaws.com"}
UPKEEP_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class _Shared:
    processes: ProcessLimit
    emulators: dict[str, asyncio.Lock] = field(default_factory=dict)


_shared_by_worker: Final[WeakKeyDictionary[Context, _Shared]] = WeakKeyDictionary()


async def run(context: Context, lease: Lease) -> None:
    """Run the job of one event source mapping."""
    spec, arn = lease.job.spec, lease.job.spec["FunctionArn"]
    status = TriggerStatus(lease.job, context.clock, partial(_may_be_encrypted, context, spec["EventSourceArn"]))
    names = Names(context.settings, context.folder)
    try:
        function = await asyncio.to_thread(names.function, name_in(arn))
    except LookupError as error:
        status.declined(f"router {context.router_id} cannot find the function: {error}")
        raise Declined from error
    shared = _shared_by_worker.setdefault(
        context, _Shared(ProcessLimit(context.settings.limits.function_processes_max))
    )
    concurrency = function.concurrency or 1 + spec["ParallelizationFactor"]
    if is_url(function.target):
        url = UrlFunction(function, qualifier_in(arn), concurrency, shared.emulators)
        await (await consumer_of(context, lease, names, url.invoke, status)).run()
        return
    router = context.settings.router(context.router_id)
    program = await asyncio.to_thread(program_of, function, arn, router, os.environ, context.settings)
    pool = ProcessPool(program, concurrency, shared.processes, status.printed, context.clock)
    consumer = await consumer_of(context, lease, names, pool.invoke, status)
    try:
        async with asyncio.TaskGroup() as group:
            upkeep = group.create_task(_maintain_pool(pool, consumer, status), name=f"processes:{lease.job.id}")
            await consumer.run()
            upkeep.cancel()
    finally:
        await pool.end_idle(0)


def _may_be_encrypted(context: Context, stream_arn: str) -> bool:
    """Whether the stream's table is encrypted. A deleted table counts as encrypted if the cluster has a root key."""
    tables, stream = context.copy.tables, context.copy.streams.get(stream_arn)
    table = tables.by_id.get(stream.table_id) if stream else None
    return bool(table.encryption if table else tables.encryption.root_key_id)


async def consumer_of(
    context: Context, lease: Lease, names: Names, invoke: Invoke, status: TriggerStatus
) -> StreamConsumer:
    """Build the consumer that delivers a mapping's stream to `invoke`. Raises DynamoError."""
    job, spec = lease.job, lease.job.spec
    tumbling_ms = spec.get("TumblingWindowInSeconds", 0) * 1000
    policy = DeliveryPolicy(
        batch_size=spec["BatchSize"],
        batch_bytes=BATCH_BYTES_MAX - (STATE_BYTES_MAX if tumbling_ms else 0),
        window_s=spec["MaximumBatchingWindowInSeconds"],
        lanes=spec["ParallelizationFactor"],
        retries_max=spec["MaximumRetryAttempts"],
        age_s_max=spec["MaximumRecordAgeInSeconds"],
        bisects=spec["BisectBatchOnFunctionError"],
        tumbling_ms=tumbling_ms,
    )
    receiver, windows = _Function(context, job, names, invoke, status), None
    if tumbling_ms or job.progress.get("windows"):
        windows = Windows(job, policy, WindowStates(context.client), status, context.clock, invoke, receiver.report)
        await windows.remove_leftovers()
    reporter = Reporter(context.router, spec, status, context.clock) if context.router else None
    return StreamConsumer(Delivery(context, lease, policy, receiver, status, windows, reporter))


async def _maintain_pool(pool: ProcessPool, consumer: StreamConsumer, status: TriggerStatus) -> None:
    """Stop idle processes, and retry at once when a failing function is edited."""
    while True:
        await asyncio.sleep(UPKEEP_S)
        await pool.end_idle()
        if status.is_blocked and await pool.has_changed():
            consumer.retry_now()


class _Function:
    def __init__(self, context: Context, job: Job, names: Names, invoke: Invoke, status: TriggerStatus) -> None:
        self._clock = context.clock
        self._job = job
        self._names = names
        self._invoke = invoke
        self._status = status
        self._filters = [compile_pattern(pattern) for pattern in specs.patterns_of(job.spec)]

    def encode(self, record: Json) -> bytes | None:
        record["eventSourceARN"] = self._job.spec["EventSourceArn"]
        if "userIdentity" in record:
            record["userIdentity"] = SERVICE_IDENTITY
        if self._filters and not any(matches(record) for matches in self._filters):
            self._status.fields["filtered"] += 1
            return None
        return orjson.dumps(record)

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        response = await self._invoke(event_of(batch))
        if isinstance(response, DeliveryFailure):
            return response
        return reported_failure(response, batch) if self._job.spec["FunctionResponseTypes"] else None

    async def report(self, discarded: failures.Discarded) -> None:
        if arn := specs.destination_of(self._job.spec):
            destination = await asyncio.to_thread(self._names.destination, name_in(arn))
            await failures.notify(destination.target, self._job, discarded, self._clock.wall_ms())
