"""The reads of a store that never wait for the disk: `get_cached` and `scan_cached`, and the `load` that they need."""

import os
import random
from contextlib import closing
from pathlib import Path

import pytest

from node.storage.errors import StoreDamaged
from node.storage.in_memory import MemoryStore
from node.storage.read_ahead import DISK_PROBE
from node.storage.recent_loads import KEPT_MS, KEPT_MS_MIN, LOADED_BYTES_MAX, RecentLoads
from node.storage.rocks import RocksStore
from node.storage.table_index import CHUNK_BYTES, read_index
from replication.ports import Family, Miss, NotCached, misses_of
from runtime.clock import ManualClock

pytestmark = pytest.mark.integration

DATA, ROWS = Family.DATA, 3000
THREAD_IO = Path("/proc/thread-self/io")


def key_of(number):
    return b"a prefix that all keys share %05d" % number


def open_rocks(directory, clock, cache_bytes=1 << 20):
    return RocksStore(directory, block_cache_bytes=cache_bytes, wall_ms=clock.wall_ms)


def fill(store, family=DATA):
    """Write rows to the last level, and then overwrite and delete some of them in two newer files."""
    rng = random.Random(1)
    for numbers in (range(ROWS), rng.sample(range(ROWS), 600), rng.sample(range(ROWS), 600)):
        for number in numbers:
            store.put(family, key_of(number), rng.randbytes(rng.choice((0, 1000, 1000, 2000))))
            if rng.random() < 0.05:
                store.delete(family, key_of(number))
        first = rng.randrange(ROWS)
        store.delete_range(family, key_of(first), key_of(first + 10))
        store.write_batch()
        if isinstance(store, RocksStore):
            store.flush_all()
            if len(numbers) == ROWS:
                store.compact(family, b"", b"\xff", rewrites_all=True)


def get(store, key, load, family=DATA):
    load(misses_of(lambda missed_key: store.get_cached(family, missed_key), [key]))
    return store.get_cached(family, key)


def scan(store, start, end, load, family=DATA, *, backward=False):
    """Read a range as a Query does: after each miss, continue after the last row."""
    pairs = []
    for _ in range(ROWS):
        try:
            for pair in store.scan_cached(family, start, end, backward):
                pairs.append(pair)
                start, end = (start, pair[0]) if backward else (pair[0] + b"\0", end)
        except NotCached as error:
            load(error.misses)
        else:
            return pairs
    pytest.fail("the scan makes no progress")


# None selects the memory store. A cache of one byte cannot even hold the indexes.
@pytest.mark.parametrize("cache_bytes", [None, 1, 1 << 20, 1 << 26])
def test_reads_through_the_cache_return_the_same_rows_as_direct_reads(tmp_path, cache_bytes):
    clock, rng = ManualClock(), random.Random(2)
    with closing(open_rocks(tmp_path, clock, cache_bytes) if cache_bytes else MemoryStore()) as store:
        if not cache_bytes:
            store.cached = RecentLoads(clock.wall_ms)
        fill(store)
        for _ in range(150):
            clock.advance(rng.choice((0, 0, KEPT_MS / 1000)))
            first, backward = rng.randrange(-5, ROWS + 5), rng.random() < 0.5
            start, end = key_of(first), key_of(first + rng.choice((0, 1, 20, 400)))
            assert get(store, start, store.load) == store.get(DATA, start)
            expected = (store.scan_back if backward else store.scan)(DATA, start, end)
            assert scan(store, start, end, store.load, backward=backward) == list(expected)


def bytes_from_disk():
    return int(THREAD_IO.read_text().partition("read_bytes:")[2].split()[0])


@pytest.mark.skipif(not THREAD_IO.exists(), reason="needs Linux's I/O accounting")
def test_disk_health_probe_reads_from_disk_and_not_from_a_cache(tmp_path):
    with closing(open_rocks(tmp_path, ManualClock())) as store:
        store.load([DISK_PROBE])
        fill(store)
        before = bytes_from_disk()
        for path in tmp_path.glob("*.sst"):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                file.read()
        if bytes_from_disk() == before:
            pytest.skip("the temporary directory is not on a disk")
        for _ in range(2):
            before = bytes_from_disk()
            store.load([DISK_PROBE])
            assert bytes_from_disk() > before


