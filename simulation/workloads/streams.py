"""Streams: writes of every kind, and consumers that read the stream records during the faults.

One table has a NEW_AND_OLD_IMAGES stream from its creation. The other table's stream is enabled and disabled during
writes, with a random view type. Invariant: a consumer gets every change once and in order (testbed.histories.streams),
except for records that were really trimmed.
"""

import asyncio
import math
import random
from dataclasses import dataclass, replace
from functools import partial

from dynamo.streams.names import partition_of
from runtime.json_type import Json
from simulation.base.knobs import ROUTERS, Fault
from simulation.cluster.machine import newest_catalog
from simulation.workloads.base import Workload, WorkloadContext, concurrently
from testbed.histories import records
from testbed.histories.stream_consumer import StreamConsumer
from testbed.histories.stream_records import VIEWS, item_text
from testbed.histories.stream_writer import Reply, StreamWriter
from testbed.histories.streams import Write, check_chains, check_ends, check_writes
from testbed.workloads.port import ClientResponse, RequestOutcome
from topology.catalog.stream_changes import UNSETTLED
from topology.settings.cluster import StreamSettings

STEADY, SWITCHED = "streamed", "switched"
KEYS = tuple({"k": {"S": f"s{number}"}} for number in range(6))
# Pauses in seconds, scaled by `Knobs.pace`. A consumer's longest pause exceeds a short retention period.
_POLL_S = (0.05, 0.2, 0.2, 0.4, 1.4)
_SWITCH_S = (0.1, 1.4)
_LIMITS = (1, 2, 7, 1000, 1000)
_PROBLEMS_SHOWN = 3
_OUTCOMES = {RequestOutcome.OK: records.Outcome.OK, RequestOutcome.UNKNOWN: records.Outcome.UNKNOWN}


def reply_of(response: ClientResponse) -> Reply:
    outcome = _OUTCOMES.get(response.outcome, records.Outcome.FAILED)
    if response.code == "TransactionInProgressException":
        outcome = records.Outcome.UNKNOWN
    return Reply(outcome, response.body, response.code if response.outcome is RequestOutcome.ERROR else "")


@dataclass(slots=True)
class FollowedStream:
    """A stream's consumer, and the times at which DescribeStream showed the stream to be enabled or disabled."""

    consumer: StreamConsumer
    enabled_from: float = math.inf
    enabled_until: float = -math.inf
    disabled_from: float = math.inf

    def expected(self, write: Write) -> Write:
        """Return `write` with its outcome set to OK, UNKNOWN or FAILED if it must, may or must not be in the stream."""
        if write.outcome is records.Outcome.FAILED or write.invoked_at > self.disabled_from:
            return replace(write, outcome=records.Outcome.FAILED)
        is_within = self.enabled_from <= write.invoked_at and write.returned_at <= self.enabled_until
        return write if is_within and not self.consumer.has_gaps else replace(write, outcome=records.Outcome.UNKNOWN)


