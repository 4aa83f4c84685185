"""The transactions of a cluster from what its nodes say: each once, and what nobody speaks for by name."""

from __future__ import annotations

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


def held(partition: int, locked_ms: int) -> pb.OpenTransaction:
    return pb.OpenTransaction(
        id=FIRST, partition=partition, partitions=[1, 2, 3], locked_ms=locked_ms, items=4, first_items=[ITEM]
    )


def test_a_transaction_of_several_partitions_is_one_row() -> None:
    found = view_of({"n1": reply(1, 3, open=[held(1, 80)]), "n2": reply(2, open=[held(2, 90)])})
    [row] = found.open
    assert (row.began_at_ms, row.locked_ms, row.items, row.is_stalled) == (1000, 90, 8, False)
    assert (row.partitions, row.locked_in, row.unheard) == ((1, 2, 3), (1, 2), ())
    assert (row.first_items[0].table_text, row.first_items[0].key_text) == ("Music", 'artist="Nina"')
    assert "none stalled" in found.summary


def test_what_it_waits_for_is_named() -> None:
    found = view_of({"n1": reply(1, 2, open=[held(1, STALLED_MS)]), "n2": "no connection"})
    assert (found.open[0].unheard, found.open[0].is_stalled, found.stalled) == ((3,), True, 1)
    assert found.silent == {"n2": "no connection"}


def ends() -> TransactionsView:
    committed = [
        pb.EndedTransaction(id=FIRST, partition=one, time=5, locked_ms=one, ended_at_ms=50 + one) for one in (1, 2)
    ]
    cancelled = pb.EndedTransaction(id=SECOND, partition=2, locked_ms=9, ended_at_ms=99)
    contended = pb.ContendedItem(item=ITEM, conflicts=3)
    return view_of(
        {
            "n1": reply(1, ended=committed[:1], contended=[contended], conflicts=3),
            "n2": reply(2, ended=[committed[1], cancelled], contended=[contended], conflicts=4, recovered=1),
        }
    )


def test_ends_and_conflicts_of_all_nodes_come_together() -> None:
    found = ends()
    assert [(one.id, one.ending, one.locked_ms, one.partitions) for one in found.ended] == [
        (SECOND.hex(), "cancelled", 9, (2,)),
        (FIRST.hex(), "committed", 2, (1, 2)),
    ]
    assert [(one.item.table, one.conflicts) for one in found.contended] == [("Music", 6)]
    assert (found.conflicts, found.recovered) == (7, 1)


def test_programs_get_plain_values() -> None:
    shown = orjson.loads(orjson.dumps(ends().to_json()))
    assert shown["contended"] == [
        {"item": {"region": "eu", "table": "Music", "key": {"artist": {"S": "Nina"}}, "key_hex": "01"}, "conflicts": 6}
    ]
    assert (shown["stalled"], shown["open"]) == (0, [])


def test_tables_are_named_and_internal_transactions_are_hidden() -> None:
    job = pb.ItemPlace(region=SYSTEM_REGION, table="jobs")
    told = reply(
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
    found = view_of({"n1": told})
    assert [(one.id, one.tables) for one in found.ended] == [(FIRST.hex(), ("(deleted)", "Music"))]
    assert (found.open, found.contended, found.conflicts) == ((), (), 0)
