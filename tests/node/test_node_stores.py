"""The contract of replication.ports.Store, tested against both RocksDB and the in-memory store."""

import random
import time
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from property_tests import examples

from node.storage.errors import StoreError
from node.storage.in_memory import MemoryStore, StateSums
from node.storage.rocks import RocksStore
from replication.ports import Family, Store
from runtime.clock import SystemClock

pytestmark = pytest.mark.integration

SMALL = {"memtable_bytes": 1 << 20, "block_cache_bytes": 1 << 20}


def open_rocks(directory: Path) -> RocksStore:
    return RocksStore(directory, **SMALL)


@pytest.fixture(params=["rocks", "memory"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Store]:
    store: Store = open_rocks(tmp_path / "store") if request.param == "rocks" else MemoryStore()
    yield store
    store.close()


def all_pairs(store: Store, family: Family = Family.DATA) -> list[tuple[bytes, bytes]]:
    return list(store.scan(family, b"", b"\xff" * 20))


def write(store: Store, *pairs: tuple[bytes, bytes], family: Family = Family.DATA) -> None:
    for key, value in pairs:
        store.put(family, key, value)
    store.write_batch()


def test_writes_are_invisible_until_their_batch_is_committed(store: Store) -> None:
    write(store, (b"k", b"old"), (b"gone", b"1"), (b"range", b"1"))
    store.put(Family.DATA, b"k", b"new")
    store.delete(Family.DATA, b"gone")
    store.delete_range(Family.DATA, b"ra", b"rb")
    assert store.get(Family.DATA, b"k") == b"old"
    assert all_pairs(store) == [(b"gone", b"1"), (b"k", b"old"), (b"range", b"1")]
    assert store.write_batch()
    assert all_pairs(store) == [(b"k", b"new")]


def test_an_empty_batch_is_not_written(store: Store) -> None:
    assert not store.write_batch()
    write(store, (b"k", b"v"))
    assert not store.write_batch()


def test_an_absent_key_has_no_value(store: Store) -> None:
    assert store.get(Family.DATA, b"k") is None


def test_same_key_is_independent_in_each_column_family(store: Store) -> None:
    for family in Family:
        store.put(family, b"k", family.name.encode())
    store.write_batch()
    store.delete(Family.LOG, b"k")
    store.write_batch()
    assert [store.get(family, b"k") for family in Family] == [None, b"DATA", b"META", b"OUTBOX", b"HISTORY"]


def test_an_empty_value_is_stored_and_differs_from_an_absent_key(store: Store) -> None:
    write(store, (b"k", b""))
    assert store.get(Family.DATA, b"k") == b""
    assert all_pairs(store) == [(b"k", b"")]


def test_within_a_batch_the_later_operation_wins(store: Store) -> None:
    store.put(Family.DATA, b"a", b"1")
    store.delete(Family.DATA, b"a")
    store.put(Family.DATA, b"b", b"1")
    store.delete_range(Family.DATA, b"a", b"c")
    store.put(Family.DATA, b"b", b"2")
    store.write_batch()
    assert all_pairs(store) == [(b"b", b"2")]


def test_scan_and_delete_range_exclude_the_end_key(store: Store) -> None:
    write(store, *((bytes([number]), b"v") for number in range(6)))
    store.delete_range(Family.DATA, b"\x01", b"\x03")
    store.write_batch()
    assert [key for key, _ in all_pairs(store)] == [b"\x00", b"\x03", b"\x04", b"\x05"]
    assert [key for key, _ in store.scan(Family.DATA, b"\x01", b"\x05")] == [b"\x03", b"\x04"]


def test_a_scan_returns_keys_in_byte_order(store: Store) -> None:
    keys = [b"\x00", b"\x00\x00", b"\x7f", b"\x80", b"\xff", b"\xff\x00", b"a", b"aa", b"b"]
    write(store, *((key, b"v") for key in reversed(keys)))
    assert [key for key, _ in all_pairs(store)] == sorted(keys)


def test_scan_ignores_writes_made_after_it_was_opened(store: Store) -> None:
    write(store, *((b"%02d" % number, b"old") for number in range(20)))
    scan = store.scan(Family.DATA, b"00", b"99")
    store.delete_range(Family.DATA, b"05", b"10")
    write(store, (b"03", b"new"), (b"99", b"new"), (b"005", b"new"))
    assert list(scan) == [(b"%02d" % number, b"old") for number in range(20)]


def test_a_started_scan_ignores_later_writes(store: Store) -> None:
    write(store, *((b"%03d" % number, b"old") for number in range(100)))
    scan = store.scan(Family.DATA, b"000", b"999")
    first = [next(scan) for _ in range(10)]
    for number in range(100):
        write(store, (b"%03d" % number, b"new"))
    store.sync()
    assert first + list(scan) == [(b"%03d" % number, b"old") for number in range(100)]


def test_store_stays_readable_after_an_unfinished_scan_is_discarded(store: Store) -> None:
    write(store, (b"a", b"1"), (b"b", b"2"))
    scan = store.scan(Family.DATA, b"", b"z")
    next(scan)
    del scan
    assert all_pairs(store) == [(b"a", b"1"), (b"b", b"2")]


def test_a_backward_scan_starts_at_the_end_of_its_range(store: Store) -> None:
    write(store, *((bytes([number]), b"v") for number in range(6)), (b"\x03\x00", b"v"))
    assert list(store.scan_back(Family.DATA, b"", b"\xff")) == all_pairs(store)[::-1]
    keys = [key for key, _ in store.scan_back(Family.DATA, b"\x01", b"\x04")]
    assert keys == [b"\x03\x00", b"\x03", b"\x02", b"\x01"]
    assert [key for key, _ in store.scan_back(Family.DATA, b"\x02\x00", b"\x03\x00")] == [b"\x03"]
    assert list(store.scan_back(Family.DATA, b"\x02\x00", b"\x03")) == []
    assert list(store.scan_back(Family.LOG, b"", b"\xff")) == []


def test_a_backward_scan_ignores_later_writes(store: Store) -> None:
    write(store, *((b"%03d" % number, b"old") for number in range(100)))
    scan = store.scan_back(Family.DATA, b"000", b"999")
    write(store, (b"9985", b"new"), (b"050", b"new"))
    first = [next(scan) for _ in range(10)]
    store.delete_range(Family.DATA, b"000", b"080")
    store.write_batch()
    assert first + list(scan) == [(b"%03d" % number, b"old") for number in reversed(range(100))]


OPERATIONS = st.lists(
    st.tuples(st.sampled_from(["put", "delete", "range", "write"]), st.binary(max_size=2), st.binary(max_size=2)),
    max_size=30,
)


@settings(max_examples=examples(40), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(OPERATIONS)
def test_rocksdb_and_memory_stores_agree_after_the_same_operations(
    tmp_path_factory: pytest.TempPathFactory, operations: list[tuple[str, bytes, bytes]]
) -> None:
    rocks, memory = open_rocks(tmp_path_factory.mktemp("twin")), MemoryStore()
    try:
        for kind, first, second in operations:
            for store in (rocks, memory):
                if kind == "put":
                    store.put(Family.DATA, first, second)
                elif kind == "delete":
                    store.delete(Family.DATA, first)
                elif kind == "range":
                    store.delete_range(Family.DATA, min(first, second), max(first, second))
                else:
                    store.write_batch()
        assert all_pairs(rocks) == all_pairs(memory)
        assert rocks.write_batch() == memory.write_batch()
        assert all_pairs(rocks) == all_pairs(memory)
        for start, end in pairwise(sorted({b"", b"\xff" * 20, *(first for _, first, _ in operations)})):
            backward = list(rocks.scan_back(Family.DATA, start, end))
            assert backward == list(memory.scan_back(Family.DATA, start, end))
            assert backward == list(rocks.scan(Family.DATA, start, end))[::-1]
    finally:
        rocks.close()


# ---------------------------------------------------------------------------------------------- durability
def test_reopened_rocksdb_store_keeps_committed_batches_and_drops_pending_writes(tmp_path: Path) -> None:
    store = open_rocks(tmp_path)
    write(store, (b"written", b"1"))
    store.sync()
    write(store, (b"log", b"2"), family=Family.LOG)
    store.put(Family.DATA, b"unwritten", b"3")
    store.close()
    reopened = open_rocks(tmp_path)
    assert all_pairs(reopened) == [(b"written", b"1")]
    assert all_pairs(reopened, Family.LOG) == [(b"log", b"2")]
    reopened.close()


def cached_after_flushes(directory: Path, family: Family) -> int:
    """Return the size of the block cache after writing 3 MiB through a memtable of 1 MiB, without any reads."""
    store = RocksStore(directory, memtable_bytes=1 << 20, block_cache_bytes=32 << 20)
    rng = random.Random(1)
    for number in range(3 * 1024):
        write(store, (number.to_bytes(8, "big"), rng.randbytes(1024)), family=family)
    deadline = SystemClock.monotonic() + 30
    while store.is_flushing:
        assert SystemClock.monotonic() < deadline, "a memtable was not flushed"
        time.sleep(0.01)
    cached = int(store.property_text(family, "block-cache-usage"))
    store.close()
    return cached


def test_rocksdb_caches_flushed_items_but_not_flushed_raft_log_entries(tmp_path: Path) -> None:
    assert cached_after_flushes(tmp_path / "data", Family.DATA) > 1 << 20
    assert cached_after_flushes(tmp_path / "log", Family.LOG) < 1 << 19


def test_rocksdb_directory_cannot_be_opened_twice(tmp_path: Path) -> None:
    store = open_rocks(tmp_path)
    with pytest.raises(StoreError, match="cannot open the store in"):
        open_rocks(tmp_path)
    store.close()


def test_rocksdb_store_reports_a_data_directory_that_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("in the way")
    with pytest.raises(StoreError, match="cannot create the data directory"):
        open_rocks(tmp_path / "file" / "store")


def store_with_batches(count: int) -> MemoryStore:
    """A store with one key for each of `count` written batches."""
    store = MemoryStore()
    for number in range(count):
        write(store, (b"%d" % number, b"v"))
    return store


@pytest.mark.parametrize("kept", [0, 1, 3])
def test_power_loss_keeps_the_synced_batches_and_a_prefix_of_the_rest(kept: int) -> None:
    store = store_with_batches(2)
    store.sync()
    for number in (2, 3, 4):
        write(store, (b"%d" % number, b"v"))
    store.put(Family.DATA, b"unwritten", b"v")
    survivor = store.crash(kept)
    assert [key for key, _ in all_pairs(survivor)] == [b"%d" % number for number in range(2 + kept)]
    assert survivor.unsynced_batches == 0


def test_power_loss_reverts_unsynced_deletions() -> None:
    store = store_with_batches(3)
    store.sync()
    store.delete_range(Family.DATA, b"0", b"2")
    store.write_batch()
    assert [key for key, _ in all_pairs(store.crash())] == [b"0", b"1", b"2"]
    assert [key for key, _ in all_pairs(store.crash(batches_kept=1))] == [b"2"]


def test_sync_persists_only_the_batches_written_before_it_started() -> None:
    store = store_with_batches(2)
    covered = store.unsynced_batches
    write(store, (b"late", b"v"))
    store.sync_first(covered)
    assert [key for key, _ in all_pairs(store.crash())] == [b"0", b"1"]
    assert store.unsynced_batches == 1


def test_simulated_crash_returns_an_independent_copy_of_the_store() -> None:
    store = store_with_batches(2)
    survivor = store.crash(batches_kept=2)
    write(store, (b"more", b"v"))
    assert [key for key, _ in all_pairs(survivor)] == [b"0", b"1"]


def test_torn_wal_keeps_only_complete_batches() -> None:
    store = MemoryStore()
    sizes = []
    for number in range(3):
        before = store.unsynced_bytes
        store.put(Family.DATA, b"%da" % number, b"v" * 10 * number)
        store.put(Family.DATA, b"%db" % number, b"v")
        store.write_batch()
        sizes.append(store.unsynced_bytes - before)
    assert sizes[0] < sizes[1] < sizes[2]
    ends = [0, sizes[0], sizes[0] + sizes[1], sum(sizes)]
    for journal_bytes in range(sum(sizes) + 1):
        complete_batches = sum(end <= journal_bytes for end in ends[1:])
        assert store.batches_within(journal_bytes) == complete_batches
    survivor = store.crash(store.batches_within(ends[2] - 1))
    assert [key for key, _ in all_pairs(survivor)] == [b"0a", b"0b"]


def test_a_full_disk_rejects_a_batch_atomically_and_keeps_earlier_batches() -> None:
    store = store_with_batches(1)
    store.is_full = True
    store.put(Family.DATA, b"1", b"v")
    store.put(Family.DATA, b"2", b"v")
    with pytest.raises(StoreError, match="No space left"):
        store.write_batch()
    survivor = store.crash(batches_kept=1)
    assert survivor.is_full
    survivor.is_full = False
    write(survivor, (b"3", b"v"))
    assert [key for key, _ in all_pairs(survivor)] == [b"0", b"3"]


def test_incremental_checksums_stay_correct_after_writes_deletes_and_crashes() -> None:
    rng = random.Random(5)

    def new_store() -> MemoryStore:
        return MemoryStore(StateSums((Family.DATA, Family.OUTBOX), 1))

    def recomputed_sums(store: MemoryStore) -> dict[bytes, int]:
        other = new_store()
        for family in (Family.DATA, Family.OUTBOX):
            for key, value in store.scan(family, b"", b"\xff"):
                other.put(family, key, value)
        other.write_batch()
        assert other.sums is not None
        return {prefix: other.sums.of(prefix) for prefix in (b"a", b"b")}

    store = new_store()
    for _ in range(300):
        family = rng.choice((Family.DATA, Family.OUTBOX, Family.LOG))
        key = rng.choice((b"a", b"b")) + b"%02d" % rng.randrange(30)
        if rng.random() < 0.7:
            store.put(family, key, b"%d" % rng.randrange(5))
        elif rng.random() < 0.5:
            store.delete(family, key)
        else:
            store.delete_range(family, key, key[:1] + b"99")
        if rng.random() < 0.3:
            store.write_batch()
        if rng.random() < 0.05:
            store.sync_first(rng.randint(0, store.unsynced_batches))
        if rng.random() < 0.05:
            store = store.crash(rng.randint(0, store.unsynced_batches))
        store.write_batch()
        assert store.sums is not None
        assert {prefix: store.sums.of(prefix) for prefix in (b"a", b"b")} == recomputed_sums(store)


def test_equal_rows_under_different_key_prefixes_have_equal_checksums() -> None:
    sums = StateSums((Family.DATA,), 1)
    store = MemoryStore(sums)
    write(store, (b"a1", b"v"), (b"b1", b"v"))
    assert sums.of(b"a") == sums.of(b"b") != 0
    write(store, (b"b2", b"v"))
    assert sums.of(b"a") != sums.of(b"b")


def test_store_snapshot_can_be_scanned_repeatedly_without_seeing_later_writes(store: Store) -> None:
    write(store, (b"a", b"1"), (b"b", b"1"), (b"z", b"1"))
    scan = store.freeze(Family.DATA)
    store.delete_range(Family.DATA, b"a", b"b")
    write(store, (b"b", b"2"), (b"c", b"2"))
    assert list(scan(b"b", b"z")) == [(b"b", b"1")]
    assert list(scan(b"a", b"z")) == [(b"a", b"1"), (b"b", b"1")]
