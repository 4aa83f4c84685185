"""`trizone transactions`: its tables, and a node whose version does not support the request."""

import io

import pytest
from rich.console import Console

from cli.transactions import ROWS_SHOWN, tables
from topology.base.transaction_outcome import new_id
from topology.status.transaction_view import view_of
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


def shown(reply: pb.TransactionsReply) -> str:
    console = Console(file=io.StringIO(), width=220)
    for table in tables(view_of({"n1": reply})):
        console.print(table)
    return console.file.getvalue()


def test_stalled_transaction_shows_what_it_waits_for() -> None:
    item = pb.ItemPlace(region="eu", table="Music", key_json=b'{"artist":{"S":"[Nina]"}}')
    held = pb.OpenTransaction(
        id=new_id(1 << 16, b"12345678"), partition=1, partitions=[1, 4], locked_ms=2500, items=3, first_items=[item]
    )
    text = shown(pb.TransactionsReply(led_partitions=[1], open=[held]))
    stalled = "stalled: no response from a leader of partition 4"
    for part in ("2500", "1, 4", 'Music artist="[Nina]"', "and 2 more", stalled):
        assert part in text
    assert "recently ended" not in text


def test_long_list_of_ended_transactions_is_truncated_with_a_note() -> None:
    ended = [
        pb.EndedTransaction(
            id=new_id(number, b"12345678"), time=1, ended_at_ms=number, tables=[pb.ItemPlace(table="Music")]
        )
        for number in range(1, ROWS_SHOWN + 6)
    ]
    text = shown(pb.TransactionsReply(ended=ended))
    assert text.count("committed") == text.count("Music") == ROWS_SHOWN
    assert f"{ROWS_SHOWN} of {ROWS_SHOWN + 5} (--json shows all)" in text
