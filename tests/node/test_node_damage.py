"""Damage to a real RocksDB store: what is detected, when, and what is recorded for the next start."""

from __future__ import annotations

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
from topology.settings.cluster import load_settings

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
def killed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A store as kill -9 leaves it: table files and one log file, with all but the last ten batches synced."""
    folder = tmp_path_factory.mktemp("damage") / "killed"
    rng = random.Random(1)
    # Each session writes too little to start a flush, so the files do not depend on timing: closing writes one table
    # file per family, and the last session stays in one log file. A recycled log file would be longer than its records.
    options = SMALL | {"memtable_bytes": 16 << 20, "wal_recycle_files": 0}
    flushed = (BATCHES - UNFLUSHED_BATCHES) // 2
    for first in (0, flushed):
        store = RocksStore(folder, **options)
        write(store, first, flushed, rng)
        store.close()
    store = RocksStore(folder, **options)
    write(store, BATCHES - UNFLUSHED_BATCHES, UNFLUSHED_BATCHES, rng)
    store.sync()
    write(store, BATCHES, 10, rng)
    copy = folder.with_name("copy")
    shutil.copytree(folder, copy)
    store.close()
    assert (len(tables(copy)), len(logs(copy))) == (4, 1)
    return copy


@pytest.fixture
def folder(killed: Path, tmp_path: Path) -> Path:
    copy = tmp_path / "store"
    shutil.copytree(killed, copy)
    return copy


def tables(folder: Path) -> list[Path]:
    return sorted(folder.glob("*.sst"))


def logs(folder: Path) -> list[Path]:
    return sorted(folder.glob("*.log"))


def size(path: Path) -> int:
    return path.stat().st_size


def test_a_store_that_was_killed_is_intact(folder: Path) -> None:
    store = RocksStore(folder, **SMALL)
    assert sum(1 for _ in store.scan(Family.DATA, b"", b"~")) == BATCHES + 10
    assert not (folder / "logs-before-open").exists()
    store.close()


@pytest.mark.parametrize(
    ("hurt", "said"),
    [
        pytest.param(lambda f: flip(logs(f)[-1], size(logs(f)[-1]) // 2), "was synced", id="a record amid the log"),
        pytest.param(lambda f: os.truncate(logs(f)[-1], size(logs(f)[-1]) // 2), "was synced", id="half of the log"),
        pytest.param(lambda f: logs(f)[-1].unlink(), "was synced", id="a log file that is gone"),
        pytest.param(lambda f: (f / "CURRENT").unlink(), "Corruption", id="the name of the manifest gone"),
        pytest.param(lambda f: flip(f / "CURRENT", 3), "Corruption", id="the name of the manifest"),
        pytest.param(lambda f: flip(manifest(f), IN_A_RECORD), "Corruption", id="the manifest"),
        pytest.param(lambda f: flip(tables(f)[0], size(tables(f)[0]) - 20), "Corruption", id="the end of a table file"),
        pytest.param(lambda f: os.truncate(tables(f)[0], 1000), "Corruption", id="a table file cut short"),
        pytest.param(lambda f: tables(f)[0].unlink(), "Corruption", id="a table file that is gone"),
    ],
)
def test_damage_is_detected_when_the_store_opens(folder: Path, hurt: Callable[[Path], None], said: str) -> None:
    hurt(folder)
    with pytest.raises(StoreDamaged, match=said):
        RocksStore(folder, **SMALL)


def make_unreadable(path: Path) -> None:
    """Make reads of the file fail with EIO, as a bad sector does."""
    path.unlink()
    path.symlink_to("/proc/self/mem")


@pytest.mark.skipif(not Path("/proc/self/mem").exists(), reason="no file at hand whose reading fails")
@pytest.mark.parametrize(
    "unreadable",
    [
        pytest.param(lambda f: tables(f)[0], id="a table file"),
        pytest.param(lambda f: logs(f)[-1], id="the log"),
        pytest.param(manifest, id="the manifest"),
        pytest.param(lambda f: f / "CURRENT", id="the name of the manifest"),
        pytest.param(lambda f: f / "SYNCED", id="how far the log was synced"),
    ],
)
def test_a_read_error_is_damage(folder: Path, unreadable: Callable[[Path], Path]) -> None:
    """RocksDB reports "IO error", not "Corruption". The node used to exit at every start, and was never rebuilt."""
    make_unreadable(unreadable(folder))
    with pytest.raises(StoreDamaged, match=os.strerror(errno.EIO)):
        RocksStore(folder, **SMALL)


def test_a_missing_manifest_is_damage(folder: Path) -> None:
    manifest(folder).unlink()
    with pytest.raises(StoreDamaged, match="MANIFEST"):
        RocksStore(folder, **SMALL)


def test_running_out_of_file_descriptors_is_not_damage(folder: Path) -> None:
    """A table file that cannot be opened for lack of descriptors is intact, whatever RocksDB's error message says."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    refusals: list[str] = []
    for more in range(1, 200):
        free = os.open(os.devnull, os.O_RDONLY)
        os.close(free)
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (free + more, hard))
            RocksStore(folder, **SMALL).close()
            break
        except StoreDamaged as error:
            pytest.fail(f"taken for damage: {error}")
        except StoreError as error:
            refusals.append(str(error))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    assert any(".sst" in text for text in refusals), refusals


