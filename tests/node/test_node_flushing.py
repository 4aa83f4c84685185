"""A store flushes in its zone's time slot, so that the replicas of a partition never flush together."""

import itertools
import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from node.background.compaction import is_worth_compacting
from node.storage.flushing import BEGIN_WITHIN_MS, SLOT_MS, FlushSlots, slots_of_zone
from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.integration

MIB = 1 << 20
ZONES = {"az-a", "az-b", "az-c"}


def flushes(slots: FlushSlots, bytes_per_s: int, from_ms: int, seconds: int) -> Iterator[int]:
    """Yield the times in milliseconds at which a store flushes under a constant write rate."""
    unflushed_bytes = 0
    for now_ms in range(from_ms, from_ms + seconds * 1000, 20):
        unflushed_bytes += bytes_per_s // 50
        if slots.is_due(unflushed_bytes, now_ms):
            unflushed_bytes = 0
            yield now_ms


@pytest.mark.parametrize("mib_per_s", [1, 2, 3, 4])
def test_nodes_in_different_azs_never_flush_at_the_same_time_under_equal_load(mib_per_s: int) -> None:
    moments = []
    for number, zone in enumerate(sorted(ZONES)):
        # The nodes start seven seconds apart.
        slots = slots_of_zone(zone, ZONES, 64 * MIB)
        moments += [(moment, zone) for moment in flushes(slots, mib_per_s * MIB, number * 7_000, 600)]
    moments.sort()
    assert {zone for _, zone in moments} == ZONES
    gaps_ms = [later - earlier for (earlier, zone), (later, other) in itertools.pairwise(moments) if zone != other]
    assert min(gaps_ms) >= SLOT_MS - BEGIN_WITHIN_MS


def test_memtable_is_flushed_ahead_of_schedule_under_heavy_writes() -> None:
    for zone in ZONES:
        slots = slots_of_zone(zone, ZONES, 64 * MIB)
        assert len(list(flushes(slots, 100 * MIB, 0, 60))) > 30


@pytest.mark.parametrize(("set_mib", "stored_mib", "used_mib"), [(64, 0, 4), (64, 20, 20), (64, 900, 64), (1, 0, 1)])
def test_flush_threshold_grows_with_the_store_size_up_to_the_configured_maximum(
    set_mib: int, stored_mib: int, used_mib: int
) -> None:
    assert FlushSlots(set_mib * MIB, 1, 3).sized_for(stored_mib * MIB) == FlushSlots(used_mib * MIB, 1, 3)


def test_a_small_store_flushes_long_before_its_memtable_is_full(tmp_path: Path) -> None:
    with closing(RocksStore(tmp_path, memtable_bytes=64 * MIB)) as store:
        for number in range(70):
            store.put(Family.DATA, b"%d" % number, bytes(100_000))
            store.write_batch()
        wait_until(lambda: not store.is_flushing, timeout_s=30, what="the flush has ended")
        assert int(store.property_text(Family.DATA, "num-entries-active-mem-table")) < 70


def test_rarely_written_column_families_do_not_keep_old_wal_files_alive(tmp_path: Path) -> None:
    """A family retains every log file since its own last flush, which can take far more space than the items."""
    largest = 0
    with closing(RocksStore(tmp_path, memtable_bytes=MIB, block_cache_bytes=MIB)) as store:
        for number in range(80):
            store.put(Family.DATA, b"%d" % (number % 10), bytes(100_000))
            store.put(Family.META, b"a", b"%d" % number)
            store.write_batch()
            # The log also grows while writes outrun a flush, by an amount that depends on the disk.
            wait_until(lambda: not store.is_flushing, timeout_s=30, what="the flush has ended")
            largest = max(largest, store.log_bytes())
    assert largest < 3 * MIB


def flush_log_entries(store: RocksStore, flush_count: int) -> Iterator[int]:
    """Write one MiB of log entries per flush, and yield the number of level-0 files each time RocksDB is idle."""
    for first in range(0, 10 * flush_count, 10):
        for number in range(first, first + 10):
            store.put(Family.LOG, b"%08d" % number, bytes(MIB // 10))
        store.write_batch()
        work = ("num-immutable-mem-table", "num-running-flushes", "compaction-pending", "num-running-compactions")
        wait_until(
            lambda work=work: (
                not store.is_flushing and {store.property_text(Family.LOG, name) for name in work} == {"0"}
            ),
            timeout_s=30,
            what="RocksDB is idle",
        )
        yield int(store.property_text(Family.LOG, "num-files-at-level0"))


def test_small_sst_files_of_the_raft_log_are_compacted_before_they_pile_up(tmp_path: Path) -> None:
    with closing(RocksStore(tmp_path, memtable_bytes=6 * MIB, slots=FlushSlots(MIB // 2))) as store:
        assert 10 <= max(flush_log_entries(store, 30)) <= 12


@pytest.mark.slow
def test_a_large_store_collects_more_level_0_files_before_it_compacts(tmp_path: Path) -> None:
    rng, waiting = random.Random(1), []
    with closing(RocksStore(tmp_path, memtable_bytes=2 * MIB, slots=FlushSlots(MIB // 2))) as store:

        def is_idle() -> bool:
            counts = [
                store.property_text(Family.DATA, name) for name in ("compaction-pending", "num-running-compactions")
            ]
            return not store.is_flushing and counts == ["0", "0"]

        for _ in range(32):
            for _ in range(100):
                store.put(Family.DATA, rng.randbytes(8), rng.randbytes(MIB // 100))
            store.write_batch()
            wait_until(is_idle, timeout_s=30, what="the flush and its compactions have ended")
            waiting.append(int(store.property_text(Family.DATA, "num-files-at-level0")))
    assert (max(waiting[:12]), max(waiting[12:])) == (3, 7)


@pytest.mark.parametrize(
    ("largest_mib", "live_mib", "written_mib", "is_worth"),
    [(8, 0, 0, True), (8, 4, 0, False), (8, 0, 20, False), (100, 4, 20, True)],
    ids=["quiet", "less than half is freed", "busy, and one run is shipped", "busy, and much is freed"],
)
def test_old_stream_records_are_compacted_only_if_enough_space_is_freed(
    largest_mib: int, live_mib: int, written_mib: int, is_worth: bool
) -> None:
    sizes = {"largest_bytes": largest_mib * MIB, "live_bytes": live_mib * MIB, "written_bytes": written_mib * MIB}
    assert is_worth_compacting(**sizes) is is_worth
