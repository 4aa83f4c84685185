"""Whether every partition takes writes: what is asked, who shares the answer, and how it is said."""

from __future__ import annotations

import pytest

from router import limits
from router.routing.pending import Failure, Pending
from router.routing.write_check import WriteCheck, reason_of
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit


class Port:
    """Keeps what is submitted until the test answers it."""

    def __init__(self) -> None:
        self.asked: dict[int, Pending] = {}

    def submit(self, pending: Pending) -> None:
        assert pending.kind == pb.GET_STRONG
        assert pending.deadline_s == 100 + limits.WRITE_CHECK_MS / 1000
        self.asked[pending.partition] = pending

    def deadline_in_s(self, delay_ms: int) -> float:
        return 100 + delay_ms / 1000


def test_all_partitions_and_the_catalog_are_asked_and_the_round_is_shared() -> None:
    port, told = Port(), list[str]()
    check = WriteCheck(port, lambda: [1, 2])
    check.run(told.append)
    first = dict(port.asked)
    assert sorted(first) == [0, 1, 2]
    check.run(told.append)
    assert port.asked == first, "one round at a time"
    for pending in (first[0], first[1]):
        pending.complete(pb.Result(status=pb.OK))
    assert told == []
    first[2].give_up(Failure.NOT_DONE)
    assert told == ["cannot reach a majority for partition 2"] * 2
    check.run(told.append)
    assert port.asked[0] is not first[0], "the next question is a new one"
    for pending in port.asked.values():
        pending.complete(pb.Result(status=pb.OK))
    assert told[2:] == [""]


def test_a_full_queue_is_load_and_no_illness() -> None:
    port, told = Port(), list[str]()
    WriteCheck(port, lambda: [1]).run(told.append)
    for pending in port.asked.values():
        pending.give_up(Failure.OVERLOADED)
    assert told == [""]


def test_without_a_catalog_nobody_is_asked() -> None:
    port, told = Port(), list[str]()
    WriteCheck(port, list).run(told.append)
    assert (told, port.asked) == (["has no catalog yet"], {})


@pytest.mark.parametrize(
    ("lost", "reason"),
    [
        ([], ""),
        ([0, 1, 2, 3], "cannot reach a majority"),
        ([0], "cannot reach a majority for the catalog"),
        ([3, 1], "cannot reach a majority for partitions 1, 3"),
        ([2, 0], "cannot reach a majority for the catalog and partition 2"),
    ],
)
def test_the_reason_names_what_is_lost(lost: list[int], reason: str) -> None:
    assert reason_of(lost, [0, 1, 2, 3]) == reason
