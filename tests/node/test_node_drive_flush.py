"""The store empties the drive's write cache after RocksDB's syncs, which do not do that on macOS."""

import errno
from collections.abc import Iterator
from pathlib import Path

import pytest

from node.storage.errors import StoreError
from node.storage.rocks import RocksStore
from node.storage.sync_mark import kept_logs, synced_sequence
from replication.ports import Family

pytestmark = pytest.mark.unit


class Drive:
    """Records the state of the store at each flush."""

    def __init__(self) -> None:
        self.flushes: list[dict[str, int]] = []
        self.is_broken = False

    def flush(self, directory: Path) -> None:
        if self.is_broken:
            raise OSError(errno.ENXIO, "the drive is gone")
        self.flushes.append(
            {
                "mark": synced_sequence(directory),
                "tables": len(list(directory.glob("*.sst"))),
                "kept_logs": len(kept_logs(directory)),
            }
        )


@pytest.fixture
def drive() -> Drive:
    return Drive()


@pytest.fixture
def store(tmp_path: Path, drive: Drive) -> Iterator[RocksStore]:
    """A store with one write that is not synced."""
    store = RocksStore(tmp_path, flush_drive=drive.flush)
    store.put(Family.DATA, b"key", b"value")
    store.write_batch()
    drive.flushes.clear()
    yield store
    store.close()


def test_drive_cache_is_flushed_before_writes_are_recorded_as_durable(
    store: RocksStore, drive: Drive, tmp_path: Path
) -> None:
    store.sync()
    assert [flush["mark"] for flush in drive.flushes] == [0]
    assert synced_sequence(tmp_path) == 1


def test_sync_fails_if_the_drive_cache_cannot_be_flushed(store: RocksStore, drive: Drive, tmp_path: Path) -> None:
    drive.is_broken = True
    with pytest.raises(StoreError, match=r"cannot sync .*the drive is gone"):
        store.sync()
    assert synced_sequence(tmp_path) == 0


def test_drive_cache_is_flushed_after_an_sst_file_is_written(store: RocksStore, drive: Drive) -> None:
    store.flush_all()
    assert [flush["tables"] for flush in drive.flushes] == [1]


def test_drive_cache_is_flushed_before_old_wal_files_are_deleted_on_recovery(drive: Drive, tmp_path: Path) -> None:
    RocksStore(tmp_path).close()
    RocksStore(tmp_path, flush_drive=drive.flush).close()
    assert drive.flushes[0]["kept_logs"] > 0
