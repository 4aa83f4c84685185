"""Vector searches stay exact across splits and encryption, and the checks of the vectors workload find defects."""

from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of
from scripted_cluster import ScriptedCluster

from dynamo.queries import search_filters
from node.indexing import changes
from node.machine.vector_cache import ReplicaBlocks
from router.operations.search_vectors import _PagePending, _SearchRun
from simulation.base.knobs import Encryption, Fault, Load
from simulation.base.scaled_limits import seed_limits
from simulation.base.table import key_item
from simulation.base.world import Violation
from simulation.faults.moves import Operator
from simulation.faults.splitter import Splitter
from simulation.workloads.indexes import BY_VALUE
from simulation.workloads.vectors import Search, Vectors
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.simulation

EVERYTHING = Search("nearest", [{"N": "1"}] * 4, 100, {})
PARENT = 1
INDEX_READS = {
    "SearchVectors": EVERYTHING._replace(top_k=1).members(),
    "Scan": {"IndexName": BY_VALUE},
    "Query": {
        "IndexName": BY_VALUE,
        "KeyConditionExpression": "v = :v",
        "ExpressionAttributeValues": {":v": {"S": "old"}},
    },
}


class SearchedCluster(ScriptedCluster):
    """One partition with the workload's ten fixed items. A page has one entry, and only MOVED reveals a split."""

    def __init__(self) -> None:
        super().__init__(
            partitions=1, splits=1, split_report_delay_s=1e6, search_page_entries=1, encryption=Encryption.KEY_LATER
        )
        self.vectors = Vectors(self.context, 1.0)

    def table(self) -> catalog_pb2.Table:
        return self.vectors._newest_table()

    async def search(self) -> bool:
        return await self.vectors.search(0, EVERYTHING, self.vectors.fixed)

    def start_encryption(self) -> None:
        self.start_workers()
        self.request("UpdateTable", TableName=Vectors.table, SSESpecification={"Enabled": True, "SSEType": "KMS"})

    def pages_in_flight(self) -> list[_PagePending]:
        states = [router.process.core.dispatcher.state for router in self.routers.values()]
        sent = [op for state in states for of_node in state._outstanding.values() for op in of_node.values()]
        return [operation for operation in sent if isinstance(operation, _PagePending)]

    def search_during_split(self, parent_entries: int) -> None:
        """Split after the third page. The parent keeps the first `parent_entries` entries."""
        for machine in self.machines.values():
            machine.compute_s = 0.2
        index_id = self.vectors.index_id(EVERYTHING.name)
        keys = [key for key, _ in self.machines["n1"].process.data_states()[PARENT].rows_after(index_id, b"")]
        search = self.spawn(self.search())
        self.run_until(lambda: any(page.part.start > keys[2] for page in self.pages_in_flight()))
        split = data_pb2.SplitRequest(partition=PARENT, first_hash=keys[parent_entries][:16])
        self.spawn(Splitter(self, Operator(self, self.world.randomness))._request_split(split))
        self.run_until(lambda: self.checks.ranges.children)
        (page,) = self.pages_in_flight()
        assert page.partition == PARENT
        assert keys[2] < page.part.start < keys[7]
        self.run_until(lambda: any(page.partition != PARENT for page in self.pages_in_flight()))
        self.run_until(search.done)
        assert search.result()


@pytest.fixture
def cluster() -> Iterator[SearchedCluster]:
    cluster = SearchedCluster()
    try:
        with seed_limits(cluster.knobs):
            cluster.start()
            cluster.complete(cluster.vectors.setup())
            cluster.poll_until(lambda: not cluster.vectors.pending_work())
            cluster.settle()
            yield cluster
    finally:
        cluster.end()


@pytest.mark.parametrize("parent_entries", [1, 8], ids=["behind the search", "ahead of the search"])
def test_a_search_returns_every_item_once_across_a_split(cluster: SearchedCluster, parent_entries: int) -> None:
    cluster.search_during_split(parent_entries)


def start_over(page: _PagePending, _failure: object) -> None:
    page.run.continue_at(page.run._range.start, page.ticket)


def end_early(page: _PagePending, _failure: object) -> None:
    page.run._respond(0.0)


@pytest.mark.rotating("simulation", separate=True)
@pytest.mark.parametrize(("defect", "found_as"), [(start_over, "repeats an item"), (end_early, "misses")])
def test_simulation_detects_a_search_that_repeats_or_misses_items_during_a_split(
    cluster: SearchedCluster, monkeypatch: Patch, defect: Any, found_as: str
) -> None:
    monkeypatch.setattr(_PagePending, "give_up", defect)
    with pytest.raises(Violation, match=found_as):
        cluster.search_during_split(8)


