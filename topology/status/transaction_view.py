"""Merges the nodes' reports on the partitions that they lead into a cluster-wide view of transactions.

Shared by `trizone transactions` and the console. A partition whose leader did not respond is listed, because a
transaction may be waiting for it. Transactions on internal tables are left out.
"""

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from typing import Any

import orjson

from dynamo.keys import key_text
from dynamo.values import Item
from topology.base.transaction_outcome import start_time_of
from topology.catalog.tables import SYSTEM_REGION
from wire import data_pb2 as pb

# A router finishes a transaction in milliseconds, and a leader resolves an abandoned one within a second.
STALLED_MS = 1000


@dataclass(frozen=True, slots=True)
class ItemLocation:
    # `region` and `table` are empty if the table has been deleted.
    region: str
    table: str
    # None if the bytes cannot be decoded as a key of the table.
    key: Item | None
    key_hex: str

    @property
    def key_text(self) -> str:
        return key_text(self.key) if self.key is not None else self.key_hex

    @property
    def table_text(self) -> str:
        return self.table or "(deleted)"


@dataclass(frozen=True, slots=True)
class OpenRow:
    """A transaction that holds locks."""

    id: str
    # Unix time in milliseconds, on the router's clock.
    began_at_ms: int
    locked_ms: int
    partitions: tuple[int, ...]
    # The partitions that hold locks now. The others have finished, have not voted yet, or did not report.
    locked_in: tuple[int, ...]
    # The partitions without a report from a leader. The transaction cannot be resolved until they respond.
    unheard: tuple[int, ...]
    items: int
    first_items: tuple[ItemLocation, ...]

    @property
    def is_stalled(self) -> bool:
        """Whether the locks have been held for longer than recovery from a router failure should take."""
        return self.locked_ms >= STALLED_MS


@dataclass(frozen=True, slots=True)
class EndedRow:
    id: str
    ending: str  # "committed" or "cancelled"
    ended_at_ms: int
    # The longest time that any partition held its locks.
    locked_ms: int
    # The partitions that have reported the transaction's end.
    partitions: tuple[int, ...]
    # The names of the tables that it touched in these partitions.
    tables: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ContendedRow:
    """An item that requests found locked by a transaction."""

    item: ItemLocation
    conflicts: int


@dataclass(frozen=True, slots=True)
class TransactionsView:
    """The open and recent transactions of a cluster, and its most contended items."""

    # Ordered by how long the locks have been held, longest first.
    open: tuple[OpenRow, ...]
    # Most recent first.
    ended: tuple[EndedRow, ...]
    # Ordered by number of conflicts, highest first.
    contended: tuple[ContendedRow, ...]
    # Totals since the node processes started.
    conflicts: int
    recovered: int
    # The nodes that did not respond, each with the reason.
    silent: Mapping[str, str]

    @property
    def stalled(self) -> int:
        return sum(one.is_stalled for one in self.open)

    @property
    def summary(self) -> str:
        stalled = f"{self.stalled} stalled" if self.stalled else "none stalled"
        by_leaders = f"{self.recovered} recovered by leaders"
        return f"{len(self.open)} open, {stalled}; since the nodes started: {self.conflicts} conflicts, {by_leaders}"

    def to_json(self) -> dict[str, Any]:
        rows = [{**asdict(one), "is_stalled": one.is_stalled} for one in self.open]
        return {**asdict(self), "open": rows, "stalled": self.stalled, "summary": self.summary}


def view_of(responses: Mapping[str, pb.TransactionsReply | str]) -> TransactionsView:
    """Build the view from each node's reply, or from the error message for a node that did not respond."""
    replies = [response for response in responses.values() if not isinstance(response, str)]
    led = {partition for reply in replies for partition in reply.led_partitions}
    internal_conflicts = sum(one.conflicts for reply in replies for one in reply.contended if _is_internal([one.item]))
    return TransactionsView(
        open=_open_rows(replies, led),
        ended=_ended_rows(replies),
        contended=_contended_rows(replies),
        conflicts=sum(reply.conflicts for reply in replies) - internal_conflicts,
        recovered=sum(reply.recovered for reply in replies),
        silent={node: response for node, response in responses.items() if isinstance(response, str)},
    )


def _is_internal(places: Iterable[pb.ItemPlace]) -> bool:
    return any(place.region == SYSTEM_REGION for place in places)


def _open_rows(replies: list[pb.TransactionsReply], led: set[int]) -> tuple[OpenRow, ...]:
    by_id: dict[bytes, dict[int, pb.OpenTransaction]] = {}
    for reply in replies:
        for one in reply.open:
            if not _is_internal(one.first_items):
                by_id.setdefault(one.id, {})[one.partition] = one
    rows = []
    for transaction_id, by_partition in by_id.items():
        reports = list(by_partition.values())
        partitions = tuple(reports[0].partitions)
        rows.append(
            OpenRow(
                id=transaction_id.hex(),
                began_at_ms=start_time_of(transaction_id) >> 16,
                locked_ms=max(one.locked_ms for one in reports),
                partitions=partitions,
                locked_in=tuple(sorted(by_partition)),
                unheard=tuple(sorted(set(partitions) - led)),
                items=sum(one.items for one in reports),
                first_items=tuple(_location(item) for one in reports for item in one.first_items),
            )
        )
    return tuple(sorted(rows, key=lambda row: (-row.locked_ms, row.id)))


def _ended_rows(replies: list[pb.TransactionsReply]) -> tuple[EndedRow, ...]:
    by_id: dict[bytes, list[pb.EndedTransaction]] = {}
    for reply in replies:
        for one in reply.ended:
            if not _is_internal(one.tables):
                by_id.setdefault(one.id, []).append(one)
    rows = [
        EndedRow(
            id=transaction_id.hex(),
            ending="committed" if reports[0].time else "cancelled",
            ended_at_ms=max(one.ended_at_ms for one in reports),
            locked_ms=max(one.locked_ms for one in reports),
            partitions=tuple(sorted({one.partition for one in reports})),
            tables=tuple(sorted({_location(table).table_text for one in reports for table in one.tables})),
        )
        for transaction_id, reports in by_id.items()
    ]
    return tuple(sorted(rows, key=lambda row: (-row.ended_at_ms, row.id)))


def _contended_rows(replies: list[pb.TransactionsReply]) -> tuple[ContendedRow, ...]:
    # After a leader change, both the old and the new leader may report conflicts on the same item.
    found: dict[tuple[int, bytes], tuple[pb.ItemPlace, int]] = {}
    for reply in replies:
        for one in reply.contended:
            place = one.item.table_id, one.item.key
            found[place] = one.item, one.conflicts + found.get(place, (one.item, 0))[1]
    rows = [ContendedRow(_location(item), conflicts) for item, conflicts in found.values() if not _is_internal([item])]
    return tuple(sorted(rows, key=lambda row: (-row.conflicts, row.item.table, row.item.key_hex)))


def _location(item: pb.ItemPlace) -> ItemLocation:
    key: Item | None = orjson.loads(item.key_json) if item.key_json else None
    return ItemLocation(region=item.region, table=item.table, key=key, key_hex=item.key.hex())
