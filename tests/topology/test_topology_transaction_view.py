"""The cluster-wide view of transactions, merged from the nodes' reports."""

import orjson
import pytest

from topology.base.transaction_outcome import new_id
from topology.catalog.tables import SYSTEM_REGION
from topology.status.transaction_view import STALLED_MS, TransactionsView, view_of
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit

FIRST, SECOND = (new_id(moment << 16, b"12345678") for moment in (1000, 2000))
ITEM = pb.ItemPlace(region="eu", table="Music", key_json=b'{"artist":{"S":"Nina"}}', table_id=7, key=b"\x01")


def reply(*partitions: int, **members: object) -> pb.TransactionsReply:
    return pb.TransactionsReply(led_partitions=partitions, **members)  # type: ignore[arg-type]


def open_transaction(partition: int, locked_ms: int) -> pb.OpenTransaction:
    return pb.OpenTransaction(
        id=FIRST, partition=partition, partitions=[1, 2, 3], locked_ms=locked_ms, items=4, first_items=[ITEM]
    )


def test_transaction_spanning_several_partitions_is_shown_as_one_row() -> None:
    first, second = open_transaction(1, locked_ms=80), open_transaction(2, locked_ms=90)
    found = view_of({"n1": reply(1, 3, open=[first]), "n2": reply(2, open=[second])})
    [row] = found.open
    assert (row.began_at_ms, row.locked_ms, row.items, row.is_stalled) == (1000, 90, 8, False)
    assert (row.partitions, row.locked_in, row.unheard) == ((1, 2, 3), (1, 2), ())
    assert (row.first_items[0].table_text, row.first_items[0].key_text) == ("Music", 'artist="Nina"')
    assert "none stalled" in found.summary


def test_stalled_transaction_is_shown_with_its_unresponsive_partitions() -> None:
    found = view_of({"n1": reply(1, 2, open=[open_transaction(1, locked_ms=STALLED_MS)]), "n2": "no connection"})
    assert (found.open[0].unheard, found.open[0].is_stalled, found.stalled) == ((3,), True, 1)
    assert found.silent == {"n2": "no connection"}


def view_of_ended_transactions() -> TransactionsView:
    committed = [pb.EndedTransaction(id=FIRST, partition=n, time=5, locked_ms=n, ended_at_ms=50 + n) for n in (1, 2)]
    cancelled = pb.EndedTransaction(id=SECOND, partition=2, locked_ms=9, ended_at_ms=99)
    contended = pb.ContendedItem(item=ITEM, conflicts=3)
    return view_of(
        {
            "n1": reply(1, ended=committed[:1], contended=[contended], conflicts=3),
            "n2": reply(2, ended=[committed[1], cancelled], contended=[contended], conflicts=4, recovered=1),
        }
    )


def test_transaction_view_combines_finished_transactions_and_conflicts_from_all_nodes() -> None:
    found = view_of_ended_transactions()
    assert [(row.id, row.ending, row.locked_ms, row.partitions) for row in found.ended] == [
        (SECOND.hex(), "cancelled", 9, (2,)),
        (FIRST.hex(), "committed", 2, (1, 2)),
    ]
    assert [(row.item.table, row.conflicts) for row in found.contended] == [("Music", 6)]
    assert (found.conflicts, found.recovered) == (7, 1)


def test_transactions_view_serializes_to_plain_json() -> None:
    shown = orjson.loads(orjson.dumps(view_of_ended_transactions().to_json()))
    assert shown["contended"] == [
        {"item": {"region": "eu", "table": "Music", "key": {"artist": {"S": "Nina"}}, "key_hex": "01"}, "conflicts": 6}
    ]
    assert (shown["stalled"], shown["open"]) == (0, [])


def test_transaction_list_shows_table_names_and_hides_system_transactions() -> None:
    job = pb.ItemPlace(region=SYSTEM_REGION, table="jobs")
    report = reply(
        1,
        open=[pb.OpenTransaction(id=SECOND, first_items=[job])],
        ended=[
            pb.EndedTransaction(id=FIRST, partition=1, tables=[ITEM]),
            pb.EndedTransaction(id=FIRST, partition=2, tables=[ITEM, pb.ItemPlace(table_id=9)]),
            pb.EndedTransaction(id=SECOND, partition=1, tables=[job]),
        ],
        contended=[pb.ContendedItem(item=job, conflicts=2)],
        conflicts=2,
    )
    found = view_of({"n1": report})
    assert [(row.id, row.tables) for row in found.ended] == [(FIRST.hex(), ("(deleted)", "Music"))]
    assert (found.open, found.contended, found.conflicts) == ((), (), 0)
