"""Damage to a real RocksDB store: what is detected, when, and what is recorded for the next start."""

import errno
import os
import random
import resource
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from store_files import flip, manifest

from node.process import startup
from node.process.configuration import StartOptions
from node.storage.damaged_store import (
    DAMAGED_FOLDERS_MAX,
    SetAsideFailed,
    must_rebuild,
    note_damage,
    noted_damage,
    rebuild_begun,
    set_aside,
)
from node.storage.errors import StoreDamaged, StoreError
from node.storage.rocks import RocksStore
from replication.ports import Family
from topology.settings.loader import load_settings

pytestmark = pytest.mark.integration

SMALL = {"memtable_bytes": 1 << 20, "block_cache_bytes": 1 << 20}
BATCHES = 12_000
UNFLUSHED_BATCHES = 1_500
# An offset in the first record of a manifest, after the 7-byte header (checksum, length, type). Another offset might
# hit a length, and RocksDB treats a record that extends past the end of the file as an unfinished write.
IN_A_RECORD = 10


def write(store: RocksStore, first: int, count: int, rng: random.Random) -> None:
    for number in range(first, first + count):
        store.put(Family.LOG, b"%08d" % number, rng.randbytes(100))
        store.put(Family.DATA, b"%08d" % number, rng.randbytes(200))
        store.write_batch()


@pytest.fixture(scope="module")
def killed_store(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store as kill -9 leaves it: table files and one log file, with all but the last ten batches synced."""
    directory = tmp_path_factory.mktemp("damage") / "killed"
    rng = random.Random(1)
    # Each session writes too little to start a flush, so the files do not depend on timing: closing writes one table
    # file per family, and the last session stays in one log file. A recycled log file would be longer than its records.
    options = SMALL | {"memtable_bytes": 16 << 20, "wal_recycle_files": 0}
    flushed = (BATCHES - UNFLUSHED_BATCHES) // 2
    for first in (0, flushed):
        store = RocksStore(directory, **options)
        write(store, first, flushed, rng)
        store.close()
    store = RocksStore(directory, **options)
    write(store, BATCHES - UNFLUSHED_BATCHES, UNFLUSHED_BATCHES, rng)
    store.sync()
    write(store, BATCHES, 10, rng)
    copy = directory.with_name("copy")
    shutil.copytree(directory, copy)
    store.close()
    assert (len(table_files(copy)), len(log_files(copy))) == (4, 1)
    return copy


@pytest.fixture
def directory(killed_store: Path, tmp_path: Path) -> Path:
    copy = tmp_path / "store"
    shutil.copytree(killed_store, copy)
    return copy


def table_files(directory: Path) -> list[Path]:
    return sorted(directory.glob("*.sst"))


def log_files(directory: Path) -> list[Path]:
    return sorted(directory.glob("*.log"))


def size(path: Path) -> int:
    return path.stat().st_size


def middle_of_log(directory: Path) -> tuple[Path, int]:
    newest = log_files(directory)[-1]
    return newest, size(newest) // 2


def test_store_reopens_intact_after_its_process_is_killed(directory: Path) -> None:
    store = RocksStore(directory, **SMALL)
    assert sum(1 for _ in store.scan(Family.DATA, b"", b"~")) == BATCHES + 10
    assert not (directory / "logs-before-open").exists()
    store.close()


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        pytest.param(lambda path: flip(*middle_of_log(path)), "was synced", id="corrupt log record"),
        pytest.param(lambda path: os.truncate(*middle_of_log(path)), "was synced", id="truncated log"),
        pytest.param(lambda path: log_files(path)[-1].unlink(), "was synced", id="missing log"),
        pytest.param(lambda path: (path / "CURRENT").unlink(), "Corruption", id="missing CURRENT"),
        pytest.param(lambda path: flip(path / "CURRENT", 3), "Corruption", id="corrupt CURRENT"),
        pytest.param(lambda path: flip(manifest(path), IN_A_RECORD), "Corruption", id="corrupt manifest"),
        pytest.param(
            lambda path: flip(table_files(path)[0], size(table_files(path)[0]) - 20), "Corruption", id="corrupt footer"
        ),
        pytest.param(lambda path: os.truncate(table_files(path)[0], 1000), "Corruption", id="truncated table file"),
        pytest.param(lambda path: table_files(path)[0].unlink(), "Corruption", id="missing table file"),
    ],
)
def test_damage_is_detected_when_the_store_opens(directory: Path, damage: Callable[[Path], None], message: str) -> None:
    damage(directory)
    with pytest.raises(StoreDamaged, match=message):
        RocksStore(directory, **SMALL)


def make_unreadable(path: Path) -> None:
    """Make reads of the file fail with EIO, as a bad sector does."""
    path.unlink()
    path.symlink_to("/proc/self/mem")


@pytest.mark.skipif(not Path("/proc/self/mem").exists(), reason="needs a file whose reads fail")
@pytest.mark.parametrize(
    "unreadable",
    [
        pytest.param(lambda path: table_files(path)[0], id="a table file"),
        pytest.param(lambda path: log_files(path)[-1], id="the log"),
        pytest.param(manifest, id="the manifest"),
        pytest.param(lambda path: path / "CURRENT", id="CURRENT"),
        pytest.param(lambda path: path / "SYNCED", id="the sync mark"),
    ],
)
def test_read_error_is_reported_as_store_damage(directory: Path, unreadable: Callable[[Path], Path]) -> None:
    """RocksDB reports "IO error", not "Corruption". Unless that counts as damage, the node is never rebuilt."""
    make_unreadable(unreadable(directory))
    with pytest.raises(StoreDamaged, match=os.strerror(errno.EIO)):
        RocksStore(directory, **SMALL)


def test_missing_rocksdb_manifest_is_reported_as_corruption(directory: Path) -> None:
    manifest(directory).unlink()
    with pytest.raises(StoreDamaged, match="MANIFEST"):
        RocksStore(directory, **SMALL)


def test_running_out_of_file_descriptors_is_not_mistaken_for_corruption(directory: Path) -> None:
    """A table file that cannot be opened for lack of descriptors is intact, whatever RocksDB's error message says."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    errors: list[str] = []
    for spare in range(1, 200):
        free = os.open(os.devnull, os.O_RDONLY)
        os.close(free)
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (free + spare, hard))
            RocksStore(directory, **SMALL).close()
            break
        except StoreDamaged as error:
            pytest.fail(f"mistaken for damage: {error}")
        except StoreError as error:
            errors.append(str(error))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert any(".sst" in text for text in errors), errors


