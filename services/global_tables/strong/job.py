"""The job of a strong table's replica, which applies and trims the journal and drops old item versions.

Once a replica has its initial data, only eventually consistent reads, indexes and streams depend on the job.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from services.global_tables.cursors import peer_key
from services.global_tables.merging import drop_versions, outbox_id_of
from services.global_tables.strong.port import roles_of
from services.global_tables.strong.quorum import Trimmed
from services.global_tables.strong.roles import Roles
from services.global_tables.strong.site import MEMBER_COUNT
from services.global_tables.strong.trimming import slot_to_trim
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.base.journals import BASE_SLOT, ordered_members
from topology.catalog.tables import TableInfo
from wire import data_pb2
from wire import journal_pb2 as pb

FOLLOW_S: Final = 0.1
POLL_S: Final = 1.0
# Each poll costs a round trip between a partition's replicas, so a table without recent writes is polled less often.
IDLE_AFTER_S: Final = 10.0
IDLE_FOLLOW_S: Final = 0.5


async def run(context: Context, lease: Lease, table_id: int) -> None:
    while (table := context.copy.strong_tables.get(table_id)) is None:
        await context.job_list.next_poll()
    follower, roles = _Follower(context.cluster, lease, table), roles_of(context.cluster, table)
    async with asyncio.TaskGroup() as group:
        group.create_task(keep_following(roles, follower.follow), name="follow")
        group.create_task(_repeat(partial(_decide_open_slots, roles), POLL_S), name="end")
        group.create_task(
            _repeat(follower.drop_old_versions, context.settings.regions.horizon_interval_ms / 1000), name="forget"
        )
        for index in range(MEMBER_COUNT):
            group.create_task(_repeat(partial(follower.poll_acceptor, index), POLL_S), name=f"seat:{index}")


async def _repeat(step: Callable[[], Awaitable[object]], pause_s: float) -> None:
    while True:
        await asyncio.sleep(pause_s)
        with suppress(DynamoError):
            await step()


async def keep_following(roles: Roles, follow: Callable[[], Awaitable[object]]) -> None:
    """Call `follow` repeatedly until cancelled. The pauses between calls are shorter while the journal is growing."""
    slot, grown_s = 0, 0.0
    while True:
        now_s = roles.site.now_s()
        if slot < roles.quorum.chosen.slot:
            slot, grown_s = roles.quorum.chosen.slot, now_s
        await asyncio.sleep(FOLLOW_S if now_s - grown_s < IDLE_AFTER_S else IDLE_FOLLOW_S)
        with suppress(DynamoError):
            await follow()


async def _decide_open_slots(roles: Roles) -> None:
    """Decide any slot that is accepted but not known to be chosen.

    A proposer that is now isolated may have acknowledged the writes in such a slot to their clients.
    """
    if any(head.last.slot > roles.quorum.chosen.slot for head in roles.quorum.heads):
        await roles.barrier.find_end()


async def _end_of_direct_writes(cluster: Cluster, outbox_id: int) -> int:
    """Wait until all writes that bypassed the journal are applied, and return a time at or after the last of them."""

    async def marked_states() -> dict[int, data_pb2.RecordingState]:
        await cluster.submit_to_all(data_pb2.RECORDING_MARK, outbox_id)
        return await cluster.recording_states(outbox_id)

    while True:
        states = await cluster.recording_states(outbox_id)
        if all(state.opened_time for state in states.values()):
            break
        await asyncio.sleep(FOLLOW_S)
    # Writes evaluated while the outbox was opening precede this mark in the log, but transactions can finish later.
    at_first_mark = await marked_states()
    while True:
        states = await marked_states()
        # A child partition created since then has no open transaction.
        if all(states[partition].closed_time > state.applied_time for partition, state in at_first_mark.items()):
            return max(state.applied_time for state in states.values())
        await asyncio.sleep(FOLLOW_S)


class _Follower:
    """The periodic steps of a strong replica's job. Each step may raise DynamoError."""

    def __init__(self, cluster: Cluster, lease: Lease, table: TableInfo) -> None:
        assert table.global_table is not None
        self._cluster = cluster
        self._lease = lease
        self._table = table
        self._members = ordered_members(table.global_table)
        roles = roles_of(cluster, table)
        self._site, self._quorum, self._learner = roles.site, roles.quorum, roles.learner
        # Both are keyed by member index: the last error, and (a slot that the member lacks, when that was noticed).
        self._problems: dict[int, str] = {}
        self._lacking: dict[int, tuple[int, float]] = {}
        self._horizon = BASE_SLOT

    async def follow(self) -> None:
        """Apply all entries known to be chosen. If the journal has trimmed them, copy another replica instead."""
        index, quorum, learner = self._site.own_index, self._quorum, self._learner
        await learner.save()
        if not learner.applied_slot and not self._members[index].source_id:
            base_time = await _end_of_direct_writes(self._cluster, outbox_id_of(self._cluster, self._table))
            await quorum.call(
                index, pb.JournalRequest(news=pb.JournalHead(applied_slot=BASE_SLOT, base_time=base_time))
            )
        slot = quorum.chosen.slot
        while learner.applied_slot < slot:
            try:
                await learner.step()
            except Trimmed:
                await learner.copy_replica()
            await learner.save()

    async def poll_acceptor(self, index: int) -> None:
        """Tell a member's acceptor up to which slot it may trim, and record how far the member's replica has
        applied.
        """
        quorum, site = self._quorum, self._site
        news = pb.JournalHead(trimmed_slot=slot_to_trim(quorum.heads, site.replica_members, self._problems))
        try:
            await quorum.call(index, pb.JournalRequest(news=news))
            self._problems.pop(index, None)
        except DynamoError as error:
            self._problems[index] = error.message
        if index != site.own_index and index in site.replica_members:
            self._report(index)

    def _report(self, index: int) -> None:
        quorum, now_s = self._quorum, self._site.now_s()
        applied_slot = quorum.heads[index].applied_slot
        if index not in self._lacking or applied_slot >= self._lacking[index][0]:
            self._lacking[index] = quorum.chosen.slot, now_s
        self._lease.job.progress.setdefault("peers", {})[peer_key(self._members[index])] = {
            "region": self._members[index].region,
            "lag_ms": round(1000 * (now_s - self._lacking[index][1])),
            "is_copying": index not in self._problems and applied_slot < max(one.trimmed_slot for one in quorum.heads),
            "copied_items": 0,
            "problem": self._problems.get(index, ""),
        }

    async def drop_old_versions(self) -> None:
        """Drop the item versions that all replicas have applied.

        Newer versions are kept, because a replica that copies another replica learns of deletes from them.
        """
        horizon = min(self._quorum.heads[index].applied_slot for index in self._site.replica_members)
        if horizon > self._horizon:
            await drop_versions(self._cluster, outbox_id_of(self._cluster, self._table), horizon)
            self._horizon = horizon
