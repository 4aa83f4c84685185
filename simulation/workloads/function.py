"""The function that a simulated trigger invokes.

The real worker runs the real stream consumer, with its lease, lanes, retries and checkpoints. Only the call itself is
simulated: it takes time, and sometimes fails.
"""

import asyncio
from contextlib import suppress

import orjson

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.table import Job
from services.triggers import specs
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Record
from services.triggers.consumer import StreamConsumer
from services.triggers.failures import Discarded
from services.triggers.shards import Delivery
from services.triggers.status import TriggerStatus
from simulation.base.knobs import ROUTERS
from simulation.base.loop import run_on
from simulation.workloads.base import WorkloadContext

_CALL_S = 0.03
_FAILURE_PROBABILITY = 0.1
_RETRY_S = 0.5


class RecordingFunction:
    """Implements testbed.histories.features.table.FunctionHost and services.triggers.shards.Receiver."""

    def __init__(self, context: WorkloadContext) -> None:
        self.records: list[Json] = []
        self._context = context
        self._rng = rng = context.world.random_stream("function")
        self._policy = DeliveryPolicy(
            batch_size=rng.choice((3, 100)), lanes=rng.choice((1, 3)), bisects=rng.random() < 0.5
        )

    async def attach(self, stream_arn: str) -> None:
        """Add the job that CreateEventSourceMapping would add. No fault has begun yet, so the router is running."""
        router = self._context.clients.routers[ROUTERS[0]].process
        assert router is not None
        spec = specs.DEFAULTS | {"EventSourceArn": stream_arn, "StartingPosition": "TRIM_HORIZON"}
        while True:
            job = Job(specs.MAPPING, "recording", spec, {"checkpoints": {}})
            with suppress(DynamoError):
                await run_on(router.loop, router.core.cluster.jobs.add(job))
                return
            await asyncio.sleep(_RETRY_S)

    async def received(self) -> list[Json]:
        return self.records

    async def run_job(self, context: Context, lease: Lease) -> None:
        """Deliver the stream's records to this function. Replaces services.triggers.functions.run in the workers."""
        await StreamConsumer(
            Delivery(context, lease, self._policy, self, TriggerStatus(lease.job, context.clock))
        ).run()

    def encode(self, record: Json) -> bytes | None:
        return orjson.dumps(record)

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        """Invoke the function. The two sleeps let the worker die before the call, or before it learns the result."""
        await asyncio.sleep(self._rng.expovariate(1 / _CALL_S))
        if self._rng.random() < _FAILURE_PROBABILITY:
            return DeliveryFailure("the function raised an exception")
        self.records += [orjson.loads(record.body) for record in batch]
        await asyncio.sleep(self._rng.expovariate(1 / _CALL_S))
        return None

    async def report(self, discarded: Discarded) -> None:
        """Fail the run: the delivery policy has no limits, so no record may be discarded."""
        raise self._context.world.violation(f"the trigger discarded records: {discarded}")