def test_wal_files_of_a_corrupted_store_are_preserved(directory: Path) -> None:
    newest = log_files(directory)[-1]
    flip(newest, size(newest) // 2)
    before = newest.read_bytes()
    with pytest.raises(StoreDamaged):
        RocksStore(directory, **SMALL)
    assert (directory / "logs-before-open" / newest.name).read_bytes() == before


def test_torn_wal_tail_of_unsynced_writes_is_not_reported_as_damage(directory: Path) -> None:
    newest = log_files(directory)[-1]
    # Ten batches of more than 300 bytes were not synced.
    os.truncate(newest, size(newest) - 1000)
    store = RocksStore(directory, **SMALL)
    count = sum(1 for _ in store.scan(Family.LOG, b"", b"~"))
    assert BATCHES <= count < BATCHES + 10
    store.close()


@pytest.mark.parametrize("mark", [b"", b"x", b"y" * 20], ids=["empty", "short", "nonsense"])
def test_store_opens_despite_a_malformed_fsync_marker_file(directory: Path, mark: bytes) -> None:
    (directory / "SYNCED").write_bytes(mark)
    RocksStore(directory, **SMALL).close()


@pytest.mark.parametrize(
    "read",
    [
        pytest.param(lambda store: [store.get(Family.DATA, b"%08d" % n) for n in range(BATCHES)], id="get"),
        pytest.param(lambda store: list(store.scan(Family.DATA, b"", b"~")), id="scan"),
        pytest.param(lambda store: list(store.scan_back(Family.DATA, b"", b"~")), id="scan back"),
    ],
)
def test_reading_a_corrupt_block_raises_instead_of_skipping_items(
    directory: Path, read: Callable[[RocksStore], object]
) -> None:
    # The middle of a table file is a data block, which is not read when the store opens.
    for table in table_files(directory):
        flip(table, size(table) // 2)
    store = RocksStore(directory, **SMALL)
    reported: list[StoreDamaged] = []
    store.on_damage = reported.append
    with pytest.raises(StoreDamaged, match="checksum mismatch"):
        read(store)
    assert len(reported) == 1, "the damage is reported even if a caller catches the exception"
    store.close()


def test_detected_corruption_is_remembered_across_a_restart(tmp_path: Path) -> None:
    directory = tmp_path / "n1"
    directory.mkdir()
    assert noted_damage(directory) == ""
    assert not must_rebuild(directory)
    note_damage(directory, "block 7")
    assert noted_damage(directory) == "block 7"
    note_damage(tmp_path / "missing", "ignored without a directory")
    moved = set_aside(directory, "block 7", 1_700_000_000_123)
    assert moved.name == "n1.damaged-20231114T221320.123Z"
    assert noted_damage(moved) == "block 7"
    assert not directory.exists()
    # A crash here must not let an empty directory start as a new node.
    assert must_rebuild(directory)
    rebuild_begun(directory)
    assert not must_rebuild(directory)


def test_only_the_newest_quarantined_data_directories_are_kept(tmp_path: Path) -> None:
    directory = tmp_path / "n1"
    moved_directories = []
    for number in range(DAMAGED_FOLDERS_MAX + 2):
        directory.mkdir()
        moved_directories.append(set_aside(directory, "again", 1_700_000_000_000 + number))
    assert [path for path in moved_directories if path.exists()] == moved_directories[-DAMAGED_FOLDERS_MAX:]


def test_quarantining_a_data_directory_raises_an_error_if_the_move_fails(tmp_path: Path) -> None:
    with pytest.raises(SetAsideFailed, match=r"cannot move .* to"):
        set_aside(tmp_path / "missing", "block 7", 0)


def test_unreadable_corruption_marker_file_raises_a_store_error(tmp_path: Path) -> None:
    (tmp_path / "DAMAGED").mkdir()
    with pytest.raises(StoreError, match="cannot read"):
        noted_damage(tmp_path)


def test_corruption_error_is_not_masked_by_a_failure_to_close_the_store(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Under load, closing RocksDB can fail on the same bad block. That error must not prevent the rebuild."""
    real_close = RocksStore.close

    def close(self: RocksStore) -> None:
        real_close(self)
        raise RuntimeError("Corruption: block checksum mismatch")

    def damaged(*_: object) -> None:
        raise StoreDamaged("a bad block")

    monkeypatch.setattr(RocksStore, "close", close)
    monkeypatch.setattr(startup, "NodeProcess", damaged)
    settings = load_settings((Path(__file__).parents[2] / "cluster.yaml").read_text(), "cluster.yaml")
    start = StartOptions(settings, settings.nodes[0], "id", directory, "", rebuild=True)
    with pytest.raises(StoreDamaged, match="a bad block"):
        startup.run(start)
