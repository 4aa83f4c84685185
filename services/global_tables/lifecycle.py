"""Drives a member through its lifecycle: initial copy, serving, following shared settings, hand-over and removal.

Invariant: every step is derived from the catalog and is idempotent, so any worker can resume at any point.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from dynamo.errors import DynamoError
from runtime.logs import get_logger
from services.global_tables.control import send_membership
from services.global_tables.following import plan_following
from services.global_tables.gossip import RETRY_S, Gossip
from services.global_tables.groups import change_same_table, edit_group, record_peer_message
from services.global_tables.membership import contact_step_ms, group_of, heirs_of, lost_leaver_updates, merge_member
from services.global_tables.shipping import Shipper
from services.global_tables.silence import QuietTimer
from services.global_tables.strong import journal
from services.jobs.context import Context
from topology.catalog.global_tables import epoch_of, others_of, outbox_name, own_member, peers_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

log = get_logger()

# Poll while members join or leave, because neither a finished copy nor an unreachable peer changes the catalog.
POLL_S: Final = 0.2


class Membership:
    """Runs the lifecycle of one member of a global table.

    `find` returns the member's table, or None once that table is gone. `shipper` is None for a strongly consistent
    global table.
    """

    def __init__(self, context: Context, find: Callable[[], TableInfo | None], shipper: Shipper | None) -> None:
        self._context = context
        self._cluster = context.cluster
        self._find = find
        self._shipper = shipper
        self._gossip: dict[int, Gossip] = {}
        self._announced = pb.GlobalTable()
        self._leaving: asyncio.Task[None] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        wait_ms = context.settings.regions.leave_wait_ms
        self._leave_wait_s = wait_ms / 1000
        # Add one contact step, because the last contact can be that much later than the last recorded contact.
        wait_s = (wait_ms + contact_step_ms(wait_ms)) / 1000
        self._wait_for_leavers, self._wait_for_heirs = QuietTimer(wait_s), QuietTimer(wait_s)

    async def run(self) -> list[pb.Member]:
        """Run until the member is gone, and return its last known peers."""
        async with asyncio.TaskGroup() as tasks:
            while (table := self._find()) is not None and (group := table.global_table) is not None:
                self._announce(tasks, group)
                if self._leaving is None and _must_seal(group):
                    self._leaving = tasks.create_task(self._finish_writes(table))
                    self._tasks.append(self._leaving)
                try:
                    await self._step(table, group)
                except DynamoError as error:
                    log.info("replica_step_failed", table=table.name, region=table.region, reason=error.message)
                if self._find() is table:
                    is_settled = all(one.state in (pb.MEMBER_ACTIVE, pb.MEMBER_GONE) for one in group.members)
                    with suppress(TimeoutError):
                        async with asyncio.timeout(None if is_settled else POLL_S):
                            await self._context.job_list.next_poll()
            for task in self._tasks:
                task.cancel()
        return peers_of(self._announced)

    def _announce(self, tasks: asyncio.TaskGroup, group: pb.GlobalTable) -> None:
        if group == self._announced:
            return
        newly_leaving = _leaving_ids(group) - _leaving_ids(self._announced)
        self._announced = group
        for peer in peers_of(group):
            if peer.id not in self._gossip:
                self._gossip[peer.id] = Gossip(self._cluster, self._find, peer.id)
                self._tasks.append(tasks.create_task(self._gossip[peer.id].run()))
                continue
            self._gossip[peer.id].has_update.set()
            if newly_leaving & {peer.id, group.own_id}:
                # Restart the timeout, so that a peer that has only just come back also gets the full time to hand over.
                self._gossip[peer.id].attempts.restart()

    async def _step(self, table: TableInfo, group: pb.GlobalTable) -> None:
        shipper = self._shipper
        updates = await (
            self._strong_updates(table, group) if shipper is None else self._eventual_updates(shipper, table, group)
        )

        def edit(known: pb.GlobalTable) -> None:
            # Skip the updates if the group has changed in the meantime. The next step recomputes them.
            for member in updates if known == group_of(table) else ():
                merge_member(known, member)

        await edit_group(self._cluster, table, edit)
        outbox = self._cluster.copy.recordings.get(outbox_name(group), pb.Stream())
        if table.load_job_json and own_member(group).is_copied and outbox.state == pb.STREAM_ENABLED:
            await self._cluster.command(pb.CatalogCommand(end_load=pb.EndLoad(table_id=table.table_id)))
        if plan_following(table) is not None:
            await change_same_table(self._cluster, table, plan_following)

    async def _eventual_updates(self, shipper: Shipper, table: TableInfo, group: pb.GlobalTable) -> list[pb.Member]:
        """Return the membership updates that follow from this member's own observations."""
        own, peers = own_member(group), peers_of(group)
        lost = {one.id for one in peers if self._gossip[one.id].attempts.have_failed_for(self._leave_wait_s)}
        serving = {one.id for one in heirs_of(group)} - lost
        updates = lost_leaver_updates(group, lost, is_unreached=self._are_leavers_unreached(group))
        if self._leaving is not None and await self._may_end(shipper, table, group, lost):
            updates.append(pb.Member(id=own.id, state=pb.MEMBER_GONE))
        for one in peers if own.state == pb.MEMBER_ACTIVE else ():
            # Count this member's copy only if the source is not serving. A client that added a replica expects it to
            # have the source region's earlier writes.
            if one.state == pb.MEMBER_CREATING and one.source_id not in serving and shipper.has_copied(one.id):
                updates.append(pb.Member(id=one.id, is_copied=True))
        return updates

    def _are_leavers_unreached(self, group: pb.GlobalTable) -> bool:
        """Whether the other leaving members have been unreachable for the whole of `regions.leave_wait_ms`.

        During that time, no remaining member may have reached a leaving member, and all ACTIVE peers must have
        responded.
        """
        leaving = _leaving_ids(group) - {group.own_id}
        heirs = [self._gossip[one.id].attempts for one in heirs_of(group)]
        observed = leaving, group.hand_over_contact_ms, [(one.contact_ms, one.failures) for one in heirs]
        polled = heirs + [self._gossip[one].attempts for one in leaving]
        return self._wait_for_leavers.is_over(observed, polled, self._cluster.clock.monotonic())

    async def _may_end(self, shipper: Shipper, table: TableInfo, group: pb.GlobalTable, lost: set[int]) -> bool:
        """Whether this leaving member may go: it has handed over its writes, or cannot reach any ACTIVE peer to take
        them.
        """
        own, heirs = own_member(group), heirs_of(group)
        lacking = {one.id for one in heirs if not shipper.has_handed_over(one.id, epoch_of(group))}
        if not lacking or not (own.is_copied or own.table_uuid):
            return True
        observed = lacking, group.hand_over_contact_ms, shipper.positions(lacking)
        polled = [self._gossip[one.id].attempts for one in heirs]
        is_cut_off = self._wait_for_heirs.is_over(observed, polled, self._cluster.clock.monotonic())
        if not lacking <= lost:
            return False
        if reached := [one for one in heirs if one.id not in lost]:
            await self._end_through(table, reached[0])
            return False
        return is_cut_off

    async def _end_through(self, table: TableInfo, heir: pb.Member) -> None:
        """Have the peer `heir` record that this member is gone, before this member records it.

        `heir` is ACTIVE and holds all of this member's writes. It must then copy the writes to the ACTIVE peers that
        lack them, even if it is about to leave too.
        """
        ended = group_of(table)
        own_member(ended).state = pb.MEMBER_GONE
        await record_peer_message(
            self._cluster, table, heir.id, await send_membership(self._cluster, table.name, ended, heir)
        )

    async def _strong_updates(self, table: TableInfo, group: pb.GlobalTable) -> list[pb.Member]:
        if self._leaving is not None and self._leaving.done():
            return [pb.Member(id=one.id, state=pb.MEMBER_GONE) for one in group.members] + [
                pb.Member(id=group.own_id, keeps_table=True)
            ]
        if not own_member(group).is_copied and await journal.has_base(self._cluster, table):
            return [pb.Member(id=group.own_id, is_copied=True)]
        return []

    async def _finish_writes(self, table: TableInfo) -> None:
        """Seal the outbox, or a strong table's journal, so that this member acknowledges no more writes.

        The writes acknowledged so far are then all that a surviving table must receive.
        """
        while self._shipper is None:
            with suppress(DynamoError):
                await journal.seal(self._cluster, table)
                return
            await asyncio.sleep(RETRY_S)
        await self._shipper.seal()


def _leaving_ids(group: pb.GlobalTable) -> set[int]:
    return {one.id for one in group.members if one.state == pb.MEMBER_LEAVING}


def _must_seal(group: pb.GlobalTable) -> bool:
    """Whether this member must stop (seal) its replicated writes.

    In a strongly consistent table, the last member that stays must seal. In any other table, a leaving member must.
    """
    own = own_member(group)
    if not group.is_strong:
        return own.state == pb.MEMBER_LEAVING
    stays = own.state == pb.MEMBER_ACTIVE or own.keeps_table
    return stays and all(one.state == pb.MEMBER_LEAVING for one in others_of(group))
