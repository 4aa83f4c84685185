"""Delivers one stream to a receiver, by running a consumer for each shard whose parent is finished."""

import asyncio
from typing import Final

from dynamo.errors import DynamoError
from runtime.json_type import Json
from services.jobs.waiting import take_signal
from services.triggers.lineage import ENDED, advance_checkpoints, missed_shards
from services.triggers.shards import Delivery, ShardConsumer

TICK_S: Final = 0.25
# The interval between DescribeStream calls while no shard ends. These calls only detect trimming.
DESCRIBE_S: Final = 10.0
_BEYOND_ALL_NUMBERS: Final = 10**40


class StreamConsumer:
    def __init__(self, delivery: Delivery) -> None:
        self._delivery = delivery
        self._arn = delivery.lease.job.spec["EventSourceArn"]
        self._progress = delivery.lease.job.progress
        self._running: dict[str, ShardConsumer] = {}
        self._shard_ended = asyncio.Event()
        self._describe_at_s = 0.0

    async def run(self) -> None:
        """Deliver until the stream is disabled and fully delivered, or until the lease is stopping."""
        delivery = self._delivery
        async with asyncio.TaskGroup() as group:
            while not delivery.lease.stopping.is_set():
                if delivery.context.clock.monotonic() >= self._describe_at_s and await self._follow_shards(group):
                    delivery.status.fields["result"] = "The stream has ended"
                    break
                delivery.status.fields["lag_ms"] = max((one.lag_ms for one in self._running.values()), default=0)
                await take_signal(self._shard_ended, TICK_S)
            for consumer in self._running.values():
                consumer.wake()

    def retry_now(self) -> None:
        for consumer in self._running.values():
            consumer.retry_now()

    async def _follow_shards(self, group: asyncio.TaskGroup) -> bool:
        """Start consumers for the shards that are ready. Return whether the stream is disabled and fully delivered."""
        context = self._delivery.context
        # Read the status before DescribeStream. Only then does DISABLED imply that the response has all shards.
        stream = context.copy.streams.get(self._arn)
        status = stream.status if stream is not None else ""
        self._describe_at_s = context.clock.monotonic() + DESCRIBE_S
        shards: list[Json] = []
        try:
            shards = await context.client.shards(self._arn)
        except DynamoError as error:
            if error.code != "ResourceNotFoundException":
                self._delivery.status.error(f"the stream cannot be described: {error.message}", self)
                self._describe_at_s = 0.0
                return False
            status = "DISABLED"
        self._delivery.status.recovered(self)
        before = self._progress.get("checkpoints", {})
        checkpoints = self._progress["checkpoints"] = advance_checkpoints(before, shards)
        for shard in sorted(missed_shards(before, checkpoints, shards)):
            self._delivery.status.error(f"records of {shard} were trimmed before they were read")
        horizons = {one["ShardId"]: int(one["SequenceNumberRange"]["StartingSequenceNumber"]) for one in shards}
        for shard, at in checkpoints.items():
            if at != ENDED:
                if shard not in self._running:
                    self._running[shard] = ShardConsumer(self._delivery, shard)
                    group.create_task(self._consume(shard), name=shard)
                self._running[shard].horizon = horizons.get(shard, _BEYOND_ALL_NUMBERS)
        if status not in ("ENABLED", "DISABLED"):
            self._describe_at_s = 0.0
        return status == "DISABLED" and not self._running

    async def _consume(self, shard: str) -> None:
        await self._running[shard].run()
        del self._running[shard]
        self._describe_at_s = 0.0
        self._shard_ended.set()
