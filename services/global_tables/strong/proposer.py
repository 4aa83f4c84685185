"""The Paxos proposer, which appends the writes of all regions to the journal while it holds the highest ballot.

Invariants: writes are evaluated by a replica that has applied all earlier entries. A ballot is abandoned at the first
error, so it never proposes two entries for one slot. No task runs while there are no writes. A write that is not
expected to finish before its sender's deadline is rejected before it starts.
"""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Final

from dynamo.errors import DynamoError
from runtime.logs import get_logger
from services.global_tables.strong.ballots import choose, win_ballot
from services.global_tables.strong.drafts import Draft
from services.global_tables.strong.learner import Learner
from services.global_tables.strong.pace import Pace
from services.global_tables.strong.quorum import Quorum
from services.global_tables.strong.receipts import Receipts
from services.global_tables.strong.site import BATCH_WRITES_MAX, LARGE_WRITE_BYTES, MEMBER_COUNT, RETRY_S, Site
from wire import data_pb2
from wire import journal_pb2 as pb

log = get_logger()

WAITING_MAX: Final = 256
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024
# This limit is reached only if just one replica applies the journal. Trimming then could lose writes if it failed.
JOURNAL_BYTES_MAX: Final = 8 << 30
LOSSES_MAX: Final = 1024
# The round trips that a rival proposer needs to take over and get an entry chosen.
RIVAL_ROUND_TRIPS: Final = 4


@dataclass(eq=False, slots=True)
class _QueuedSubmission:
    submission: pb.Submission
    held_bytes: int
    # The submission's writes to attempt now, and the bytes that they are expected to need in an entry.
    writes: list[data_pb2.Operation]
    size_bytes: int
    is_large: bool
    # When the sender gives up on the writes. None: attempt them however late it is.
    deadline_s: float | None
    reply_by_s: float
    # The keys of the writes that proceed, and the keys that another region was writing when the submission arrived.
    keys: set[bytes]
    contested_keys: set[bytes] = field(default_factory=set)
    results: dict[bytes, data_pb2.Result] = field(default_factory=dict)
    # The status to report for writes that have no result.
    status: data_pb2.ResultStatus = data_pb2.UNAVAILABLE
    ended: asyncio.Event = field(default_factory=asyncio.Event)


