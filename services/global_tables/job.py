"""The background job of one global table member. It runs while the member exists, and then cleans up."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from dynamo.errors import DynamoError
from services.global_tables import encryption
from services.global_tables.control import send_membership
from services.global_tables.gossip import IDLE_INTERVAL_S
from services.global_tables.groups import find_replica
from services.global_tables.lifecycle import Membership
from services.global_tables.shipping import Shipper
from services.global_tables.strong import job, journal
from services.jobs.cluster import Cluster
from services.jobs.context import Context
from services.jobs.leases import Lease
from topology.catalog.global_tables import find_departure, own_member
from topology.settings.cluster import DAY_MS
from wire import catalog_pb2 as pb

# How long to retry closing a journal. A witness has no job, so it cannot close its own journal.
CLOSING_MS_MAX: Final = 7 * DAY_MS


async def run(context: Context, lease: Lease) -> None:
    """Replicate for one member of a global table until it has left, then clean up. Safe to cancel at any point."""
    cluster, name, member_id = context.cluster, lease.job.spec["table_name"], int(lease.job.id, 16)
    find = partial(find_replica, cluster, lease.job.spec["region"], name, member_id)
    await cluster.confirm()
    peers: list[pb.Member] = []
    if (table := find()) is not None and table.global_table is not None:
        shipper = None if table.global_table.is_strong else Shipper(context, lease, table.table_id)
        async with asyncio.TaskGroup() as tasks:
            work = tasks.create_task(job.run(context, lease, table.table_id) if shipper is None else shipper.run())
            encrypting = tasks.create_task(encryption.follow(context, find))
            peers = await Membership(context, find, shipper).run()
            work.cancel()
            encrypting.cancel()
    lease.job.progress.pop("peers", None)
    if (departure := find_departure(context.copy.tables.departures, member_id)) is None:
        return
    own = own_member(departure)
    voters = [one for one in departure.members if departure.is_strong and (own.keeps_table or one.id == own.id)]
    until_ms = lease.job.progress.setdefault("ended_ms", context.clock.wall_ms()) + CLOSING_MS_MAX
    await asyncio.gather(
        *[_announce_departure(cluster, name, departure, peer) for peer in peers],
        *[_close_journal(cluster, departure, voter, until_ms) for voter in voters],
    )


async def _announce_departure(cluster: Cluster, name: str, departure: pb.GlobalTable, peer: pb.Member) -> None:
    # One attempt is enough: a peer that misses it learns of the departure from its next call to this region.
    with suppress(DynamoError):
        await send_membership(cluster, name, departure, peer)


async def _close_journal(cluster: Cluster, departure: pb.GlobalTable, voter: pb.Member, until_ms: int) -> None:
    while cluster.clock.wall_ms() < until_ms:
        with suppress(DynamoError):
            await journal.close_journal(cluster, own_member(departure).region, voter)
            return
        await asyncio.sleep(IDLE_INTERVAL_S)
