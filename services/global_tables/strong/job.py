"""The job of a replica of a strong table: it follows the journal, trims it, and forgets versions.

Invariant: once a replica has its base, writes and strong reads need no job; eventual reads, indexes and streams do.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from services.global_tables.cursors import peer_key
from services.global_tables.merging import forget_versions, outbox_id_of
from services.global_tables.strong.port import roles_of
from services.global_tables.strong.quorum import Trimmed
from services.global_tables.strong.roles import Roles
from services.global_tables.strong.site import SEATS
from services.global_tables.strong.trimming import slot_to_trim
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.base.journals import BASE_SLOT, ordered_members
from topology.catalog.tables import TableInfo
from wire import data_pb2
from wire import journal_pb2 as pb

FOLLOW_S: Final = 0.1
LOOK_S: Final = 1.0
# Each look is a round of a partition's replicas. A table that nobody has written for so long gets fewer.
IDLE_AFTER_S: Final = 10.0
IDLE_FOLLOW_S: Final = 0.5


async def run(context: Context, lease: Lease, table_id: int) -> None:
    """Until cancelled."""
    while (table := context.copy.strong_tables.get(table_id)) is None:
        await context.job_list.next_poll()
    follower, roles = _Follower(context.cluster, lease, table), roles_of(context.cluster, table)
    async with asyncio.TaskGroup() as group:
        group.create_task(keep_following(roles, follower.follow), name="follow")
        group.create_task(_repeat(partial(_settle, roles), LOOK_S), name="end")
        group.create_task(_repeat(follower.forget, context.settings.regions.horizon_interval_ms / 1000), name="forget")
        for seat in range(SEATS):
            group.create_task(_repeat(partial(follower.look_at, seat), LOOK_S), name=f"seat:{seat}")


async def _repeat(step: Callable[[], Awaitable[object]], pause_s: float) -> None:
    while True:
        await asyncio.sleep(pause_s)
        with suppress(DynamoError):
            await step()


async def keep_following(roles: Roles, follow: Callable[[], Awaitable[object]]) -> None:
    """Repeat `follow` until cancelled, often while the journal grows."""
    slot, grown_s = 0, 0.0
    while True:
        now_s = roles.site.now_s()
        if slot < roles.quorum.chosen.slot:
            slot, grown_s = roles.quorum.chosen.slot, now_s
        await asyncio.sleep(FOLLOW_S if now_s - grown_s < IDLE_AFTER_S else IDLE_FOLLOW_S)
        with suppress(DynamoError):
            await follow()


async def _settle(roles: Roles) -> None:
    """An entry may have been answered by a proposer that could tell nobody else."""
    if any(head.last.slot > roles.quorum.chosen.slot for head in roles.quorum.heads):
        await roles.barrier.find_end()


async def _end_of_direct_writes(cluster: Cluster, outbox_id: int) -> int:
    """A time behind every write that did not go through the journal, when all of them are applied."""

    async def marked_states() -> dict[int, data_pb2.RecordingState]:
        await cluster.submit_to_all(data_pb2.RECORDING_MARK, outbox_id)
        return await cluster.recording_states(outbox_id)

    while True:
        states = await cluster.recording_states(outbox_id)
        if all(state.opened_time for state in states.values()):
            break
        await asyncio.sleep(FOLLOW_S)
    # What a leader judged while the opening was under way is in the log before a mark; a transaction ends later.
    judged = await marked_states()
    while True:
        states = await marked_states()
        # A child that was born since then has no open transaction.
        if all(states[partition].closed_time > state.applied_time for partition, state in judged.items()):
            return max(state.applied_time for state in states.values())
        await asyncio.sleep(FOLLOW_S)


class _Follower:
    """Every step raises DynamoError."""

    def __init__(self, cluster: Cluster, lease: Lease, table: TableInfo) -> None:
        assert table.global_table is not None
        self._cluster = cluster
        self._lease = lease
        self._table = table
        self._members = ordered_members(table.global_table)
        roles = roles_of(cluster, table)
        self._site, self._quorum, self._learner = roles.site, roles.quorum, roles.learner
        # By seat: why it did not answer; a slot that it lacks, and since when that is known.
        self._problems: dict[int, str] = {}
        self._lacking: dict[int, tuple[int, float]] = {}
        self._horizon = BASE_SLOT

    async def follow(self) -> None:
        """Apply what is known to be chosen."""
        seat, quorum, learner = self._site.seat, self._quorum, self._learner
        await learner.save()
        if not learner.applied_slot and not self._members[seat].source_id:
            base_time = await _end_of_direct_writes(self._cluster, outbox_id_of(self._cluster, self._table))
            await quorum.ask(seat, pb.JournalRequest(news=pb.JournalHead(applied_slot=BASE_SLOT, base_time=base_time)))
        slot = quorum.chosen.slot
        while learner.applied_slot < slot:
            try:
                await learner.step()
            except Trimmed:
                await learner.heal()
            await learner.save()

    async def look_at(self, seat: int) -> None:
        """Tell an acceptor what may go, and hear how far its replica is."""
        quorum, site = self._quorum, self._site
        news = pb.JournalHead(trimmed_slot=slot_to_trim(quorum.heads, site.replica_seats, self._problems))
        try:
            await quorum.ask(seat, pb.JournalRequest(news=news))
            self._problems.pop(seat, None)
        except DynamoError as error:
            self._problems[seat] = error.message
        if seat != site.seat and seat in site.replica_seats:
            self._report(seat)

    def _report(self, seat: int) -> None:
        quorum, now_s = self._quorum, self._site.now_s()
        applied_slot = quorum.heads[seat].applied_slot
        if seat not in self._lacking or applied_slot >= self._lacking[seat][0]:
            self._lacking[seat] = quorum.chosen.slot, now_s
        self._lease.job.progress.setdefault("peers", {})[peer_key(self._members[seat])] = {
            "region": self._members[seat].region,
            "lag_ms": round(1000 * (now_s - self._lacking[seat][1])),
            "is_copying": seat not in self._problems and applied_slot < max(one.trimmed_slot for one in quorum.heads),
            "copied_items": 0,
            "problem": self._problems.get(seat, ""),
        }

    async def forget(self) -> None:
        """Drop the versions that every replica has: one that needs a copy learns of deletes from the others."""
        horizon = min(self._quorum.heads[seat].applied_slot for seat in self._site.replica_seats)
        if horizon > self._horizon:
            await forget_versions(self._cluster, outbox_id_of(self._cluster, self._table), horizon)
            self._horizon = horizon
