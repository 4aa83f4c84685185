"""Which replica a comparison blames, and that it never reports agreement for rows that it has not compared."""

from dataclasses import dataclass, field

import pytest

from cli.inspection.agreement import compare_stores
from cli.inspection.comparisons import partition_lines
from cli.inspection.reading import SalvageReader
from local.clients import replica_comparison
from local.clients.replica_comparison import DIFFERENCES_MAX, PartitionComparison
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from replication.ports import Family
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit

NODES = ("n1", "n2", "n3")
INDEX = 7
ROWS = {b"a": b"1", b"b": b"2", b"c": b"3"}
UNDECIDED = "cannot tell which replica is right"


@dataclass
class FakeNode:
    """Returns one row in each page."""

    rows: dict[bytes, bytes] = field(default_factory=lambda: ROWS)
    index: int = INDEX
    failed_proposals: int = 0
    pages_max: int = 10_000
    is_down: bool = False
    pages: int = 0
    is_open: bool = False

    def call(self, step: pb.CompareStep) -> pb.CompareReply:
        self.is_open = step == pb.COMPARE_OPEN or (self.is_open and step != pb.COMPARE_CLOSE)
        if self.is_down or self.pages == self.pages_max:
            return pb.CompareReply(problem="no connection")
        if step == pb.COMPARE_PROPOSE and self.failed_proposals:
            self.failed_proposals -= 1
            return pb.CompareReply(problem="the node is not the leader")
        if step != pb.COMPARE_READ:
            return pb.CompareReply(index=self.index)
        keys = sorted(self.rows)[self.pages : self.pages + 1]
        self.pages += 1
        return pb.CompareReply(rows=[pb.RowDigest(key=key, digest=self.rows[key]) for key in keys], is_last=not keys)


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replica_comparison, "_attempts", lambda _timeout_s: range(3))


def compare(**special: FakeNode) -> PartitionComparison:
    nodes = {name: special.get(name) or FakeNode() for name in NODES}
    result = replica_comparison.compare_replicas(1, NODES, lambda name, step: nodes[name].call(step))
    assert not any(node.is_open for node in nodes.values())
    return result


def text_of(result: PartitionComparison) -> str:
    return "\n".join(partition_lines(result, "trizone {}".format))


def outvoted(result: PartitionComparison) -> list[str]:
    return [name for name, found in result.replicas.items() if found.is_outvoted]


@pytest.mark.parametrize("name", NODES)
@pytest.mark.parametrize(
    "rows", [ROWS | {b"b": b"x"}, ROWS | {b"z": b"4"}, {b"a": b"1", b"b": b"2"}], ids=["changed", "extra", "missing"]
)
def test_running_replica_that_differs_from_the_majority_is_named(name: str, rows: dict[bytes, bytes]) -> None:
    result = compare(**{name: FakeNode(rows)})
    assert [node for node, found in result.replicas.items() if not found.agrees] == outvoted(result) == [name]
    assert len(result.replicas[name].differences) == 1
    assert f"trizone stop {name}`, then" in text_of(result)


@pytest.mark.parametrize("third", [{"is_down": True}, {"rows": ROWS | {b"b": b"y"}}], ids=["down", "different"])
def test_no_replica_is_blamed_without_a_majority(third: dict) -> None:
    result = compare(n2=FakeNode(ROWS | {b"b": b"x"}), n3=FakeNode(**third))
    assert not any(found.agrees for found in result.replicas.values())
    assert outvoted(result) == []
    assert UNDECIDED in text_of(result)


@pytest.mark.parametrize("failure", [{"is_down": True}, {"index": 0}, {"index": INDEX + 1}, {"pages_max": 1}], ids=str)
def test_replica_that_fails_is_not_compared_and_the_others_still_are(failure: dict) -> None:
    result = compare(n1=FakeNode(**failure))
    assert not result.agrees
    assert "n1 NOT COMPARED" in text_of(result)
    assert [(result.replicas[name].agrees, result.replicas[name].rows) for name in NODES[1:]] == [(True, len(ROWS))] * 2


def test_last_remaining_replica_does_not_agree_with_itself() -> None:
    assert text_of(compare(n1=FakeNode(pages_max=1), n2=FakeNode(pages_max=2))).count("NOT COMPARED") == len(NODES)


def test_proposal_is_retried_until_the_partition_has_a_leader() -> None:
    assert compare(**{name: FakeNode(failed_proposals=2) for name in NODES}).agrees
    leaderless = compare(**{name: FakeNode(failed_proposals=100) for name in NODES})
    assert text_of(leaderless).count("NOT COMPARED: the partition has no leader") == len(NODES)


def test_differences_beyond_the_limit_are_only_counted() -> None:
    extra = {b"z%d" % number: b"" for number in range(DIFFERENCES_MAX + 5)}
    found = compare(n3=FakeNode(ROWS | extra)).replicas["n3"]
    assert (len(found.differences), found.unlisted) == (DIFFERENCES_MAX, 5)


def stopped_store(item: bytes) -> SalvageReader:
    store = MemoryStore()
    store.put(Family.META, keyspace.applied_key(1), keyspace.encode_applied((INDEX, 1, 1)))
    store.put(Family.DATA, keyspace.prefix(1, 1) + keyspace.item_key(1, b"key"), item)
    store.write_batch()
    return SalvageReader(store, (), lambda _: None)


@pytest.mark.parametrize("altered", NODES)
def test_altered_stopped_replica_is_never_the_reference(altered: str) -> None:
    result = compare_stores({name: stopped_store(b"x" if name == altered else b"y") for name in NODES}, 1)
    assert [name for name, found in result.replicas.items() if not found.agrees] == outvoted(result) == [altered]


def test_two_stopped_replicas_that_differ_are_undecided() -> None:
    assert UNDECIDED in text_of(compare_stores({"n1": stopped_store(b"x"), "n2": stopped_store(b"y")}, 1))