def test_the_logs_of_a_damaged_store_are_kept_as_they_were(folder: Path) -> None:
    newest = logs(folder)[-1]
    flip(newest, size(newest) // 2)
    before = newest.read_bytes()
    with pytest.raises(StoreDamaged):
        RocksStore(folder, **SMALL)
    assert (folder / "logs-before-open" / newest.name).read_bytes() == before


def test_a_torn_tail_that_no_sync_covers_is_not_damage(folder: Path) -> None:
    newest = logs(folder)[-1]
    # Ten batches of more than 300 bytes were not synced.
    os.truncate(newest, size(newest) - 1000)
    store = RocksStore(folder, **SMALL)
    count = sum(1 for _ in store.scan(Family.LOG, b"", b"~"))
    assert BATCHES <= count < BATCHES + 10
    store.close()


@pytest.mark.parametrize("mark", [b"", b"x", b"y" * 20], ids=["empty", "short", "nonsense"])
def test_a_malformed_sync_mark_is_ignored(folder: Path, mark: bytes) -> None:
    (folder / "SYNCED").write_bytes(mark)
    RocksStore(folder, **SMALL).close()


@pytest.mark.parametrize(
    "read",
    [
        pytest.param(lambda store: [store.get(Family.DATA, b"%08d" % n) for n in range(BATCHES)], id="get"),
        pytest.param(lambda store: list(store.scan(Family.DATA, b"", b"~")), id="scan"),
        pytest.param(lambda store: list(store.scan_back(Family.DATA, b"", b"~")), id="scan back"),
    ],
)
def test_a_bad_block_raises_instead_of_hiding_an_item(folder: Path, read: Callable[[RocksStore], object]) -> None:
    # The middle of a table file is a data block, which is not read when the store opens.
    for table in tables(folder):
        flip(table, size(table) // 2)
    store = RocksStore(folder, **SMALL)
    told: list[StoreDamaged] = []
    store.on_damage = told.append
    with pytest.raises(StoreDamaged, match="checksum mismatch"):
        read(store)
    assert len(told) == 1, "told before it is raised, whoever may catch it"
    store.close()


def test_the_damage_note_and_the_rebuild_marker_are_kept_for_the_next_start(tmp_path: Path) -> None:
    folder = tmp_path / "n1"
    folder.mkdir()
    assert noted_damage(folder) == ""
    assert not must_rebuild(folder)
    note_damage(folder, "block 7")
    assert noted_damage(folder) == "block 7"
    note_damage(tmp_path / "missing", "nobody hears it")
    aside = set_aside(folder, "block 7", 1_700_000_000_123)
    assert aside.name == "n1.damaged-20231114T221320.123Z"
    assert noted_damage(aside) == "block 7"
    assert not folder.exists()
    # A crash here must not let an empty folder start as a new node.
    assert must_rebuild(folder)
    rebuild_begun(folder)
    assert not must_rebuild(folder)


def test_only_the_newest_damaged_folders_are_kept(tmp_path: Path) -> None:
    folder = tmp_path / "n1"
    asides = []
    for number in range(DAMAGED_FOLDERS_MAX + 2):
        folder.mkdir()
        asides.append(set_aside(folder, "again", 1_700_000_000_000 + number))
    assert [path for path in asides if path.exists()] == asides[-DAMAGED_FOLDERS_MAX:]


def test_a_folder_that_cannot_be_moved_raises_an_error(tmp_path: Path) -> None:
    with pytest.raises(SetAsideFailed, match=r"cannot move .* to"):
        set_aside(tmp_path / "missing", "block 7", 0)


def test_an_unreadable_damage_note_raises_a_store_error(tmp_path: Path) -> None:
    (tmp_path / "DAMAGED").mkdir()
    with pytest.raises(StoreError, match="cannot read"):
        noted_damage(tmp_path)


def test_a_failure_to_close_the_store_does_not_hide_the_damage(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Under load, closing RocksDB can fail on the same bad block. That error used to prevent the rebuild."""
    closed = RocksStore.close

    def close(self: RocksStore) -> None:
        closed(self)
        raise RuntimeError("Corruption: block checksum mismatch")

    def damaged(*_: object) -> None:
        raise StoreDamaged("a bad block")

    monkeypatch.setattr(RocksStore, "close", close)
    monkeypatch.setattr(startup, "NodeProcess", damaged)
    settings = load_settings((Path(__file__).parents[2] / "cluster.yaml").read_text(), "cluster.yaml")
    start = StartOptions(settings, settings.nodes[0], "id", folder, "")
    with pytest.raises(StoreDamaged, match="a bad block"):
        startup.run(start)