def test_searches_succeed_while_the_vector_index_is_rebuilt_for_encryption(cluster: SearchedCluster) -> None:
    async def search_until_encrypted() -> None:
        while cluster.table().encryption != catalog_pb2.ENCRYPTED:
            assert await cluster.search()

    before = {index.index_id for index in cluster.table().indexes if index.HasField("vector")}
    cluster.start_encryption()
    cluster.complete(search_until_encrypted())
    assert before.isdisjoint(index.index_id for index in cluster.table().indexes)


@pytest.mark.parametrize("action", INDEX_READS)
def test_index_reads_are_not_stale_while_a_table_is_being_encrypted(cluster: SearchedCluster, action: str) -> None:
    def read_through_each_router() -> list[Any]:
        """Return the response bodies, with None for each failure."""
        request = {"TableName": Vectors.table, "ReturnConsumedCapacity": "TOTAL", **INDEX_READS[action]}
        responses = [cluster.complete(cluster.clients.send(name, action, request, 30.0)) for name in cluster.routers]
        return [response.body if response.is_ok else None for response in responses]

    def item_count() -> int:
        return cluster.request("DescribeTable", TableName=Vectors.table)["Table"]["ItemCount"]

    assert item_count() == 10
    cluster.request("PutItem", TableName=Vectors.table, Item=key_item("indexed") | {"v": {"S": "old"}})
    cluster.poll_until(lambda: not cluster.vectors.pending_work())
    cluster.settle()
    complete = read_through_each_router()
    assert all(body.get("Items") or body["SearchResults"] for body in complete)

    lagging = min(cluster.machines.keys() - cluster.leaders().values())
    others = [name for name in cluster.machines if name != lagging]
    for name in others:
        cluster.cut(name, lagging)
    cluster.start_encryption()
    cluster.poll_until(lambda: cluster.table().encryption == catalog_pb2.ENCRYPTION_PURGING)
    assert read_through_each_router() == complete
    for name in others:
        cluster.machines[name].crash(power_loss=False, restart_after_s=1e6)
    assert not any(read_through_each_router())
    assert item_count() == 11, "approximate counts need no majority"

    # Once the table is encrypted, a single replica is enough again.
    cluster.network.heal_all()
    for name in others:
        cluster.machines[name].start()
    cluster.poll_until(lambda: cluster.table().encryption == catalog_pb2.ENCRYPTED)
    cluster.settle()
    for name in others:
        cluster.machines[name].crash(power_loss=False, restart_after_s=1e6)
    assert read_through_each_router() == complete


def bound_pages_by_the_best_match(patch: Patch) -> None:
    """Later pages return only what beats the best match so far, instead of the worst."""
    original = _SearchRun.continue_at

    def continue_at(self: _SearchRun, *arguments: Any) -> None:
        if len(self._best) == self._search.top_k:
            self._search.below = self._best[0][0]
        original(self, *arguments)

    patch.setattr(_SearchRun, "continue_at", continue_at)


def keep_outdated_vectors(patch: Patch) -> None:
    """A vector entry is not updated unless its key changes."""
    original = changes._differ
    patch.setattr(changes, "_differ", lambda before, after: not after.vector and original(before, after))


def compare_numbers_exactly(patch: Patch) -> None:
    """Filters do not round numbers to doubles."""
    patch.setattr(search_filters, "_comparable", lambda value: Decimal(value["N"]) if "N" in value else value["S"])


def keep_outdated_blocks(patch: Patch) -> None:
    """Changes to an index leave its cached blocks in place."""
    patch.setattr(ReplicaBlocks, "note_feeds", lambda _blocks, _feeds: None)


SHAPE = {"loads": (Load.VECTORS,), "faults": (Fault.KILL,), "overrides": {"faults_end_s": 3.0, "adds_index": False}}
CASES = [
    Defect(defect=keep_outdated_blocks, found_as="differ from a scan", **SHAPE),
    Defect(defect=bound_pages_by_the_best_match, found_as="a search misses", **SHAPE),
    Defect(defect=keep_outdated_vectors, found_as="a search (has the wrong result|misses)", **SHAPE),
    Defect(defect=compare_numbers_exactly, found_as="a search (has the wrong result|misses)", **SHAPE),
]


@pytest.mark.rotating("simulation", separate=True)
@pytest.mark.parametrize("case", CASES, ids=name_of)
def test_a_defect_in_vector_indexes_is_detected(monkeypatch: Patch, case: Defect) -> None:
    assert_detected(monkeypatch, case)
