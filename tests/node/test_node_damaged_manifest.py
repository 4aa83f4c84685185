"""A store with a damaged record length in its manifest opens with all its rows, or reports the damage."""

import shutil
import struct
from contextlib import closing

import pytest
import rocksdict
from store_files import flip, manifest

from node.storage.errors import StoreDamaged
from node.storage.flushing import FlushSlots
from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.waiting import wait_until

pytestmark = pytest.mark.integration

# Checksum, length and type of a record.
HEADER = struct.Struct("<IHB")
LENGTH_HIGH_BYTE = 5
KEYS = [b"0", b"1", b"2"]
# Left by a process that was killed while RocksDB was creating its store.
INITIAL_MANIFEST = bytes.fromhex(
    "6659f9c32d000181402434613661396661322d376363632d343266312d616364352d636538393830376337613236020003020400"
)


def killed_store(tmp_path, flushes):
    """A store that has KEYS in every family, with a flush after each of the first `flushes` of them."""
    directory = tmp_path / "store"
    with closing(RocksStore(directory, slots=FlushSlots(1 << 19))) as store:
        for number, key in enumerate(KEYS):
            for family in Family:
                store.put(family, key, bytes(1 << 18) if number < flushes else b"")
            store.write_batch()
            wait_until(lambda: not store.is_flushing, timeout_s=30, what="the flush has ended")
        store.sync()
        return shutil.copytree(directory, tmp_path / "killed")


def damaged_copies(directory):
    """Yield one copy of the store per manifest record, in which that record's length exceeds the file."""
    records, start = manifest(directory).read_bytes(), 0
    while start < len(records):
        copy = shutil.copytree(directory, directory.with_name(f"record-at-{start}"))
        flip(manifest(copy), start + LENGTH_HIGH_BYTE)
        yield copy
        shutil.rmtree(copy)
        start += HEADER.size + HEADER.unpack_from(records, start)[1]


def outcome_of_opening(directory):
    try:
        store = RocksStore(directory)
    except StoreDamaged:
        return "reported"
    with closing(store):
        is_intact = all([key for key, _ in store.scan(family, b"", b"~")] == KEYS for family in Family)
    return "intact" if is_intact else "rows lost silently"


@pytest.mark.parametrize("flushes", [0, 2])
def test_corrupt_record_length_in_the_manifest_never_causes_silent_data_loss(tmp_path, flushes):
    copies = damaged_copies(killed_store(tmp_path, flushes))
    assert {outcome_of_opening(copy) for copy in copies} - {"intact"} == {"reported"}


def test_corrupt_manifest_does_not_silently_lose_rows_recovered_from_the_wal(tmp_path):
    directory = killed_store(tmp_path, flushes=0)
    RocksStore(directory).close()
    assert {outcome_of_opening(copy) for copy in damaged_copies(directory)} - {"intact"} == {"reported"}


def test_a_manifest_record_with_a_bad_checksum_is_reported_as_manifest_damage(tmp_path):
    directory = killed_store(tmp_path, flushes=0)
    # A record with a wrong checksum, which falsely states that the logs were flushed.
    record = bytes([2, 100, 4, 100])
    with manifest(directory).open("ab") as file:
        file.write(HEADER.pack(1, len(record), 1) + record)
    with pytest.raises(StoreDamaged, match=r"checksum mismatch.*MANIFEST"):
        RocksStore(directory)


def test_a_store_whose_creation_was_interrupted_is_not_damaged(tmp_path):
    rocksdict.Rdict(str(tmp_path), rocksdict.Options(raw_mode=True)).close()
    with closing(RocksStore(tmp_path)) as store:
        assert not store.cut


def test_a_store_that_has_only_its_initial_manifest_is_not_damaged(tmp_path):
    (tmp_path / "MANIFEST-000001").write_bytes(INITIAL_MANIFEST)
    (tmp_path / "CURRENT").write_text("MANIFEST-000001\n")
    with closing(RocksStore(tmp_path)) as store:
        assert not store.cut
