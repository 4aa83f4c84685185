"""A transaction's outcome follows from the votes of its partitions."""

import itertools

import pytest

from topology.base.transaction_outcome import commit_time, new_id, start_time_of
from wire import data_pb2

pytestmark = pytest.mark.unit


def vote_response(vote: int, time: int = 0) -> data_pb2.TransactionAnswer:
    return data_pb2.TransactionAnswer(vote=vote, time=time)


YES, NO, APPLIED = data_pb2.VOTE_YES, data_pb2.VOTE_NO, data_pb2.VOTE_APPLIED


@pytest.mark.parametrize(
    ("votes", "time"),
    [
        ([vote_response(YES, time=5), vote_response(YES, time=9), vote_response(YES, time=7)], 10),
        ([vote_response(YES, time=5), None, vote_response(YES, time=7)], None),
        ([None, None, None], None),
        ([vote_response(YES, time=5), None, vote_response(NO)], 0),
        ([vote_response(YES, time=5), None, vote_response(APPLIED, time=12)], 12),
        ([vote_response(APPLIED, time=12)], 12),
    ],
)
def test_commit_time_does_not_depend_on_the_order_of_votes(
    votes: list[data_pb2.TransactionAnswer | None], time: int
) -> None:
    known = [(partition, vote) for partition, vote in enumerate(votes) if vote is not None]
    for order in itertools.permutations(known):
        assert commit_time(dict(order), range(len(votes))) == time


def test_transaction_id_contains_its_start_time() -> None:
    assert start_time_of(new_id(77, b"12345678")) == 77
    with pytest.raises(ValueError, match="8 bytes"):
        new_id(77, b"123")
