"""Cached vectors spare a search the scan, follow every change to the index, and stay within their memory."""

import math
import random
import struct
from collections.abc import Iterator

import orjson
import pytest
from node_support import stage_snapshot

from dynamo.vectors import encode_entry
from node.evaluation.search_pages import SearchReader
from node.machine.entries import LOG_ENTRY_VERSION, SPLIT_ENTRY_VERSION
from node.machine.state import PartitionState
from node.machine.vector_cache import IDLE_S_MIN, VectorCache
from node.storage.in_memory import MemoryStore
from runtime.clock import ManualClock
from runtime.hybrid_clock import HybridClock
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.unit

INDEX, MIB = 9, 1 << 20
# Eleven entries fill a block.
PADDING = {"S": "x" * 100_000}
EXPRESSIONS = orjson.dumps({"projection": "n", "names": None})


def key_of(number: int) -> bytes:
    return number.to_bytes(2) + bytes(14) + b"k"


class CountingStore(MemoryStore):
    rows_read = 0

    def scan_cached(self, *arguments) -> Iterator[tuple[bytes, bytes]]:
        for row in super().scan_cached(*arguments):
            self.rows_read += 1
            yield row


class Replica:
    """A partition with one vector index. The vector of entry `n` is `[n]`, unless it is overwritten."""

    def __init__(self, numbers: range, cache: VectorCache | None = None) -> None:
        self.store, self.clock, self.cache = CountingStore(), ManualClock(), cache or VectorCache(64 * MIB)
        self.state = PartitionState(self.store, 4, HybridClock(self.clock))
        self._sequence = 0
        self.feed({number: number for number in numbers})

    def apply(self, version: int = LOG_ENTRY_VERSION, *, writes_batch: bool = True, **fields) -> None:
        entry = log_pb2.LogEntry(version=version, **fields)
        self.state.apply(self.state.applied_index + 1, entry.SerializeToString())
        if writes_batch:
            self.state.write_batch_now()

    def feed(self, vectors: dict[int, float | None], *, writes_batch: bool = True) -> None:
        feed = log_pb2.IndexFeed(source=1)
        for number, element in vectors.items():
            self._sequence += 1
            change = feed.index_changes.add(index_id=INDEX, key=key_of(number), sequence=self._sequence)
            change.deleted = element is None
            if element is not None:
                change.item = encode_entry({"n": {"N": str(number)}, "p": PADDING}, "v", struct.pack("<f", element))
        self.apply(feeds=[feed], writes_batch=writes_batch)

    def reader(self, start: bytes = b"", end: bytes = b"") -> SearchReader:
        search = data_pb2.VectorSearch(distance="EUCLIDEAN", vector=bytes(4), top_k=1000, below=math.inf)
        request = data_pb2.RangeRead(start=start, end=end, search=search)
        operation = data_pb2.Operation(table_id=INDEX, range=request, expressions=EXPRESSIONS)
        return SearchReader(self.state, operation, self.clock.monotonic, self.cache)

    def search(self, end: bytes = b"") -> dict[int, float]:
        """Read all pages as a router does, and return the vector of each entry."""
        found, start, self.store.rows_read = [], b"", 0
        while start != b"\x00":
            reader = finished(self.reader(start, end))
            if reader.is_expensive:
                reader.evaluate()
            page = reader.page()
            matches = data_pb2.VectorMatches.FromString(page.items)
            assert page.scanned == len(matches.items)
            found += zip([int(orjson.loads(item)["n"]["N"]) for item in matches.items], matches.distances, strict=True)
            start = page.last_key + b"\x00"
        assert len(dict(found)) == len(found), "no entry is returned twice"
        return dict(found)


def finished(reader: SearchReader) -> SearchReader:
    while not reader.is_done:
        reader.step(1)
    return reader


def unchanged(numbers: range) -> dict[int, float]:
    return {number: number for number in numbers}


