"""Carries the writes of one process to the proposer of their journal, and has its own region take over from a lost one.

Invariants: a write in doubt ends with a verdict or as UNKNOWN, never as if nothing had happened; small writes do not
wait for large ones; a write that would still be waiting at its deadline is refused at once.
"""

from __future__ import annotations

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
    RETRY_S,
    SEATS,
    SUBMISSION_BYTES_MAX,
    Site,
)
from wire import data_pb2
from wire import journal_pb2 as pb

DATE_S: Final = 1.0
# Of small writes, and of large ones.
SUBMISSIONS_MAX: Final = 8
LARGE_SUBMISSIONS_MAX: Final = 4
# A write may wait for a carrier if it is then left with so many times what a submission takes.
RESERVE: Final = 1.5
# Of each kind.
WAITING_MAX: Final = 8192
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024

Outcome = data_pb2.Result | Failure


@dataclass(slots=True)
class _Write:
    operation: data_pb2.Operation
    size_bytes: int
    deadline_s: float
    ended: Callable[[Outcome], None]
    in_doubt: bool = False
    has_verdict: bool = False

    def give_up(self, failure: Failure) -> None:
        self.ended(Failure.UNKNOWN if self.in_doubt else failure)

    def take(self, result: data_pb2.Result) -> bool:
        """Whether this has ended it."""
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
                self.has_verdict = True
                self.ended(result)
        return True


class _Lane:
    """Writes that wait for a carrier, a task that sees one submission through."""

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
        """How long a new write is expected to wait for a carrier."""
        if self.carriers < self.carriers_max:
            return 0.0
        return self.carry_s * (self._submissions + 1) / self.carriers_max

    def add(self, write: _Write) -> None:
        self.waiting.append(write)
        self.waiting_bytes += write.size_bytes
        self._submissions += _share(write)

    def next_batch(self) -> list[_Write]:
        batch: list[_Write] = []
        size_bytes = 0
        while self.waiting and len(batch) < BATCH_WRITES_MAX and size_bytes < SUBMISSION_BYTES_MAX:
            batch.append(self.waiting.popleft())
            size_bytes += batch[-1].size_bytes
            self._submissions -= _share(batch[-1])
        self.waiting_bytes -= size_bytes
        return batch


def _share(write: _Write) -> float:
    """The part of a submission that a write takes."""
    return min(1.0, max(write.size_bytes / SUBMISSION_BYTES_MAX, 1 / BATCH_WRITES_MAX))


class Forwarder:
    def __init__(self, site: Site, quorum: Quorum) -> None:
        self._site = site
        self._quorum = quorum
        self._small, self._large = _Lane(SUBMISSIONS_MAX), _Lane(LARGE_SUBMISSIONS_MAX)
        self._dated_s = -math.inf
        # By seat, its ballot that this region was to take over from.
        self._ousted: dict[int, int] = {}

    def write(self, operation: data_pb2.Operation, deadline_s: float, ended: Callable[[Outcome], None]) -> None:
        """`ended` is called once. The operation has a request id."""
        write = _Write(operation, operation.ByteSize(), deadline_s, ended)
        lane = self._large if write.size_bytes >= LARGE_WRITE_BYTES else self._small
        is_late = lane.wait_s > 0 and self._site.now_s() + lane.wait_s + RESERVE * lane.carry_s > deadline_s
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
                # A refusal is quick, but it means that the proposer's queue is too long already.
                is_served = any(write.has_verdict for write in batch)
                seconds = self._site.now_s() - began_s if is_served else max(lane.carry_s, self._site.patience_s())
                lane.carry_s += (seconds - lane.carry_s) / lane.carriers_max
        finally:
            lane.carriers -= 1

    def _in_time(self, writes: list[_Write]) -> list[_Write]:
        now_s = self._site.now_s()
        for write in writes:
            if write.deadline_s <= now_s:
                write.give_up(Failure.NOT_DONE)
        return [write for write in writes if write.deadline_s > now_s]

    async def _dated(self, writes: list[_Write]) -> list[_Write]:
        """Without those of clients that the table may have taken before it had a journal.

        Asking also moves the time on that this router tells clients: their next writes are dated later than these.
        And a router that was idle learns who proposes, and a slot that is not forgotten.
        """
        site, quorum = self._site, self._quorum
        if site.now_s() - self._dated_s < DATE_S and not any(write.operation.owner for write in writes):
            return writes
        while writes := self._in_time(writes):
            issued_at = max(quorum.heads[site.seat].base_time, *(write.operation.issued_at for write in writes))
            try:
                head = (await quorum.ask(site.seat, pb.JournalRequest(), issued_at)).head
            except DynamoError:
                head = pb.JournalHead()
            if head.applied_slot:
                self._dated_s = site.now_s()
                forgotten = data_pb2.Result(status=data_pb2.FORGOTTEN)
                return [one for one in writes if one.operation.issued_at > head.base_time or not one.take(forgotten)]
            await asyncio.sleep(RETRY_S)
        return []

    def _successor(self, failed_ballot: int) -> int:
        """The own region; but a rival that has come back may be cut off from this one only, and reach the third."""
        site, rival = self._site, failed_ballot % SEATS
        if not failed_ballot or self._ousted.setdefault(rival, failed_ballot) >= failed_ballot:
            return site.seat
        return next((seat for seat in site.replica_seats if seat not in (site.seat, rival)), site.seat)

    async def _carry(self, writes: list[_Write]) -> None:
        site, quorum = self._site, self._quorum
        writes = await self._dated(writes)
        after_slot = 0
        failed_seat: int | None = None
        while writes := self._in_time(writes):
            # Refusing a write in doubt gains nothing: only its verdict can settle it.
            time_left_ms = 0
            if not any(write.in_doubt for write in writes):
                after_slot = quorum.chosen.slot
                time_left_ms = math.ceil(1000 * (writes[0].deadline_s - site.now_s()))
            ballot = quorum.ballot
            failed_ballot = ballot if ballot % SEATS == failed_seat else 0
            seat = self._successor(ballot) if ballot == failed_ballot else ballot % SEATS
            submission = pb.Submission(
                origin_seat=site.seat,
                writes=[write.operation for write in writes],
                after_slot=after_slot,
                failed_ballot=failed_ballot,
                time_left_ms=max(0, time_left_ms),
                patience_ms=int(1000 * max(RETRY_S, min(site.patience_s(), writes[-1].deadline_s - site.now_s()))),
            )
            reply = await site.submit(seat, submission)
            quorum.hear(reply.ballot, reply.chosen)
            left = [write for write, result in zip(writes, reply.results, strict=True) if not write.take(result)]
            if not reply.is_serving and seat != site.seat:
                failed_seat = ballot % SEATS
                if failed_ballot:
                    self._ousted[failed_seat] = failed_ballot
            elif len(left) == len(writes) and quorum.ballot == ballot:
                await asyncio.sleep(RETRY_S)
                # A region that cannot take over has the other to hope for.
                failed_seat = None
            writes = left
