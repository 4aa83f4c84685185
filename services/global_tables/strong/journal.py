"""The beginning and the end of a journal, for the control plane. Everything may be repeated, and raises DynamoError."""

from __future__ import annotations

import asyncio

from services.global_tables.strong.calls import ask_member
from services.global_tables.strong.port import roles_of
from services.jobs.cluster import Cluster
from topology.base.journals import BASE_SLOT
from topology.catalog.tables import TableInfo
from wire import catalog_pb2
from wire import journal_pb2 as pb


async def open_journal(cluster: Cluster, source_region: str, member: catalog_pb2.Member) -> None:
    """Let a member vote, unless it was closed."""
    await ask_member(cluster, source_region, member, pb.JournalRequest(open=True))


async def close_journal(cluster: Cluster, source_region: str, member: catalog_pb2.Member) -> None:
    """Delete a member's entries. It never votes again."""
    while (await ask_member(cluster, source_region, member, pb.JournalRequest(close=True))).head.size_bytes:
        pass


async def has_base(cluster: Cluster, table: TableInfo) -> bool:
    """Whether a replica has what the table held when it became global."""
    roles = roles_of(cluster, table)
    return (await roles.quorum.ask(roles.site.seat, pb.JournalRequest())).head.applied_slot >= BASE_SLOT


async def try_to_catch_up(cluster: Cluster, table: TableInfo) -> None:
    """Return when a replica has every answered write, or when a strong read would have been refused."""
    roles, ended = roles_of(cluster, table), asyncio.Event()
    roles.barrier.wait(roles.site.now_s() + 2 * roles.site.patience_s(), lambda _failure: ended.set())
    await ended.wait()


async def seal(cluster: Cluster, table: TableInfo) -> None:
    """Return when no region can write or read strongly any more, and this replica has every write."""
    await roles_of(cluster, table).seal()
