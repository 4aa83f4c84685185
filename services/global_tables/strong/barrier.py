"""Makes strong reads wait until the local replica has every write that any region has acknowledged or let be read.

Invariant: each read relies on a majority query for the end of the journal that began after the read arrived. Reads that
wait together share one query.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError, service_unavailable
from router.routing.pending import Failure
from services.global_tables.strong.ballots import choose
from services.global_tables.strong.forwarder import Forwarder
from services.global_tables.strong.learner import Learner
from services.global_tables.strong.quorum import Quorum, latest_entries
from services.global_tables.strong.site import MEMBER_COUNT, RETRY_S, Site
from wire import data_pb2
from wire import journal_pb2 as pb

WAITING_MAX: Final = 16384

# Called with None once the replica may be read, or with the failure.
BarrierCallback = Callable[[Failure | None], None]


class Barrier:
    def __init__(self, site: Site, quorum: Quorum, learner: Learner, forwarder: Forwarder) -> None:
        self._site = site
        self._quorum = quorum
        self._learner = learner
        self._forwarder = forwarder
        self._waiting: list[tuple[float, BarrierCallback]] = []
        self._is_running = False

    def wait(self, deadline_s: float, passed: BarrierCallback) -> None:
        """Queue a read. `passed` is called exactly once, when the replica has caught up or the read has failed."""
        if len(self._waiting) >= WAITING_MAX:
            passed(Failure.OVERLOADED)
            return
        self._waiting.append((deadline_s, passed))
        if not self._is_running:
            self._is_running = True
            self._site.start(self._run())

    async def _run(self) -> None:
        try:
            while self._waiting:
                await self._pass_waiting()
        finally:
            self._is_running = False

    async def _pass_waiting(self) -> None:
        began_s, count = self._site.now_s(), len(self._waiting)
        failure = None
        try:
            async with asyncio.timeout(max(deadline_s for deadline_s, _ in self._waiting) - began_s):
                await self._learner.catch_up(await self.find_end())
            ended, self._waiting = self._waiting[:count], self._waiting[count:]
        except DynamoError, TimeoutError:
            await asyncio.sleep(RETRY_S)
            failure, now_s = Failure.NOT_DONE, self._site.now_s()
            ended = [one for one in self._waiting if one[0] <= now_s]
            self._waiting = [one for one in self._waiting if one[0] > now_s]
        for _, passed in ended:
            passed(failure)

    async def find_end(self) -> int:
        """Return a chosen slot that is at or after every slot chosen before this call. Raises DynamoError."""
        heads = [reply.head for reply in await self._quorum.majority(pb.JournalRequest())]
        if any(head.is_sealed for head in heads):
            # The surviving replica may already be accepting writes without the journal.
            raise service_unavailable("The replicas of the table are being removed")
        slot = max(head.last.slot for head in heads)
        if self._quorum.chosen.slot < slot:
            await self._poll_again(slot)
        if self._quorum.chosen.slot < slot:
            await self._forward_entry(slot)
        if self._quorum.chosen.slot < slot:
            await self._submit_no_op(slot)
        if self._quorum.chosen.slot < slot:
            raise service_unavailable("No region of the table takes writes")
        return slot

    async def _poll_again(self, slot: int) -> None:
        """Poll the acceptors again. An entry that only one acceptor has is usually on its way to the others."""
        replies = self._quorum.broadcast(pb.JournalRequest())
        with suppress(TimeoutError):
            async with asyncio.timeout(RETRY_S + 2 * self._quorum.round_trip_s):
                for _ in range(MEMBER_COUNT):
                    await replies.get()
                    if self._quorum.chosen.slot >= slot:
                        return

    async def _forward_entry(self, slot: int) -> None:
        """Forward the entry in `slot` to the acceptors, under its original ballot so that no proposer is preempted.

        This is needed because the entry's proposer may have acknowledged it and then lost contact with the other
        acceptors.
        """
        read = pb.JournalRead(after_slot=slot - 1, until_slot=slot, with_bodies=True)
        entries = latest_entries(await self._quorum.majority(pb.JournalRequest(read=read)))
        if self._quorum.chosen.slot < slot and slot in entries and entries[slot].ballot == self._quorum.ballot:
            with suppress(DynamoError):
                await choose(self._quorum, entries[slot])

    async def _submit_no_op(self, slot: int) -> None:
        """Submit a no-op write to decide `slot`, whose entry was proposed under a ballot that is now superseded.

        Choosing any new entry decides all earlier slots. The wait therefore also ends if another region's entry is
        chosen before the no-op.
        """
        ended = asyncio.Event()
        no_op = data_pb2.Operation(kind=data_pb2.CHECK, request_id=self._site.rng.randbytes(16))
        self._forwarder.write(no_op, self._site.now_s() + 2 * self._site.timeout_s(), lambda _outcome: ended.set())
        while not ended.is_set() and self._quorum.chosen.slot < slot:
            await asyncio.sleep(RETRY_S)
            await self._forward_entry(slot)
