"""A store that loses its write-ahead log opens with all column families at the same batch, or not at all."""

import os
import shutil
import struct
from contextlib import closing

import pytest
import rocksdict

from node.storage.errors import StoreDamaged
from node.storage.flushing import FlushSlots
from node.storage.integrity import find_gap
from node.storage.rocks import RocksStore, RocksView
from replication.ports import Family
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.integration

FAMILY_NAMES = ("log", "data", "meta", "outbox", "default")
# A few values of this size span several blocks of a log file.
PADDING = bytes(20_000)


def write_to_all_families(store, number):
    for family in Family:
        store.put(family, b"number", b"%d" % number)
    store.put(Family.HISTORY, b"filling", PADDING)
    store.write_batch()


def numbers_in(directory):
    with closing(RocksStore(directory, allows_truncated_log=True)) as store:
        return {store.get(family, b"number") for family in Family}


def remove_logs(directory):
    for log in directory.glob("*.log"):
        log.unlink()


def flush_when_due(store):
    store.put(Family.DATA, b"large", bytes(1 << 20))
    store.write_batch()
    wait_until(lambda: not store.is_flushing, timeout_s=30, what="the flush has ended")


@pytest.mark.parametrize(
    "flush",
    [
        pytest.param(flush_when_due, id="a flush that is due"),
        pytest.param(lambda store: store.compact(Family.HISTORY, b"a", b"z"), id="a compaction"),
        pytest.param(RocksStore.close, id="closing"),
    ],
)
def test_column_families_stay_consistent_after_a_crash_at_any_point_of_a_flush(tmp_path, flush):
    """A flush takes effect by appending records to the manifest, so a crash leaves a prefix of those records."""
    directory, flushed = tmp_path / "store", tmp_path / "flushed"
    store = RocksStore(directory, slots=FlushSlots(1 << 19))
    write_to_all_families(store, 1)
    store.sync()
    manifest = (directory / "CURRENT").read_text().strip()
    size_before = (directory / manifest).stat().st_size
    flush(store)
    shutil.copytree(directory, flushed, ignore=shutil.ignore_patterns("*.log"))
    if flush is not RocksStore.close:
        store.close()

    size_after, seen = (flushed / manifest).stat().st_size, set()
    for size in (*range(size_before, size_after, 100), size_after):
        crashed = shutil.copytree(flushed, tmp_path / f"crashed-{size}")
        os.truncate(crashed / manifest, size)
        with closing(RocksView(crashed)) as view:
            seen.add(frozenset(view.get(family, b"number") for family in Family))
    assert seen == {frozenset({None}), frozenset({b"1"})}
    assert numbers_in(flushed) == {b"1"}


def killed_during_flush(tmp_path, flushed_names, *, recycled_logs=1):
    """Return a copy of a store killed after it flushed only some families, one by one as earlier releases did."""
    directory = tmp_path / "store"
    RocksStore(directory, wal_recycle_files=recycled_logs).close()
    options, family_options = rocksdict.Options.load_latest(str(directory))
    options.set_recycle_log_file_num(recycled_logs)
    with rocksdict.Rdict(str(directory), options, family_options) as database:
        families = {name: database.get_column_family(name) for name in FAMILY_NAMES}
        for number, names in enumerate((FAMILY_NAMES, FAMILY_NAMES, flushed_names), start=1):
            for _ in range(8 - number):
                families["default"][b"filling"] = PADDING
            for family in families.values():
                family[b"number"] = b"%d" % number
            for name in names:
                families[name].flush()
        families["log"][b"later"] = b""
        database.flush_wal(True)
        copy = shutil.copytree(directory, tmp_path / "killed")
        families.clear()
        del family
    return copy


def older_log(directory):
    return sorted(directory.glob("*.log"))[-2]


@pytest.mark.parametrize("recycled_logs", [0, 1])
def test_partial_flush_is_recovered_from_the_wal(tmp_path, recycled_logs):
    assert numbers_in(killed_during_flush(tmp_path, ("log", "meta"), recycled_logs=recycled_logs)) == {b"3"}


def test_cleanly_flushed_store_from_an_older_release_opens_without_a_wal(tmp_path):
    directory = killed_during_flush(tmp_path, FAMILY_NAMES)
    remove_logs(directory)
    assert numbers_in(directory) == {b"3"}


@pytest.mark.parametrize(
    "lose_log",
    [
        pytest.param(remove_logs, id="all logs"),
        pytest.param(lambda directory: older_log(directory).unlink(), id="the older log"),
        pytest.param(lambda directory: os.truncate(older_log(directory), 50_000), id="the end of the older log"),
    ],
)
def test_store_is_reported_corrupt_if_the_wal_is_lost_after_an_interrupted_flush(tmp_path, lose_log):
    directory = killed_during_flush(tmp_path, ("log", "meta"))
    lose_log(directory)
    with pytest.raises(StoreDamaged, match="inconsistent"):
        RocksStore(directory, allows_truncated_log=True)
    with closing(RocksView(directory)) as view:
        assert "inconsistent" in view.findings[0]


def test_store_is_reported_corrupt_if_the_wal_of_an_unfinished_flush_is_missing(tmp_path):
    directory = tmp_path / "store"
    with closing(RocksStore(directory, slots=FlushSlots(1 << 19))) as store:
        write_to_all_families(store, 1)
        older = max(directory.glob("*.log")).name
        manifest = (directory / "CURRENT").read_text().strip()
        size_before = (directory / manifest).stat().st_size
        flush_when_due(store)
        store.put(Family.META, b"number", b"2")
        store.write_batch()
        store.sync()
        crashed = shutil.copytree(directory, tmp_path / "crashed", ignore=shutil.ignore_patterns(older))
    # Without its records in the manifest, the flush has not happened.
    os.truncate(crashed / manifest, size_before)
    with pytest.raises(StoreDamaged, match="inconsistent"):
        RocksStore(crashed, allows_truncated_log=True)


def test_stale_bytes_at_the_end_of_a_recycled_wal_are_not_mistaken_for_missing_writes(tmp_path):
    directory = killed_during_flush(tmp_path, ("log", "meta"))
    log, last_write = older_log(directory), b"number\x013"
    content = log.read_bytes()
    # These bytes look like a complete record of a non-recycled log, with a far higher sequence number.
    old_bytes = struct.pack("<IHBQI", 7, 12, 1, 1 << 40, 1)
    log.write_bytes(content[: content.rindex(last_write) + len(last_write)] + old_bytes)
    assert not find_gap(directory)
