"""A node's part in a comparison of running replicas: one log index, bounded pages, and bounded open comparisons."""

import asyncio
from collections.abc import Iterator
from types import SimpleNamespace

import pytest
from changing_catalog import records_of

from node.machine.entries import LOG_ENTRY_VERSION
from node.machine.state import PartitionState
from node.monitoring import comparison
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from runtime.clock import SystemClock
from runtime.hybrid_clock import HybridClock
from wire import catalog_pb2, log_pb2
from wire import data_pb2 as pb

pytestmark = pytest.mark.unit

TABLE_ID = 5


class Node:
    def __init__(self, runner: asyncio.Runner) -> None:
        self.runner, self.role = runner, "follower"
        self.state = PartitionState(MemoryStore(), 1, HybridClock(SystemClock()))
        follower = SimpleNamespace(delayed_commits=SimpleNamespace(delay_s=0))
        group = SimpleNamespace(status=lambda: SimpleNamespace(role=self.role), follower=follower)
        replicas = {1: SimpleNamespace(state=self.state, group=group)}
        self.host = SimpleNamespace(settings=SimpleNamespace(node_id="n1"), replicas=replicas)
        self.service = comparison.ComparisonService(self.host, "cluster", SystemClock())

    def apply(self, *keys: bytes, comparison_ids: tuple[int, ...] = ()) -> int:
        mutations = [log_pb2.Mutation(table_id=TABLE_ID, key=key, item=b"item") for key in keys]
        entry = log_pb2.LogEntry(version=LOG_ENTRY_VERSION, mutations=mutations, comparison_ids=comparison_ids)
        self.state.apply(self.state.applied_index + 1, entry.SerializeToString())
        return self.state.applied_index

    def call(self, step: pb.CompareStep, comparison_id: int = 1) -> pb.CompareReply:
        request = pb.CompareRequest(partition=1, comparison_id=comparison_id, step=step)
        return self.runner.run(self.service.compare(request, None))


@pytest.fixture
def node() -> Iterator[Node]:
    with asyncio.Runner() as runner:
        yield Node(runner)


def test_pages_show_the_state_as_of_the_first_entry_with_the_id(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(comparison, "PAGE_ROWS_MAX", 1)
    assert node.call(pb.COMPARE_OPEN).index == 0
    node.apply(b"before")
    index = node.apply(b"with", comparison_ids=(9, 1))
    node.apply(b"after", comparison_ids=(1,))
    node.state.write_batch_now()
    assert node.call(pb.COMPARE_OPEN).index == index
    pages = [node.call(pb.COMPARE_READ) for _ in range(4)]
    keys = [[keyspace.without_table(row.key) for row in page.rows] for page in pages]
    assert keys == [[b""], [b"before"], [b"with"], []]
    assert [page.is_last for page in pages] == [False, False, False, True]


def test_node_pauses_between_pages_in_proportion_to_their_cost(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s, pauses_s = 0.0, []

    def monotonic() -> float:
        nonlocal now_s
        now_s += comparison.PAGE_S_MAX
        return now_s

    async def sleep(seconds: float) -> None:
        nonlocal now_s
        now_s += seconds
        pauses_s.append(seconds)

    node.service = comparison.ComparisonService(node.host, "cluster", SimpleNamespace(monotonic=monotonic))
    node.call(pb.COMPARE_OPEN)
    node.apply(b"a", b"b", b"c", comparison_ids=(1,))
    with monkeypatch.context() as patched:
        patched.setattr(asyncio, "sleep", sleep)
        pages = [node.call(pb.COMPARE_READ) for _ in range(2)]
    assert len(pages[0].rows) == 1
    assert sum(pauses_s) >= comparison.PAGE_S_MAX / comparison.LOOP_SHARE_MAX


def test_open_comparisons_are_limited_until_one_is_closed(node: Node) -> None:
    for comparison_id in range(comparison.COMPARISONS_MAX):
        assert not node.call(pb.COMPARE_OPEN, comparison_id).problem
    assert "comparisons are open" in node.call(pb.COMPARE_OPEN, 100).problem
    node.call(pb.COMPARE_CLOSE, 0)
    assert not node.call(pb.COMPARE_OPEN, 100).problem


def test_idle_comparison_expires(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(comparison, "IDLE_S_MAX", 0)
    node.call(pb.COMPARE_OPEN, 1)
    node.call(pb.COMPARE_OPEN, 2)
    node.apply(comparison_ids=(1,))
    node.runner.run(asyncio.sleep(0.001))
    assert "expired" in node.call(pb.COMPARE_READ, 1).problem
    assert node.state.awaited_comparisons == {}


def test_rebuilding_replica_refuses_a_comparison(node: Node) -> None:
    node.role = "rebuilding"
    assert "rebuilt" in node.call(pb.COMPARE_OPEN).problem


def test_names_contain_no_key_material(node: Node) -> None:
    secret = b"SECRET"
    table = {"name": "Music", "hash_key": secret, "key": {"data_key": secret}, "indexes": [{"hash_key": secret}]}
    node.host.catalog_records = records_of(catalog_pb2.Catalog(tables=[table], encryption={"secret": secret}))
    reply = node.call(pb.COMPARE_NAMES)
    assert reply.names.tables[0].name == "Music"
    assert secret not in reply.SerializeToString()