class Streams(Workload):
    """Runs writers, a consumer for each stream, and a task that enables and disables the second table's stream."""

    name = "streams"

    def __init__(self, context: WorkloadContext, pause_s: float) -> None:
        super().__init__(context, pause_s)
        self.writers = {
            table: StreamWriter(table, KEYS, lambda: self.clients.now, repeats_tokens=self.tokens_stay_valid)
            for table in (STEADY, SWITCHED)
        }
        # By table, then by ARN.
        self.followed: dict[str, dict[str, FollowedStream]] = {STEADY: {}, SWITCHED: {}}
        self._items: dict[str, str | None] = {}
        self._late: StreamConsumer | None = None

    @property
    def consumers(self) -> list[StreamConsumer]:
        return [one.consumer for streams in self.followed.values() for one in streams.values()]

    async def _send(self, worker: int, action: str, request: Json) -> Reply:
        return reply_of(await self.send(worker, action, request))

    async def setup(self) -> None:
        wanted = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
        await concurrently(
            [self.make_table(STEADY, ("k",), StreamSpecification=wanted), self.make_table(SWITCHED, ("k",))]
        )
        table = (await self.send_until("DescribeTable", {"TableName": STEADY}, lambda one: one.is_ok)).body["Table"]
        arn = table["LatestStreamArn"]
        self.followed[STEADY][arn] = FollowedStream(self._consumer(arn), -math.inf, math.inf)

    @property
    def _may_trim(self) -> bool:
        knobs = self.context.knobs
        is_short = knobs.streams.retention_ms < StreamSettings().retention_ms or knobs.streams.when_full == "trim"
        # Clock jumps can add up to a day, which is the default retention.
        return is_short or Fault.CLOCK_JUMP in knobs.faults

    def _consumer(self, arn: str) -> StreamConsumer:
        last_trimmed = partial(self.context.checks.trims.last, arn) if self._may_trim else None
        return StreamConsumer(arn, partial(self._send, self.rng.randrange(2)), asyncio.gather, self.rng, last_trimmed)

    def start(self) -> None:
        super().start()
        self._workers += [asyncio.create_task(self._consume(one)) for one in self.followed[STEADY].values()]
        self._workers.append(asyncio.create_task(self._switch()))

    async def step(self, worker: int, rng: random.Random) -> None:
        await self.writers[rng.choice((STEADY, STEADY, SWITCHED))].step(partial(self._send, worker), rng)

    async def _switch(self) -> None:
        while self.is_working:
            table = (await self.send(0, "DescribeTable", {"TableName": SWITCHED})).body.get("Table", {})
            arn = table.get("LatestStreamArn")
            if arn and arn not in self.followed[SWITCHED]:
                followed = self.followed[SWITCHED][arn] = FollowedStream(self._consumer(arn))
                self._workers.append(asyncio.create_task(self._consume(followed)))
            wanted: Json = {"StreamEnabled": True, "StreamViewType": self.rng.choice(VIEWS)}
            await self.pause()
            if "StreamSpecification" in table:
                await asyncio.sleep(self.rng.uniform(*_SWITCH_S) * self.context.knobs.pace)
                await self._describe(self.followed[SWITCHED][arn])
                wanted = {"StreamEnabled": False}
            await self.send(0, "UpdateTable", {"TableName": SWITCHED, "StreamSpecification": wanted})

    async def _describe(self, followed: FollowedStream) -> list[Json] | None:
        sent_at = self.clients.now
        shards = await followed.consumer.describe()
        if shards is not None and followed.consumer.status == "ENABLED":
            followed.enabled_from = min(followed.enabled_from, self.clients.now)
            followed.enabled_until = max(followed.enabled_until, sent_at)
        elif shards is not None and followed.consumer.status == "DISABLED":
            followed.disabled_from = min(followed.disabled_from, self.clients.now)
        return shards

    async def _consume(self, followed: FollowedStream) -> None:
        consumer = followed.consumer
        while self.is_working and not consumer.is_gone:
            shards = await self._describe(followed)
            is_disabled = consumer.status == "DISABLED"
            await self._open_new_children(consumer, shards or [])
            # Let the shard list go stale, so that the consumer meets shards that have been trimmed or closed since.
            await asyncio.sleep(self.rng.choice(_POLL_S) * self.context.knobs.pace)
            if shards is not None and await consumer.read(shards, self.rng.choice(_LIMITS)) and is_disabled:
                return

    async def _open_new_children(self, consumer: StreamConsumer, shards: list[Json]) -> None:
        """Check that every router serves a newly listed child shard, even if that router has not seen the split yet."""
        new = self.context.checks.ranges.children.keys() - consumer.lineages.keys()
        for shard in [one["ShardId"] for one in shards if partition_of(one["ShardId"]) in new]:
            request = {"StreamArn": consumer.arn, "ShardId": shard, "ShardIteratorType": "TRIM_HORIZON"}
            for router_id in ROUTERS:
                response = await self.clients.send(router_id, "GetShardIterator", request)
                if response.code == "ResourceNotFoundException" and not self._may_trim:
                    consumer.problems.append(f"{router_id} denies {shard}")

    def pending_work(self) -> str:
        catalog = newest_catalog(self.context.machines.values())
        unsettled = [one.stream_id for one in catalog.streams if one.state in UNSETTLED] if catalog else []
        return f"streams {unsettled} are being enabled or disabled" if unsettled else ""

    async def finish(self) -> None:
        """Read every stream to its end, reread the permanent stream from its start, and read that table's items."""
        self._late = self._consumer(next(iter(self.followed[STEADY])))
        await concurrently(map(self._read_rest, [*self.consumers, self._late]))
        for key in self.writers[STEADY].keys:
            request = {"TableName": STEADY, "Key": key, "ConsistentRead": True}
            item = (await self.send_until("GetItem", request, lambda response: response.is_ok)).body.get("Item")
            self._items[item_text(key)] = item and item_text(item)

    async def _read_rest(self, consumer: StreamConsumer) -> None:
        while not await consumer.poll() and not consumer.problems:
            await self.pause()

    def check(self) -> None:
        knobs, youngest_ms = self.context.knobs, self.context.checks.trims.youngest_ms
        # A leader's monotonic clock may be a few percent fast.
        if knobs.streams.when_full != "trim" and youngest_ms < 0.9 * knobs.streams.retention_ms:
            raise self.violation(f"a record was trimmed after {youngest_ms} ms of {knobs.streams.retention_ms}")
        for table, writer in self.writers.items():
            self._expect_none(table, writer.problems)
            for arn, followed in self.followed[table].items():
                consumer = followed.consumer
                self._expect_none(arn, consumer.problems)
                for run in consumer.runs if consumer.has_gaps else [consumer.changes_as_read]:
                    self._expect_none(arn, check_chains(run, began_empty=table == STEADY and not consumer.has_gaps))
                self._expect_none(arn, check_writes(consumer.changes, map(followed.expected, writer.writes)))
        self._check_final_records()

    def _check_final_records(self) -> None:
        assert self._late is not None, "finish comes first"
        late, live = self._late, self.followed[STEADY][self._late.arn].consumer
        parents = set(self.context.checks.ranges.children.values())
        for consumer in (live, late):
            if consumer.is_gone:
                raise self.violation(f"{consumer.arn} is gone though it is enabled")
            last, items = consumer.changes, self._items
            if consumer.has_gaps:
                # Skip partitions that have split, because a moved item's later records may be in a gap of the child.
                unsplit = [lineage for lineage in consumer.lineages.values() if lineage.partition not in parents]
                last = [change for lineage in unsplit for change in lineage.runs[-1]]
                items = {change.key: self._items[change.key] for change in last}
            self._expect_none(consumer.arn, consumer.problems + check_chains(last) + check_ends(last, items))
        if not live.has_gaps and not late.has_gaps and live.changes != late.changes:
            raise self.violation(f"{live.arn} has different records when it is read again")

    def _expect_none(self, where: str, problems: list[str]) -> None:
        if problems:
            raise self.violation(f"{where}: {'; '.join(problems[:_PROBLEMS_SHOWN])}")
