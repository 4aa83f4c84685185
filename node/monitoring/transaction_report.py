"""Builds a node's transaction report: open transactions, recently finished ones, and contended items.

It is shown by `trizone transactions` and the console. Invariants: only a partition's leader reports its open
transactions, so each is listed once per partition. The report's size is bounded regardless of the workload.
"""

from collections.abc import Iterable, Mapping
from heapq import nlargest
from itertools import chain, islice
from typing import NamedTuple

import orjson

from node.hosting.host import NodeHost
from topology.catalog.tables import key_schema_of
from wire import catalog_pb2, data_pb2, log_pb2

OPEN_SHOWN_MAX = 100
ITEMS_SHOWN_MAX = 5
CONTENDED_SHOWN_MAX = 100


class OpenVote(NamedTuple):
    """A yes vote whose outcome is not applied yet, so that its items are still locked."""

    # How long the items have been locked. It is the first field, so that the oldest vote compares as the largest.
    locked_ms: int
    partition: int
    vote: log_pb2.TransactionVote


def open_votes(host: NodeHost) -> list[OpenVote]:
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
    """Resolves table ids and stored keys to table names and key attributes, using this node's catalog."""

    def __init__(self, tables: Mapping[int, catalog_pb2.Table]) -> None:
        self._tables = tables

    def may_exist(self, table_id: int) -> bool:
        """Return False for a deleted table. Its items are left out of the report, as their names are unknown."""
        return table_id in self._tables or not self._tables

    def of_table(self, table_id: int) -> data_pb2.ItemPlace:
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
                # The key is invalid, so report only its raw bytes, for debugging.
                place.key_json = b""
        return place


def report(host: NodeHost, cluster_id: str) -> data_pb2.TransactionsReply:
    """Build the response to `Admin.Transactions`."""
    places, statistics, votes = _Places(host.catalog_records.tables.by_id), host.transactions, open_votes(host)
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
