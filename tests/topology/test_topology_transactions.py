"""What becomes of a transaction, by the votes of its partitions."""

from __future__ import annotations

import itertools

import pytest

from topology.base.transaction_outcome import commit_time, new_id, start_time_of
from wire import data_pb2

pytestmark = pytest.mark.unit


def answer(vote: int, time: int = 0) -> data_pb2.TransactionAnswer:
    return data_pb2.TransactionAnswer(vote=vote, time=time)


YES, NO, APPLIED = data_pb2.VOTE_YES, data_pb2.VOTE_NO, data_pb2.VOTE_APPLIED


@pytest.mark.parametrize(
    ("votes", "time"),
    [
        ([answer(YES, 5), answer(YES, 9), answer(YES, 7)], 10),
        ([answer(YES, 5), None, answer(YES, 7)], None),
        ([None, None, None], None),
        ([answer(YES, 5), None, answer(NO)], 0),
        ([answer(YES, 5), None, answer(APPLIED, 12)], 12),
        ([answer(APPLIED, 12)], 12),
    ],
)
def test_everybody_who_asks_finds_the_same_time(votes: list[data_pb2.TransactionAnswer | None], time: int) -> None:
    known = [(partition, vote) for partition, vote in enumerate(votes) if vote is not None]
    for order in itertools.permutations(known):
        assert commit_time(dict(order), range(len(votes))) == time


def test_an_id_tells_when_its_transaction_began() -> None:
    assert start_time_of(new_id(77, b"12345678")) == 77
    with pytest.raises(ValueError, match="8 bytes"):
        new_id(77, b"123")
