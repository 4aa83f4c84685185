"""Delivers one shard to a receiver. A reader task fills the lanes, and each lane has its own sender task.

Invariant: the checkpoint passes a record only once it is delivered, filtered out, or discarded and reported.
"""

import asyncio
import math
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, Protocol

import orjson

from dynamo.errors import DynamoError
from dynamo.streams.iterators import ShardIterator, decode_iterator, encode_iterator
from dynamo.streams.names import PLACES
from runtime.json_type import Json
from services.jobs.agreed_time import closed_time_ms
from services.jobs.context import Context
from services.jobs.leases import Lease
from services.jobs.waiting import take_signal
from services.triggers.batches import DeliveryFailure, DeliveryPolicy, Lane, Record, written_ms_of
from services.triggers.failures import Discarded
from services.triggers.lineage import ENDED
from services.triggers.reporting import Reporter
from services.triggers.status import TriggerStatus
from services.triggers.windows import ShardWindow, Windows

POLL_S: Final = 0.05
# A shard that has had no record for QUIET_S is polled at Lambda's own rate, so that idle triggers cost little.
QUIET_POLL_S: Final = 0.25
QUIET_S: Final = 10.0
# Asking a partition for its time costs a log entry, so a shard asks at most this often.
ASK_TIME_S_MIN: Final = 1.0
# A page below this size cannot be full, even if it has the smallest possible records.
SHORT_PAGE_BYTES: Final = 2000
# Yield to the event loop this often. Filtering a page of large items can take seconds, and leases must be renewed.
SLICE_S: Final = 0.02
READ_RETRY_S: Final = 0.25
# Reading pauses at two batches per lane (but at least this many records), or at the byte limit of one batch.
READ_AHEAD_RECORDS_MIN: Final = 1000


class Receiver(Protocol):
    """The destination of a stream's records: a function or a Kinesis stream."""

    def encode(self, record: Json) -> bytes | None:
        """Encode a record from GetRecords for sending, or return None to skip it. May modify `record`."""
        ...

    async def send(self, batch: list[Record]) -> DeliveryFailure | None:
        """Deliver a batch. Returns None on success."""
        ...

    async def report(self, discarded: Discarded) -> None:
        """Notify the failure destination, if there is one. Raises OSError and LookupError."""
        ...


@dataclass(frozen=True, slots=True)
class Delivery:
    context: Context
    lease: Lease
    policy: DeliveryPolicy
    receiver: Receiver
    status: TriggerStatus
    # Set only for a mapping that has tumbling windows, or had them when it last ran.
    windows: Windows | None = None
    # Set only for a function on a cluster with fault injection.
    reporter: Reporter | None = None