# The two families compress their indexes differently.
@pytest.mark.skipif(not THREAD_IO.exists(), reason="needs Linux's I/O accounting")
@pytest.mark.parametrize("family", [DATA, Family.HISTORY])
def test_reads_in_cache_only_mode_do_not_touch_the_disk(tmp_path, family):
    clock, loaded = ManualClock(), []
    with closing(open_rocks(tmp_path, clock)) as store:
        fill(store, family)

    def load(misses):
        before = bytes_from_disk()
        store.load(misses)
        loaded.append(bytes_from_disk() - before)

    def bytes_outside_loads(read):
        clock.advance(KEPT_MS / 1000)
        for path in tmp_path.glob("*.sst"):
            with path.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        before = bytes_from_disk() - sum(loaded)
        assert any(read())
        return bytes_from_disk() - sum(loaded) - before

    with closing(open_rocks(tmp_path, clock)) as store:
        if not bytes_outside_loads(lambda: list(store.scan(family, key_of(0), key_of(50)))):
            pytest.skip("the temporary directory is not on a disk")
        assert not bytes_outside_loads(lambda: [get(store, key_of(n), load, family) for n in range(0, ROWS, 100)])
        assert not bytes_outside_loads(lambda: scan(store, key_of(500), key_of(520), load, family))
        assert not bytes_outside_loads(lambda: scan(store, key_of(1000), key_of(2000), load, family, backward=True))
        # During a long forward scan, RocksDB also asks the kernel to read further ahead, without waiting for that.
        assert bytes_outside_loads(lambda: scan(store, key_of(2000), key_of(ROWS), load, family)) < 500_000


@pytest.mark.parametrize("backward", [False, True])
def test_scan_over_many_deleted_rows_needs_only_two_disk_loads(tmp_path, backward):
    with closing(open_rocks(tmp_path, ManualClock())) as store:
        fill(store)
        for number in range(5, ROWS - 5):
            store.delete(DATA, key_of(number))
        store.write_batch()
        loads = []
        assert scan(store, key_of(0), key_of(ROWS), lambda misses: loads.append(store.load(misses)), backward=backward)
        assert len(loads) == 2


def test_recently_written_and_absent_keys_are_read_without_a_cache_miss(tmp_path):
    with closing(open_rocks(tmp_path, ManualClock())) as store:
        store.put(DATA, b"key", b"value")
        store.write_batch()
        for _ in ("in the memtable", "in the block cache"):
            assert (store.get_cached(DATA, b"key"), store.get_cached(DATA, b"other")) == (b"value", None)
            store.flush_all()


def test_corrupt_sst_file_raises_an_error_on_read_but_not_on_prefetch(tmp_path):
    clock, reported = ManualClock(), []
    with closing(open_rocks(tmp_path, clock)) as store:
        fill(store)
    with closing(open_rocks(tmp_path, clock)) as store:
        store.on_damage = reported.append
        for path in tmp_path.glob("*.sst"):
            path.write_bytes(b"\xaa" * path.stat().st_size)
        store.load([Miss(DATA, key_of(7)), Miss(DATA, key_of(0), key_of(9))])
        assert not reported
        with pytest.raises(StoreDamaged):
            store.get_cached(DATA, key_of(7))
        with pytest.raises(StoreDamaged):
            list(store.scan_cached(DATA, key_of(0), key_of(9), backward=False))


def test_corrupt_sst_index_never_yields_offsets_beyond_the_end_of_the_file(tmp_path):
    with closing(open_rocks(tmp_path, ManualClock())) as store:
        fill(store)
    path, rng, rejected_count = max(tmp_path.glob("*.sst")), random.Random(3), 0
    intact, index = path.read_bytes(), read_index(path)
    assert 0.5 < len(index.offsets) * CHUNK_BYTES / len(intact) < 2
    with path.open("r+b", buffering=0) as file:
        for _ in range(500):
            at = rng.randrange(rng.choice((index.offsets[-1], len(intact) - 200)), len(intact) - 4)
            os.pwrite(file.fileno(), rng.randbytes(4), at)
            try:
                assert read_index(path).offsets[-1] < len(intact)
            except OSError, ValueError:
                rejected_count += 1
            os.pwrite(file.fileno(), intact[at : at + 4], at)
    assert rejected_count


@pytest.mark.parametrize(("seconds", "size_bytes"), [(KEPT_MS / 1000, 0), (KEPT_MS_MIN / 1000, LOADED_BYTES_MAX)])
def test_rows_loaded_from_disk_are_evicted_from_the_cache_by_age_or_size(seconds, size_bytes):
    clock, store = ManualClock(), MemoryStore()
    store.cached = RecentLoads(clock.wall_ms)
    store.cached.add_keys(DATA, [b"a"])
    store.cached.add_range(DATA, b"a", b"b", size_bytes)
    assert (store.get_cached(DATA, b"a"), list(store.scan_cached(DATA, b"a", b"b", backward=False))) == (None, [])
    clock.advance(seconds)
    store.cached.add_keys(DATA, [b"z"])
    with pytest.raises(NotCached):
        store.get_cached(DATA, b"a")
    with pytest.raises(NotCached):
        next(store.scan_cached(DATA, b"a", b"b", backward=False))
