"""Forwards a process's writes to the journal's proposer, and has the local region take over if the proposer is lost.

Invariants: a write that may have been applied ends with its result or as UNKNOWN, never with a definite failure. Small
writes do not wait for large ones. A write that would still be queued at its deadline is rejected immediately.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from dynamo.errors import DynamoError
from router.routing.pending import Failure
from services.global_tables.strong.quorum import Quorum
from services.global_tables.strong.site import (
    BATCH_WRITES_MAX,
    LARGE_WRITE_BYTES,
    MEMBER_COUNT,
    RETRY_S,
    SUBMISSION_BYTES_MAX,
    Site,
)
from wire import data_pb2
from wire import journal_pb2 as pb

BASE_CHECK_INTERVAL_S: Final = 1.0
# The number of submissions in flight, for small and for large writes.
SUBMISSIONS_MAX: Final = 8
LARGE_SUBMISSIONS_MAX: Final = 4
# A write is queued only if its time left after the expected wait is at least this many submission durations.
TIME_RESERVE_FACTOR: Final = 1.5
# These limits apply to each lane.
WAITING_MAX: Final = 8192
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024

WriteOutcome = data_pb2.Result | Failure


@dataclass(slots=True)
class _Write:
    operation: data_pb2.Operation
    size_bytes: int
    deadline_s: float
    ended: Callable[[WriteOutcome], None]
    in_doubt: bool = False
    has_result: bool = False

    def give_up(self, failure: Failure) -> None:
        self.ended(Failure.UNKNOWN if self.in_doubt else failure)

    def handle_result(self, result: data_pb2.Result) -> bool:
        """Handle the result of one attempt. Returns True if the write is finished, and False if it must be retried."""
        match result.status:
            case data_pb2.UNKNOWN:
                self.in_doubt = True
                return False
            case data_pb2.UNAVAILABLE:
                return False
            case data_pb2.FORGOTTEN if not (self.in_doubt or self.operation.owner):
                return False
            case data_pb2.FORGOTTEN:
                self.give_up(Failure.NOT_DONE if self.operation.owner == data_pb2.CLIENT else Failure.UNKNOWN)
            case data_pb2.OVERLOADED if self.in_doubt:
                return False
            case data_pb2.OVERLOADED:
                self.give_up(Failure.OVERLOADED)
            case _:
                self.has_result = True
                self.ended(result)
        return True


class _Lane:
    """A queue of writes. Its carriers are tasks that each send one submission at a time and wait for the results."""

    def __init__(self, carriers_max: int) -> None:
        self.waiting: deque[_Write] = deque()
        self.waiting_bytes = 0
        self.carriers = 0
        self.carriers_max = carriers_max
        self.is_carrier_due = False
        # How long the last submissions took, as a moving average.
        self.carry_s = 0.0
        # How many submissions the waiting writes will make.
        self._submissions = 0.0

    @property
    def wait_s(self) -> float:
        """How long a new write is expected to wait in the queue."""
        if self.carriers < self.carriers_max:
            return 0.0
        return self.carry_s * (self._submissions + 1) / self.carriers_max

    def add(self, write: _Write) -> None:
        self.waiting.append(write)
        self.waiting_bytes += write.size_bytes
        self._submissions += _submission_fraction(write)

    def next_batch(self) -> list[_Write]:
        batch: list[_Write] = []
        size_bytes = 0
        while self.waiting and len(batch) < BATCH_WRITES_MAX and size_bytes < SUBMISSION_BYTES_MAX:
            batch.append(self.waiting.popleft())
            size_bytes += batch[-1].size_bytes
            self._submissions -= _submission_fraction(batch[-1])
        self.waiting_bytes -= size_bytes
        return batch


def _submission_fraction(write: _Write) -> float:
    return min(1.0, max(write.size_bytes / SUBMISSION_BYTES_MAX, 1 / BATCH_WRITES_MAX))


class Forwarder:
    def __init__(self, site: Site, quorum: Quorum) -> None:
        self._site = site
        self._quorum = quorum
        self._small, self._large = _Lane(SUBMISSIONS_MAX), _Lane(LARGE_SUBMISSIONS_MAX)
        self._base_checked_s = -math.inf
        # For each member index, the ballot that this region last tried to preempt.
        self._preempted: dict[int, int] = {}

    def write(self, operation: data_pb2.Operation, deadline_s: float, ended: Callable[[WriteOutcome], None]) -> None:
        """Queue a write, which must have a request id. `ended` is called exactly once with its outcome."""
        write = _Write(operation, operation.ByteSize(), deadline_s, ended)
        lane = self._large if write.size_bytes >= LARGE_WRITE_BYTES else self._small
        is_late = lane.wait_s > 0 and self._site.now_s() + lane.wait_s + TIME_RESERVE_FACTOR * lane.carry_s > deadline_s
        if is_late or len(lane.waiting) >= WAITING_MAX or lane.waiting_bytes >= WAITING_BYTES_MAX:
            ended(Failure.OVERLOADED)
            return
        lane.add(write)
        self._add_carrier(lane)

    def _add_carrier(self, lane: _Lane) -> None:
        if lane.waiting and not lane.is_carrier_due and lane.carriers < lane.carriers_max:
            lane.is_carrier_due = True
            lane.carriers += 1
            self._site.start(self._run(lane))

    async def _run(self, lane: _Lane) -> None:
        lane.is_carrier_due = False
        try:
            while lane.waiting:
                began_s, batch = self._site.now_s(), lane.next_batch()
                self._add_carrier(lane)
                await self._carry(batch)
                # A refusal is quick but means that the proposer is overloaded, so count it as a slow submission.
                is_served = any(write.has_result for write in batch)
                seconds = self._site.now_s() - began_s if is_served else max(lane.carry_s, self._site.timeout_s())
                lane.carry_s += (seconds - lane.carry_s) / lane.carriers_max
        finally:
            lane.carriers -= 1

    def _drop_expired(self, writes: list[_Write]) -> list[_Write]:
        now_s = self._site.now_s()
        for write in writes:
            if write.deadline_s <= now_s:
                write.give_up(Failure.NOT_DONE)
        return [write for write in writes if write.deadline_s > now_s]

    async def _drop_before_base(self, writes: list[_Write]) -> list[_Write]:
        """Fail the client writes that the table may have applied before it had a journal, and return the others.

        The check queries the local acceptor, which has two side effects. First, it advances the time that this router
        gives to clients, so their next writes have later timestamps. Second, a router that was idle learns the current
        proposer, and a slot that the acceptor has not yet forgotten.
        """
        site, quorum = self._site, self._quorum
        if site.now_s() - self._base_checked_s < BASE_CHECK_INTERVAL_S and not any(
            write.operation.owner for write in writes
        ):
            return writes
        while writes := self._drop_expired(writes):
            issued_at = max(quorum.heads[site.own_index].base_time, *(write.operation.issued_at for write in writes))
            try:
                head = (await quorum.call(site.own_index, pb.JournalRequest(), issued_at)).head
            except DynamoError:
                head = pb.JournalHead()
            if head.applied_slot:
                self._base_checked_s = site.now_s()
                forgotten = data_pb2.Result(status=data_pb2.FORGOTTEN)
                return [
                    one
                    for one in writes
                    if one.operation.issued_at > head.base_time or not one.handle_result(forgotten)
                ]
            await asyncio.sleep(RETRY_S)
        return []

    def _successor(self, failed_ballot: int) -> int:
        """Return the index of the member that should replace the failed proposer of `failed_ballot`.

        This is normally the local member. But if this region has tried to replace the same proposer before, and the
        proposer has won a newer ballot since, the proposer may be cut off from this region only. The third replica is
        then chosen, because both regions may be able to reach it.
        """
        site, rival = self._site, failed_ballot % MEMBER_COUNT
        if not failed_ballot or self._preempted.setdefault(rival, failed_ballot) >= failed_ballot:
            return site.own_index
        return next((index for index in site.replica_members if index not in (site.own_index, rival)), site.own_index)

    async def _carry(self, writes: list[_Write]) -> None:
        site, quorum = self._site, self._quorum
        writes = await self._drop_before_base(writes)
        after_slot = 0
        failed_member: int | None = None
        while writes := self._drop_expired(writes):
            # Send no time limit for a write in doubt. Only its result resolves the doubt, so rejecting it is useless.
            time_left_ms = 0
            if not any(write.in_doubt for write in writes):
                after_slot = quorum.chosen.slot
                time_left_ms = math.ceil(1000 * (writes[0].deadline_s - site.now_s()))
            ballot = quorum.ballot
            failed_ballot = ballot if ballot % MEMBER_COUNT == failed_member else 0
            member_index = self._successor(ballot) if ballot == failed_ballot else ballot % MEMBER_COUNT
            submission = pb.Submission(
                origin_seat=site.own_index,
                writes=[write.operation for write in writes],
                after_slot=after_slot,
                failed_ballot=failed_ballot,
                time_left_ms=max(0, time_left_ms),
                patience_ms=int(1000 * max(RETRY_S, min(site.timeout_s(), writes[-1].deadline_s - site.now_s()))),
            )
            reply = await site.submit(member_index, submission)
            quorum.observe(reply.ballot, reply.chosen)
            left = [
                write for write, result in zip(writes, reply.results, strict=True) if not write.handle_result(result)
            ]
            if not reply.is_serving and member_index != site.own_index:
                failed_member = ballot % MEMBER_COUNT
                if failed_ballot:
                    self._preempted[failed_member] = failed_ballot
            elif len(left) == len(writes) and quorum.ballot == ballot:
                await asyncio.sleep(RETRY_S)
                # If this region could not take over, try the current proposer again.
                failed_member = None
            writes = left
