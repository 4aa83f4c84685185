"""A purge removes overwritten data from every file of a RocksDB store that stays open."""

import asyncio
import shutil
import time
from contextlib import suppress

import pytest

from node.base.disk_space import DiskSpace
from node.encryption.purge import FilePurger
from node.storage import keyspace
from node.storage.compactor import Compactor
from node.storage.rocks import RocksStore
from replication.ports import Family

pytestmark = pytest.mark.integration

FAMILIES = (Family.LOG, Family.DATA, Family.OUTBOX, Family.HISTORY)


def key(group, text, number):
    return keyspace.prefix(group, 1) + b"%s-%04d" % (text, number)


def file_types_with_secret(directory):
    while True:
        # RocksDB deletes and renames files in the background. List them again, so that a renamed one is not missed.
        with suppress(FileNotFoundError):
            return {path.suffix or path.name[:8] for path in directory.iterdir() if b"SECRET" in path.read_bytes()}


@pytest.mark.parametrize("recycled", [0, 1, 3])
@pytest.mark.slow
def test_purge_erases_deleted_data_from_every_rocksdb_file(tmp_path, recycled):
    directory = tmp_path / "store"
    store = RocksStore(directory, wal_recycle_files=recycled)
    rows = [(family, group, number) for family in FAMILIES for group in (1, 2, 9, 12) for number in range(100)]
    for flushes in (True, True, True, False):
        for family, group, number in rows:
            # Make each log file longer than what the purge itself writes.
            store.put(family, key(group, b"SECRET", number), b"SECRET" * 550)
        store.write_batch()
        if flushes:
            store.flush_all()
    scans = [store.freeze(Family.DATA)]
    for family, group, number in rows:
        store.delete(family, key(group, b"SECRET", number))
        store.put(family, key(group, b"public", number), b"public")
    store.write_batch()
    assert file_types_with_secret(directory) == {".log", ".sst", "MANIFEST"}

    async def purge_while_writing():
        compactor = Compactor(store, DiskSpace("n1", time.monotonic), time.monotonic, step_bytes=1)
        purger = FilePurger(store, directory, compactor, stall_timeout_s=0)
        purge = asyncio.create_task(purger.purge())
        count = 0
        while not purge.done():
            await asyncio.wait([purge], timeout=0.002)
            store.put(Family.DATA, key(1, b"written", count), b"")
            store.write_batch()
            count += 1
            if scans and purger.is_waiting_for_scan:
                assert ".sst" in file_types_with_secret(directory)
                scans.clear()
        purge.result()
        return count

    count = asyncio.run(purge_while_writing())
    assert not scans
    store.sync()
    assert file_types_with_secret(directory) == set()
    # Copying the open store simulates kill -9.
    shutil.copytree(directory, tmp_path / "copy")
    store.close()
    reopened = RocksStore(tmp_path / "copy")
    assert sum(len(list(reopened.scan(family, b"", b"\xff"))) for family in FAMILIES) == len(rows) + count
    assert not list(reopened.scan(Family.META, b"z", b"\xff"))
    reopened.close()
