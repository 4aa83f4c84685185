"""Read index: a read is confirmed only by a round that started after it arrived (dissertation 6.4)."""

from itertools import combinations

import pytest

from replication.raft.read_barrier import ReadBarriers

pytestmark = pytest.mark.unit


class Reads:
    """Barriers with named reads."""

    def __init__(self) -> None:
        self.barriers = ReadBarriers()
        self.results: dict[str, int | None] = {}

    def add(self, name: str, commit_index: int) -> None:
        self.barriers.add(commit_index, lambda index: self.results.__setitem__(name, index))

    def acknowledge(self, follower: str, round_number: int, needed: int = 1) -> None:
        quorums = list(combinations(("n2", "n3", "n4"), needed))
        for commit_index, callback in self.barriers.acknowledged(follower, round_number, quorums):
            callback(commit_index)


@pytest.fixture
def reads() -> Reads:
    return Reads()


def test_read_index_round_does_not_start_without_a_pending_read(reads: Reads) -> None:
    assert reads.barriers.start_round() is None


def test_one_heartbeat_round_confirms_all_earlier_reads(reads: Reads) -> None:
    reads.add("a", 4)
    reads.add("b", 5)
    assert reads.barriers.start_round() == 1
    reads.acknowledge("n2", 1)
    assert reads.results == {"a": 4, "b": 5}
    assert len(reads.barriers) == 0


def test_read_arriving_during_a_read_index_round_waits_for_the_next_round(reads: Reads) -> None:
    reads.add("early", 4)
    reads.barriers.start_round()
    reads.add("late", 6)
    assert reads.barriers.start_round() is None, "only one round may be in flight"
    reads.acknowledge("n2", 1)
    assert reads.results == {"early": 4}
    assert reads.barriers.start_round() == 2
    reads.acknowledge("n2", 2)
    assert reads.results == {"early": 4, "late": 6}


def test_later_heartbeat_round_also_confirms_earlier_pending_reads(reads: Reads) -> None:
    reads.add("a", 4)
    reads.barriers.start_round()
    reads.acknowledge("n2", 1)
    reads.add("b", 5)
    reads.barriers.start_round()
    reads.acknowledge("n3", 2)
    assert reads.results == {"a": 4, "b": 5}


def test_pending_read_completes_on_a_repeated_ack_after_the_quorum_shrinks(reads: Reads) -> None:
    # Four voters need two followers to confirm. Then one voter is removed, and the other follower stays silent.
    reads.add("a", 4)
    reads.barriers.start_round()
    reads.acknowledge("n2", 1, needed=2)
    reads.acknowledge("n2", 1, needed=1)
    assert reads.results == {"a": 4}


def test_duplicate_acknowledgements_count_once_towards_the_quorum(reads: Reads) -> None:
    reads.add("a", 4)
    reads.barriers.start_round()
    reads.acknowledge("n2", 1, needed=2)
    reads.acknowledge("n2", 1, needed=2)
    assert reads.results == {}
    reads.acknowledge("n3", 1, needed=2)
    assert reads.results == {"a": 4}


def test_read_is_not_confirmed_by_an_acknowledgement_sent_before_it_arrived(reads: Reads) -> None:
    reads.add("a", 4)
    reads.barriers.start_round()
    reads.acknowledge("n2", 1)
    reads.add("b", 5)
    reads.barriers.start_round()
    reads.acknowledge("n2", 1)
    reads.acknowledge("n3", 1)
    assert reads.results == {"a": 4}


def test_pending_reads_fail_when_the_leader_steps_down(reads: Reads) -> None:
    reads.add("a", 4)
    reads.barriers.start_round()
    reads.add("b", 5)
    for callback in reads.barriers.fail_all():
        callback(None)
    assert reads.results == {"a": None, "b": None}
    reads.barriers = ReadBarriers(reads.barriers.last_round)
    reads.add("c", 9)
    reads.acknowledge("n2", 1)
    assert "c" not in reads.results
    assert reads.barriers.start_round() == 2
    reads.acknowledge("n2", 2)
    assert reads.results["c"] == 9