def test_repeated_search_rereads_only_the_block_of_vectors_that_changed() -> None:
    replica = Replica(range(44))
    assert (replica.search(), replica.store.rows_read) == (unchanged(range(44)), 44)
    assert (replica.search(), replica.store.rows_read) == (unchanged(range(44)), 0)
    replica.feed({15: 0.5})
    assert (replica.search(), replica.store.rows_read) == (unchanged(range(44)) | {15: 0.5}, 11)


def test_a_page_from_the_cache_has_the_same_size_limit_as_one_from_the_store() -> None:
    replica = Replica(range(44))
    replica.search()
    assert finished(replica.reader()).page().scanned == 11


def test_cache_stays_correct_and_unfragmented_under_random_writes() -> None:
    rng, expected = random.Random(1), unchanged(range(0, 400, 20))
    replica = Replica(range(0, 400, 20))
    for _ in range(80):
        change = {rng.randrange(400): rng.randrange(9)} if rng.random() < 0.8 else {rng.choice([*expected]): None}
        replica.feed(change)
        expected = {number: element for number, element in (expected | change).items() if element is not None}
        assert replica.search() == expected
    assert len(replica.state.vector_blocks.blocks) <= len(expected) / 4
    assert replica.cache.size_bytes == sum(block.size_bytes for block in replica.state.vector_blocks.blocks)


def test_block_modified_during_a_read_is_not_cached() -> None:
    replica = Replica(range(5))
    reader = replica.reader()
    reader.step(1)
    replica.feed({0: 7})
    finished(reader)
    assert replica.search()[0] == 7


def test_search_during_a_pending_write_does_not_cache_stale_vectors() -> None:
    replica = Replica(range(5))
    replica.feed({0: 7}, writes_batch=False)
    assert replica.search()[0] == 0
    replica.state.write_batch_now()
    assert replica.search()[0] == 7


def test_concurrent_vector_searches_populate_the_cache() -> None:
    replica = Replica(range(20))
    first, second = replica.reader(), replica.reader()
    first.step(1)
    second.step(1)
    following = replica.reader(finished(first).page().last_key + b"\x00")
    following.step(1)
    finished(second)
    finished(following)
    assert (replica.search(), replica.store.rows_read) == (unchanged(range(20)), 0)


def test_cached_vector_search_respects_the_requested_key_range() -> None:
    replica, end = Replica(range(0, 600, 20)), key_of(300)[:15] + b"\x01"
    for _ in range(2):
        assert replica.search(end) == unchanged(range(0, 301, 20))
        assert replica.search() == unchanged(range(0, 600, 20))


def test_installing_a_raft_snapshot_replaces_the_cached_vectors() -> None:
    replica, leader = Replica(range(5)), Replica(range(3, 9))
    replica.search()
    stage_snapshot(leader.state, replica.state).commit(50)
    assert replica.search() == unchanged(range(5))
    replica.state.write_batch_now()
    assert replica.search() == unchanged(range(3, 9))


@pytest.mark.parametrize("event", ["split", "drop", "move"])
def test_cache_is_freed_when_the_index_is_dropped_or_the_partition_splits_or_moves(event: str) -> None:
    replica = Replica(range(20))
    replica.search()
    assert replica.cache.size_bytes > MIB
    if event == "split":
        replica.apply(SPLIT_ENTRY_VERSION, split=log_pb2.Split(child=5, first_hash=key_of(10)[:16]))
    elif event == "drop":
        replica.apply(drop_tables=[log_pb2.DropTable(table_id=INDEX)])
    else:
        replica.state.delete()
    assert replica.cache.size_bytes == 0


def test_a_full_cache_keeps_blocks_in_use_and_evicts_idle_ones() -> None:
    cache = VectorCache(5 * MIB // 2)
    large, other = Replica(range(43), cache), Replica(range(20), cache)
    large.search()
    assert (large.search(), large.store.rows_read) == (unchanged(range(43)), 21)
    other.clock.advance(IDLE_S_MIN)
    other.search()
    assert (other.search(), other.store.rows_read) == (unchanged(range(20)), 0)
    assert not large.state.vector_blocks.blocks
    assert cache.size_bytes <= 5 * MIB // 2