class Proposer:
    def __init__(self, site: Site, quorum: Quorum, learner: Learner) -> None:
        self._site = site
        self._quorum = quorum
        self._learner = learner
        self._waiting: deque[_QueuedSubmission] = deque()
        self._taken: list[_QueuedSubmission] = []
        self._is_running = False
        # 0 while this proposer holds no ballot.
        self._ballot = 0
        self._receipts = Receipts()
        self._pace = Pace()
        self._rounds = 0
        self._journal_bytes = 0
        self._tried_max = BATCH_WRITES_MAX
        self._served_s = self._backoff_until_s = site.now_s()
        # The (member index, key) pairs whose last write lost a conflict, oldest first.
        self._losses: dict[tuple[int, bytes], None] = {}

    async def serve(self, submission: pb.Submission) -> pb.SubmissionReply:
        """Process a submission, and return the reply within the submission's timeout."""
        waiting = self._classify(submission)
        rounds = self._rounds
        self._quorum.observe(submission.failed_ballot, self._quorum.chosen)
        if not self._admits(waiting):
            waiting.status = data_pb2.OVERLOADED
        else:
            self._mark_conflicts(waiting)
            await self._wait(waiting)
        missing = data_pb2.Result(status=waiting.status)
        return pb.SubmissionReply(
            results=[waiting.results.get(write.request_id, missing) for write in submission.writes],
            ballot=self._quorum.ballot,
            chosen=self._quorum.chosen,
            is_serving=self._rounds > rounds or waiting.status == data_pb2.OVERLOADED,
        )

    def _classify(self, submission: pb.Submission) -> _QueuedSubmission:
        """Choose which writes of a submission to attempt.

        If the submission has both small and large writes, only the small writes are attempted. The large writes get no
        result, so their sender submits them again.
        """
        in_flight = {write.request_id for one in self._taken for write in one.writes}
        small: list[data_pb2.Operation] = []
        small_bytes = all_bytes = 0
        for write in submission.writes:
            is_retry = write.request_id in self._receipts.slots or write.request_id in in_flight
            size_bytes = 0 if is_retry else self._pace.size_of(write)
            all_bytes += size_bytes
            if size_bytes < LARGE_WRITE_BYTES:
                small.append(write)
                small_bytes += size_bytes
        writes = small or list(submission.writes)
        now_s = self._site.now_s()
        return _QueuedSubmission(
            submission,
            held_bytes=submission.ByteSize(),
            writes=writes,
            size_bytes=small_bytes if small else all_bytes,
            is_large=not small,
            deadline_s=now_s + submission.time_left_ms / 1000 if submission.time_left_ms else None,
            reply_by_s=now_s + submission.patience_ms / 1000,
            keys={write.key for write in writes},
        )

    def _admits(self, new: _QueuedSubmission) -> bool:
        waiting, pace = self._waiting, self._pace
        if len(waiting) >= WAITING_MAX or sum(one.held_bytes for one in waiting) >= WAITING_BYTES_MAX:
            return False
        if new.deadline_s is None:
            return True
        ahead = [one for one in waiting if one.is_large == new.is_large and (one.deadline_s or 0.0) <= new.deadline_s]
        ahead_bytes = sum(min(one.size_bytes, pace.budget_bytes) for one in ahead)
        starts_s = self._site.now_s() + ahead_bytes // pace.budget_bytes * pace.round_s
        return pace.is_in_time(new.deadline_s - starts_s, self._site.timeout_s())

    def _mark_conflicts(self, new: _QueuedSubmission) -> None:
        """Mark the keys of `new` that another region is currently writing as conflicts.

        A region never gets a conflict on the same key twice in a row. Otherwise a closer region could monopolize an
        item.
        """
        member_index = new.submission.origin_seat
        others = [one.keys for one in (*self._taken, *self._waiting) if one.submission.origin_seat != member_index]
        met = {key for keys in others for key in keys & new.keys}
        for key in sorted(new.keys):
            if (member_index, key) in self._losses:
                del self._losses[member_index, key]
            elif key in met:
                new.contested_keys.add(key)
                self._losses[member_index, key] = None
        new.keys -= new.contested_keys
        while len(self._losses) > LOSSES_MAX:
            del self._losses[next(iter(self._losses))]

    async def _wait(self, waiting: _QueuedSubmission) -> None:
        self._waiting.append(waiting)
        if not self._is_running:
            self._is_running = True
            self._site.start(self._run())
        try:
            async with asyncio.timeout(waiting.submission.patience_ms / 1000):
                await waiting.ended.wait()
        except TimeoutError:
            pass
        finally:
            # A failed `remove` would print the whole submission into its error, which takes long for large items.
            if waiting in self._waiting:
                self._waiting.remove(waiting)

    async def _run(self) -> None:
        try:
            while self._waiting:
                if 0 < self._ballot < self._quorum.ballot:
                    self._resign("another proposer has taken over", self._served_s)
                elif self._ballot:
                    await self._round()
                elif not await self._take_over():
                    break
        except DynamoError as error:
            self._resign(error.message, self._site.now_s())
        except Exception:
            self._ballot = 0
            raise
        finally:
            self._is_running = False
            for waiting in (*self._taken, *self._waiting):
                waiting.ended.set()
            self._taken.clear()
            self._waiting.clear()

    def _resign(self, reason: str, since_s: float) -> None:
        if self._ballot:
            log.info("journal_proposer_ended", seat=self._site.own_index, ballot=self._ballot, reason=reason)
        self._ballot, self._receipts = 0, Receipts()
        # Back off at random. Two regions that can reach only the third would otherwise preempt each other forever.
        pause_s = min(RETRY_S + RIVAL_ROUND_TRIPS * self._quorum.round_trip_s, self._site.timeout_s() / 2)
        self._backoff_until_s = since_s + pause_s * self._site.rng.uniform(1, 2)

    def _may_take_over(self) -> bool:
        ballot = self._quorum.ballot
        is_own = ballot % MEMBER_COUNT == self._site.own_index
        return any(is_own or one.submission.failed_ballot >= ballot for one in self._waiting)

    async def _take_over(self) -> bool:
        """Become the proposer: win a ballot, and load the request ids of recent entries (the receipts).

        Returns False if the senders of the waiting writes must try another region's proposer first.
        """
        site, quorum = self._site, self._quorum
        if not self._may_take_over():
            return False
        await asyncio.sleep(max(0.0, self._backoff_until_s - site.now_s()))
        # Catch up before preempting another proposer: a region that is cut off or far behind could not serve writes.
        await quorum.majority(pb.JournalRequest())
        await self._learner.catch_up(quorum.chosen.slot)
        if not self._may_take_over():
            return False
        ballot, last = await win_ballot(quorum, site.own_index)
        receipts = Receipts(last.forgotten if last else None)
        while last and receipts.last_slot < last.slot:
            for entry in await quorum.read(receipts.last_slot, last.slot, with_bodies=False):
                receipts.add(entry, site.now_s())
        # Evict old receipts now. Competing proposers may get only one entry chosen each. Unless that entry advances
        # `forgotten`, each takeover reads more of the journal than the last.
        receipts.evict(site.now_s())
        await self._learner.catch_up(receipts.last_slot)
        self._ballot, self._receipts, self._served_s = ballot, receipts, site.now_s()
        log.info("journal_proposer_began", seat=site.own_index, ballot=ballot, slot=receipts.last_slot)
        return True

    def _draft(self) -> Draft:
        draft = Draft(self._receipts, self._ballot, is_full=self._journal_bytes >= JOURNAL_BYTES_MAX)
        # Earliest deadline first. This favors resubmitted writes, which have the least time left or are in doubt.
        ordered = sorted(self._waiting, key=lambda one: one.deadline_s or 0.0)
        for is_large in (False, True):
            writes = size_bytes = 0
            for waiting in [one for one in ordered if one.is_large == is_large]:
                has_capacity = writes < self._tried_max and size_bytes < self._pace.budget_bytes
                if not self._reject_if_late(waiting) and has_capacity:
                    self._waiting.remove(waiting)
                    waiting.status = data_pb2.UNKNOWN
                    self._taken.append(waiting)
                    draft.add(waiting.submission, waiting.writes, waiting.contested_keys)
                    writes += len(waiting.writes)
                    size_bytes += waiting.size_bytes
        return draft

    def _reject_if_late(self, waiting: _QueuedSubmission) -> bool:
        """Reject a submission that has too little time left to finish. Returns whether it was rejected.

        Starting such a submission would leave its writes in doubt.
        """
        now_s, timeout_s = self._site.now_s(), self._site.timeout_s()
        if waiting.deadline_s is None:
            return False
        if not self._pace.is_in_time(waiting.deadline_s - now_s, timeout_s):
            waiting.status = data_pb2.OVERLOADED
        elif waiting.is_large and waiting.reply_by_s - now_s < min(1.5 * self._pace.round_s, timeout_s / 2):
            # Count a round, so that the sender resubmits with a new timeout and does not consider this proposer stuck.
            self._rounds += 1
        else:
            return False
        self._waiting.remove(waiting)
        waiting.ended.set()
        return True

    async def _try(self, draft: Draft) -> None:
        """Evaluate the draft's writes. If that fails, nothing has been proposed and no write is in doubt."""
        try:
            if slot := draft.retried_slot:
                draft.add_retried((await self._quorum.read(slot - 1, slot, with_bodies=True))[0])
            to_try = draft.to_try[: self._tried_max]
            tried = await self._site.try_writes(to_try) if to_try else {}
        except DynamoError:
            for waiting in self._taken:
                waiting.status = data_pb2.UNAVAILABLE
            raise
        for place, outcome in tried.items():
            self._pace.record_write(to_try[place].key, outcome.ByteSize())
        if to_try:
            taken = draft.add_tried(tried, self._pace.budget_bytes)
            # Adapt the number of writes evaluated per round. If items are large, few of them fit into an entry.
            self._tried_max = min(BATCH_WRITES_MAX, 2 * (taken if taken < len(to_try) else self._tried_max))

    async def _round(self) -> None:
        quorum = self._quorum
        if self._journal_bytes >= JOURNAL_BYTES_MAX:
            self._journal_bytes = max(reply.head.size_bytes for reply in await quorum.majority(pb.JournalRequest()))
        began_s, draft = self._site.now_s(), self._draft()
        await self._try(draft)
        if entry := draft.entry():
            self._journal_bytes = await choose(quorum, entry)
            self._receipts.add(entry, self._site.now_s())
            self._receipts.evict(self._site.now_s())
        self._rounds, self._served_s = self._rounds + 1, self._site.now_s()
        for waiting in self._taken:
            waiting.results, waiting.status = draft.results, data_pb2.UNAVAILABLE
            waiting.ended.set()
        self._taken.clear()
        if entry:
            await self._learner.apply([entry])
            self._pace.record_round(self._site.now_s() - began_s, entry.size_bytes, self._site.timeout_s())
            if not self._waiting:
                # Announce the chosen slot now, because there is no next entry to carry it.
                quorum.broadcast(pb.JournalRequest(news=quorum.news))
