"""Opens, seals and closes journals for the control plane. All functions are idempotent and may raise DynamoError."""

import asyncio

from services.global_tables.strong.calls import call_acceptor
from services.global_tables.strong.port import roles_of
from services.jobs.cluster import Cluster
from topology.base.journals import BASE_SLOT
from topology.catalog.tables import TableInfo
from wire import catalog_pb2
from wire import journal_pb2 as pb


async def open_journal(cluster: Cluster, source_region: str, member: catalog_pb2.Member) -> None:
    """Open a member's acceptor so that it can vote. A closed acceptor stays closed."""
    await call_acceptor(cluster, source_region, member, pb.JournalRequest(open=True))


async def close_journal(cluster: Cluster, source_region: str, member: catalog_pb2.Member) -> None:
    """Delete a member's journal entries and permanently stop its acceptor from voting."""
    while (await call_acceptor(cluster, source_region, member, pb.JournalRequest(close=True))).head.size_bytes:
        pass


async def has_base(cluster: Cluster, table: TableInfo) -> bool:
    """Whether the local replica has the base: the data that the table held when it became global."""
    roles = roles_of(cluster, table)
    return (await roles.quorum.call(roles.site.own_index, pb.JournalRequest())).head.applied_slot >= BASE_SLOT


async def try_to_catch_up(cluster: Cluster, table: TableInfo) -> None:
    """Wait until the local replica has every acknowledged write, or until a strong read would have failed."""
    roles, ended = roles_of(cluster, table), asyncio.Event()
    roles.barrier.wait(roles.site.now_s() + 2 * roles.site.timeout_s(), lambda _failure: ended.set())
    await ended.wait()


async def seal(cluster: Cluster, table: TableInfo) -> None:
    """Stop writes and strong reads in all regions, and wait until the local replica has every write."""
    await roles_of(cluster, table).seal()