class ShardConsumer:
    def __init__(self, delivery: Delivery, shard_id: str) -> None:
        # Records before this sequence number have been trimmed from the stream.
        self.horizon = 0
        self._delivery = delivery
        self._shard_id = shard_id
        _, shard_ms, partition = shard_id.split("-")
        self._shard_ms, self._partition = int(shard_ms), int(partition, 16)
        self._clock = delivery.context.clock
        self._lease = delivery.lease
        self._status = delivery.status
        self._unread = int(self._lease.job.progress["checkpoints"][shard_id])
        self._lanes = [Lane(delivery.policy) for _ in range(delivery.policy.lanes)]
        self._signals = {lane: asyncio.Event() for lane in self._lanes}
        self._has_space = asyncio.Event()
        self._is_read = False
        self._window = ShardWindow(delivery.windows, shard_id) if delivery.windows else None
        # All records that were written before this time have been read.
        self._read_until_ms = 0
        self._ask_time_at_s = 0.0

    @property
    def lag_ms(self) -> int:
        now_ms = self._clock.wall_ms()
        return max([0, *(now_ms - lane.records[0].written_ms for lane in self._lanes if lane.records)])

    def wake(self) -> None:
        for signal in self._signals.values():
            signal.set()

    def retry_now(self) -> None:
        for lane in self._lanes:
            lane.retry_now()
        if self._window:
            self._window.retry_now()
        self.wake()

    async def run(self) -> None:
        """Deliver until the shard is finished, or until the lease is stopping and the calls in flight have ended."""
        if self._window:
            await self._window.load()
        async with asyncio.TaskGroup() as group:
            reader = group.create_task(self._read(), name=f"read:{self._shard_id}")
            await asyncio.wait(
                [group.create_task(self._serve(one), name=f"lane:{self._shard_id}") for one in self._lanes]
            )
            reader.cancel()

    def _is_full(self) -> bool:
        policy = self._delivery.policy
        records_max = max(READ_AHEAD_RECORDS_MIN, 2 * policy.batch_size * policy.lanes)
        records, size_bytes = sum(len(one.records) for one in self._lanes), sum(one.size_bytes for one in self._lanes)
        return records >= records_max or size_bytes >= policy.batch_bytes

    def _has_open_window(self) -> bool:
        return self._window is not None and self._window.is_open

    def _move_checkpoint(self) -> None:
        unfinished = [lane.records[0].number for lane in self._lanes if lane.records]
        has_ended = self._is_read and not unfinished and not self._has_open_window()
        at = ENDED if has_ended else str(min(unfinished, default=self._unread))
        self._lease.job.progress["checkpoints"][self._shard_id] = at
        self._has_space.set()

    def _iterator(self, *, skips_trimmed: bool) -> str:
        """Build a new iterator for each read, so that it cannot expire while a function blocks the shard."""
        position, place = divmod(self._unread, PLACES)
        arn = self._lease.job.spec["EventSourceArn"]
        iterator = ShardIterator(arn, self._partition, self._shard_ms, position, place, skips_trimmed)
        return encode_iterator(iterator, self._clock.wall_ms())

    async def _read(self) -> None:
        client, skips_trimmed, is_within_row = self._delivery.context.client, False, False
        quiet_from_s = self._clock.monotonic() + QUIET_S
        while not self._is_read:
            while self._is_full():
                await take_signal(self._has_space, None)
            try:
                page = await client.call("GetRecords", ShardIterator=self._iterator(skips_trimmed=skips_trimmed))
            except DynamoError as error:
                if error.code not in ("TrimmedDataAccessException", "ResourceNotFoundException"):
                    self._status.error(f"the stream cannot be read: {error.message}", self)
                    await asyncio.sleep(READ_RETRY_S)
                    continue
                self._status.error(f"records of {self._shard_id} were trimmed before they were read")
                if error.code == "TrimmedDataAccessException":
                    skips_trimmed = True
                    continue
                page = {"Records": []}
            self._status.recovered(self)
            await self._take(page["Records"])
            self._is_read = "NextShardIterator" not in page
            if page["Records"] or self._is_read:
                skips_trimmed, quiet_from_s = False, self._clock.monotonic() + QUIET_S
                is_within_row = not self._is_read and decode_iterator(page["NextShardIterator"], 0).place > 0
                self._move_checkpoint()
                self.wake()
            elif self._delivery.policy.tumbling_ms and not is_within_row:
                await self._notice_end_of_window()
            # Pause after short pages too, because reading a trickle record by record would take CPU from writers.
            if sum(record["dynamodb"]["SizeBytes"] for record in page["Records"]) < SHORT_PAGE_BYTES:
                await asyncio.sleep(POLL_S if self._clock.monotonic() < quiet_from_s else QUIET_POLL_S)

    def _window_end_ms(self, at_ms: int) -> int:
        length_ms = self._delivery.policy.tumbling_ms
        return (at_ms // length_ms + 1) * length_ms

    async def _notice_end_of_window(self) -> None:
        """Ask the shard's leader whether all records of the tumbling window have been read.

        An empty page does not prove that, because the replica may lag or the stream may be delayed. Neither does any
        wall clock, because a write is timestamped by its leader, and may commit much later.
        """
        is_waiting = self._has_open_window() or self._lanes[0].records
        if not is_waiting or self._clock.monotonic() < self._ask_time_at_s:
            return
        self._ask_time_at_s = self._clock.monotonic() + ASK_TIME_S_MIN
        context, arn = self._delivery.context, self._lease.job.spec["EventSourceArn"]
        with suppress(DynamoError):
            until_ms = await closed_time_ms(context.cluster, self._partition)
            ends_at_s = self._clock.monotonic() + (self._window_end_ms(until_ms) - until_ms) / 1000
            following = await context.client.next_sequence_number(arn, self._shard_id, self._clock.wall_ms())
            # The reader has reached the leader's last row, and no page has ended within that row.
            if max(self._unread, self.horizon) > following - PLACES:
                self._read_until_ms, self._ask_time_at_s = until_ms, max(self._ask_time_at_s, ends_at_s)
                self.wake()

    async def _take(self, records: list[Json]) -> None:
        now_s = self._clock.monotonic()
        for record in records:
            if self._clock.monotonic() - now_s > SLICE_S:
                await asyncio.sleep(0)
                now_s = self._clock.monotonic()
            number = int(record["dynamodb"]["SequenceNumber"])
            key = blake2b(orjson.dumps(record["dynamodb"]["Keys"]), digest_size=16).digest()
            if (body := self._delivery.receiver.encode(record)) is not None:
                # Copy the body, because every result of orjson.dumps holds at least 4 KB.
                lane = self._lanes[int.from_bytes(key) % len(self._lanes)]
                lane.add(Record(number, bytes(memoryview(body)), now_s, key))
            self._unread = number + 1
            self._read_until_ms = written_ms_of(number)

    def _window_to_close(self, lane: Lane) -> ShardWindow | None:
        """Return the open window if its final call must be made before the lane's next batch."""
        read_until_ms = math.inf if self._is_read else self._read_until_ms
        finished_until_ms = lane.records[0].written_ms if lane.records else read_until_ms
        return self._window if self._window and self._window.is_over(finished_until_ms) else None

    def _may_grow(self, lane: Lane) -> bool:
        """Whether more records can join the lane's first batch."""
        if self._is_read or self._is_full():
            return False
        if not (self._delivery.policy.tumbling_ms and lane.records):
            return True
        return self._read_until_ms < self._window_end_ms(lane.records[0].written_ms)

    async def _serve(self, lane: Lane) -> None:
        while (lane.records or not self._is_read or self._has_open_window()) and not self._lease.stopping.is_set():
            now_s = self._clock.monotonic()
            if closing := self._window_to_close(lane):
                # There are several lanes only if an update has just disabled windows. The first lane closes the window.
                wait_s = closing.wait_s(now_s) if lane is self._lanes[0] else None
            else:
                wait_s = lane.wait_s(now_s, may_grow=self._may_grow(lane))
            if wait_s != 0:
                await take_signal(self._signals[lane], wait_s)
                continue
            self._lease.check()
            if closing:
                await closing.close()
                self.wake()
            else:
                await self._deliver(lane)
            self._move_checkpoint()
            await self._lease.save()
            if self._window and lane is self._lanes[0]:
                await self._window.remove_obsolete_states()

    async def _deliver(self, lane: Lane) -> None:
        records, condition = lane.records_to_discard(self._clock.wall_ms(), self.horizon)
        if records:
            await self._discard(lane, Discarded(self._shard_id, records, condition, lane.attempts, lane.last_reason))
            return
        batch = lane.batch()
        receiver = self._window if self._window and self._delivery.policy.tumbling_ms else self._delivery.receiver
        reporter = self._delivery.reporter
        failure = await (reporter.deliver(receiver.send, batch) if reporter else receiver.send(batch))
        self._status.fields["calls"] += 1
        self._status.finished(lane, delivered=len(batch) if failure is None else failure.taken)
        if failure is None:
            lane.finish(len(batch))
        else:
            lane.fail(failure, self._clock.monotonic())
            self._status.error(failure.reason, lane)

    async def _discard(self, lane: Lane, discarded: Discarded) -> None:
        try:
            await self._delivery.receiver.report(discarded)
        except (OSError, LookupError) as error:
            self._status.error(f"cannot notify the failure destination: {error}", lane)
            lane.postpone(self._clock.monotonic())
            return
        lane.finish(len(discarded.records))
        self._status.finished(lane, discarded=len(discarded.records))
