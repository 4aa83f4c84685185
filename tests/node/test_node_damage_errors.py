"""Which of RocksDB's error messages indicate damage."""

import pytest

from node.storage.damage_errors import indicates_damage

pytestmark = pytest.mark.unit


@pytest.mark.parametrize(
    "text",
    [
        "Corruption: block checksum mismatch: stored = 1, computed = 2  in /d/000009.sst offset 0 size 4000",
        "Corruption: Corruption: IO error: No such file or directory: While open a file for random read: /d/11.sst: "
        "No such file or directory",
        "IO error: While pread offset 64416 len 53: /d/000011.sst: Input/output error",
        "IO error: While reading file sequentially: /d/000010.log: Input/output error",
        "IO error: While pread offset 0 len 4096: /d/000011.sst: Structure needs cleaning",
        "IO error: While pread offset 0 len 4096: /d/000011.sst: Bad message",
        "IO error: No such file or directory: While opening a file for sequentially reading: /d/MANIFEST-000005: "
        "No such file or directory",
    ],
)
def test_rocksdb_corruption_and_read_errors_are_classified_as_disk_damage(text: str) -> None:
    assert indicates_damage(text)


@pytest.mark.parametrize(
    "text",
    [
        "IO error: No space left on device: While appending to file: /d/000010.log: No space left on device",
        "Corruption: IO error: While open a file for random read: /d/000011.sst: Too many open files",
        "IO error: While open a file for random read: /d/000011.sst: Permission denied",
        "IO error: While lock file: /d/LOCK: Resource temporarily unavailable",
        "IO error: While pread offset 0 len 4096: /d/000011.sst: Cannot allocate memory",
        "IO error: Stale file handle",
        # Earlier writes are unharmed, and the writes that this sync should have covered were never acknowledged.
        "IO error: While fdatasync: /d/000010.log: Input/output error",
        "IO error: While appending to file: /d/000010.log: Input/output error",
        "Invalid argument: Column families not opened: outbox",
        "Not implemented: unknown format",
        "Resource busy: ",
        "Shutdown in progress: ",
        "Operation timed out: Timeout Acquiring Mutex",
    ],
)
def test_transient_rocksdb_errors_are_not_treated_as_corruption(text: str) -> None:
    assert not indicates_damage(text)
