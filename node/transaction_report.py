"""What a node tells people of transactions: those that hold items now, those that ended lately, items in conflict.

Asked by node.service (`trizone transactions`, the console) and by node.host_metrics at a scrape. Invariants: only
partitions led here are spoken of, so that each is spoken of once; an answer is bounded, whatever clients do.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nlargest
from itertools import chain, islice
from typing import NamedTuple

import orjson

from node.host import NodeHost
from topology.catalog.tables import key_schema_of
from wire import catalog_pb2, data_pb2, log_pb2

OPEN_SHOWN_MAX = 100
ITEMS_SHOWN_MAX = 5
CONTENDED_SHOWN_MAX = 100


class OpenVote(NamedTuple):
    """A yes whose end is not applied: its items are locked."""

    # For how long. First, so that the oldest is the largest.
    locked_ms: int
    partition: int
    vote: log_pb2.TransactionVote


def open_votes(host: NodeHost) -> list[OpenVote]:
    """Those of all partitions that this node leads."""
    now_ms = host.hybrid_clock.reading() >> 16
    votes = [
        (partition, row.vote)
        for partition, replica in host.replicas.items()
        if replica.leadership is not None
        for row in replica.state.transactions.unfinished.values()
        if not row.is_applied
    ]
    return [OpenVote(max(0, now_ms - (vote.answer.time >> 16)), partition, vote) for partition, vote in votes]


class _Places:
    """Tables and keys of items, as far as this node's catalog knows them."""

    def __init__(self, catalog: catalog_pb2.Catalog | None) -> None:
        self._tables = {table.table_id: table for table in catalog.tables} if catalog is not None else {}

    def may_exist(self, table_id: int) -> bool:
        """False for a deleted table: nobody looks for its items, and they cannot be named any more."""
        return table_id in self._tables or not self._tables

    def of_table(self, table_id: int) -> data_pb2.ItemPlace:
        """A table, without a key."""
        place = data_pb2.ItemPlace(table_id=table_id)
        if (table := self._tables.get(table_id)) is not None:
            place.region, place.table = table.region, table.name
        return place

    def of(self, table_id: int, key: bytes) -> data_pb2.ItemPlace:
        place = self.of_table(table_id)
        place.key = key
        if (table := self._tables.get(table_id)) is not None:
            try:
                place.key_json = orjson.dumps(key_schema_of(table).key_of_item_key(key))
            except ValueError:
                # Shown as bytes: whoever looks for a fault needs them most when they are no key.
                place.key_json = b""
        return place


def report(host: NodeHost, cluster_id: str) -> data_pb2.TransactionsReply:
    """Everything, as `Admin.Transactions` answers it."""
    places, statistics, votes = _Places(host.catalog), host.transactions, open_votes(host)
    reply = data_pb2.TransactionsReply(
        node_id=host.settings.node_id,
        cluster_id=cluster_id,
        led_partitions=[partition for partition, replica in host.replicas.items() if replica.leadership is not None],
        open_count=len(votes),
        conflicts=statistics.conflicts,
        recovered=statistics.recovered,
    )
    for locked_ms, partition, vote in nlargest(OPEN_SHOWN_MAX, votes, key=lambda one: one.locked_ms):
        keys: Iterable[log_pb2.Mutation | log_pb2.ItemKey] = chain(vote.writes, vote.checks)
        reply.open.add(
            id=vote.id,
            partition=partition,
            partitions=vote.partitions,
            locked_ms=locked_ms,
            items=len(vote.writes) + len(vote.checks),
            first_items=[places.of(one.table_id, one.key) for one in islice(keys, ITEMS_SHOWN_MAX)],
        )
    for ended_at_ms, ended in statistics.ended:
        reply.ended.add(
            id=ended.transaction_id,
            partition=ended.partition,
            time=ended.time,
            locked_ms=ended.locked_ms,
            ended_at_ms=ended_at_ms,
            tables=map(places.of_table, sorted(ended.table_ids)),
        )
    contended = [one for one in statistics.contended.items() if places.may_exist(one[0][0])]
    for (table_id, key), conflicts in nlargest(CONTENDED_SHOWN_MAX, contended, key=lambda one: one[1]):
        reply.contended.add(item=places.of(table_id, key), conflicts=conflicts)
    return reply
