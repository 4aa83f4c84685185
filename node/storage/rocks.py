"""The RocksDB store: one database per node, with five column families and one shared write batch.

It is used on the event loop. Syncs, flushes, compactions and multi-gets run in threads, because rocksdict releases the
GIL for them, though not for get, put, write and iterators. Invariant: every write goes through the write-ahead log in
batch order, and all families are flushed together, so the state after a crash is always a prefix of the batches.

RocksDB treats a damaged record in the middle of the write-ahead log as its end, and silently drops the synced writes
after it. So each sync records its position (node.storage.sync_mark), and a store that opens below it is damaged.

This module works around three bugs in rocksdict 0.3.29: iterators ignore snapshots, setting a lower bound sets the
upper bound, and the upper bound is a dangling pointer. An iterator without bounds is a consistent view as of its
creation.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

import rocksdict

from node.storage.cached_reads import CachedReads
from node.storage.damage_errors import store_error
from node.storage.errors import StoreDamaged, StoreError
from node.storage.flushing import IN_SLOT_FROM, FlushSlots
from node.storage.integrity import find_gap, find_lost_families
from node.storage.iterators import walk, walk_back
from node.storage.linked_folder import LinkedFolder
from node.storage.read_ahead import ReadAhead
from node.storage.sync_mark import KeptLogs, SyncedMark, log_bytes_in, synced_sequence
from replication.ports import Family, FrozenScan, Miss
from runtime.clock import SystemClock
from runtime.system.files import flush_drive

# HISTORY uses the default column family, because earlier releases cannot open a store with an unknown family.
_NAMES: Final = {
    Family.LOG: "log",
    Family.DATA: "data",
    Family.META: "meta",
    Family.OUTBOX: "outbox",
    Family.HISTORY: "default",
}

# Put flushed items into the block cache. Otherwise the first read of each block after a load would have to wait for a
# file read, or even for the disk. The log is excluded, because it is rarely read and would evict the items.
# rocksdict can set this option only by name, on an open family.
_CACHE_WHAT_IS_FLUSHED: Final = {"block_based_table_factory": "{prepopulate_block_cache=kFlushOnly;}"}

# The number of flushed files that trigger a compaction. DATA keeps RocksDB's default of four. Most rows of these
# families are deleted within seconds, but a compaction rewrites all remaining rows, about ten times the size of four
# small flushes. A scan reads every flushed file, so the families that are read more often get lower numbers.
_FILES_BEFORE_COMPACTION: Final = {"log": 32, "meta": 32, "outbox": 16, "default": 12}

# Once DATA is this many times the size of a memtable, its compaction trigger is raised to this many files, which saves
# a quarter of the work. In a smaller store compactions are cheap, and more files would only slow down reads.
_FILES_OF_LARGE_STORE: Final = 8

# RocksDB starts a new manifest at this size. node.encryption.purge fills the manifest up to it, to force a new one.
MANIFEST_BYTES_MAX: Final = 1024 * 1024


def _options(name: str, memtable_bytes: int, cache: rocksdict.Cache, wal_recycle_files: int) -> rocksdict.Options:
    options = rocksdict.Options.load_latest(str(files("node.storage") / "options"))[1][name]
    options.create_if_missing(True)
    options.create_missing_column_families(True)
    options.set_write_buffer_size(memtable_bytes)
    # Flush all families at the same batch, so that the table files are a consistent state even if the log is lost.
    options.set_atomic_flush(True)
    # Two more memtables than the default, because a write that waits for a flush blocks the whole event loop.
    options.set_max_write_buffer_number(4)
    # The event loop is the only writer.
    options.set_allow_concurrent_memtable_write(False)
    options.set_recycle_log_file_num(wal_recycle_files)
    # This bounds both the log files on disk and the restart time if flushes are late (see _begin_flush).
    options.set_max_total_wal_size(memtable_bytes * 4)
    options.set_keep_log_file_num(5)
    options.set_max_manifest_file_size(MANIFEST_BYTES_MAX)
    blocks = rocksdict.BlockBasedOptions()
    blocks.set_block_cache(cache)
    if name in ("data", "outbox"):  # the other families are only scanned, or read at startup
        blocks.set_bloom_filter(10, False)
    blocks.set_cache_index_and_filter_blocks(True)
    blocks.set_pin_l0_filter_and_index_blocks_in_cache(True)
    options.set_block_based_table_factory(blocks)
    if name in _FILES_BEFORE_COMPACTION:
        _tune_for_short_lived_rows(options, name, memtable_bytes)
    return options


def _tune_for_short_lived_rows(options: rocksdict.Options, name: str, memtable_bytes: int) -> None:
    files = _FILES_BEFORE_COMPACTION[name]
    options.set_level_zero_file_num_compaction_trigger(files)
    # Keep RocksDB's default distances from the compaction trigger.
    options.set_level_zero_slowdown_writes_trigger(files + 16)
    options.set_level_zero_stop_writes_trigger(files + 32)
    # This size also triggers a compaction, so that large flushes do not keep gigabytes of deleted rows.
    options.set_max_bytes_for_level_base(2 * memtable_bytes)
    options.set_compression_type(rocksdict.DBCompressionType.none())
    if name == "default":  # stream records are kept for a day
        options.set_bottommost_compression_type(rocksdict.DBCompressionType.lz4())


class _RocksReader:
    """The read methods that RocksStore and RocksView share (replication.ports.StoreReader)."""

    _folder: Path
    _families: list[rocksdict.Rdict]
    # Called before a read raises StoreDamaged, so that damage is handled even if the caller catches the exception.
    on_damage: Callable[[StoreDamaged], None]

    def get(self, family: Family, key: bytes) -> bytes | None:
        try:
            value: bytes | None = self._families[family].get(key)
        except Exception as error:
            raise self._unreadable(error) from error
        return value

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        iterator = self._families[family].iter()
        # The view is fixed when the iterator is created, so create it now and not at the generator's first step.
        iterator.seek(start)
        return walk(iterator, end, self._unreadable)

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        iterator = self._families[family].iter()
        iterator.seek_for_prev(end)
        return walk_back(iterator, start, end, self._unreadable)

    def _unreadable(self, error: Exception) -> StoreError:
        translated = store_error(error, f"cannot read {self._folder}")
        if isinstance(translated, StoreDamaged):
            self.on_damage(translated)
        return translated


class RocksStore(_RocksReader):
    """Implements replication.ports.Store with RocksDB."""

    def __init__(
        self,
        folder: Path,
        *,
        memtable_bytes: int = 64 << 20,
        block_cache_bytes: int = 128 << 20,
        wal_recycle_files: int = 1,
        slots: FlushSlots | None = None,
        allows_truncated_log: bool = False,
        wall_ms: Callable[[], int] = SystemClock.wall_ms,
        flush_drive: Callable[[Path], None] = flush_drive,
    ) -> None:
        """Raises StoreError or StoreDamaged. With `allows_truncated_log`, lost writes are reported in `self.cut`."""
        try:
            folder.mkdir(parents=True, exist_ok=True)
        except OSError as refusal:
            raise StoreError(f"cannot create the data directory {folder}: {refusal.strerror}") from refusal
        self._folder = folder
        self.on_damage = lambda _: None
        self._largest_slots = slots or FlushSlots(memtable_bytes)
        self._wall_ms = wall_ms
        self._flush_drive = flush_drive
        # Bytes written to the log since the last flush, and since the store was opened.
        self._unflushed_bytes = self.written_bytes = 0
        self._flush: threading.Thread | None = None
        self._large_from_bytes = _FILES_OF_LARGE_STORE * memtable_bytes
        self._is_large = False
        if damage := _silent_damage(folder):
            raise StoreDamaged(damage)
        cache = rocksdict.Cache(block_cache_bytes)
        # Keep the log files, because opening a store rewrites them, which would destroy any evidence of damage.
        logs = KeptLogs(folder)
        try:
            self._mark = SyncedMark(folder)
            logs.keep()
        except OSError as refusal:
            raise store_error(refusal, f"cannot open the store in {folder}") from refusal
        try:
            self._db = rocksdict.Rdict(
                str(folder),
                _options("default", memtable_bytes, cache, wal_recycle_files),
                {name: _options(name, memtable_bytes, cache, wal_recycle_files) for name in _NAMES.values()},
            )
            # The recovered data is treated as durable, but the last process may have been killed before it synced.
            flush_drive(folder)
        except Exception as error:
            self._mark.close()
            raise store_error(error, f"cannot open the store in {folder}") from error
        # Describes the loss if the store is consistent but lacks its last synced writes. Otherwise empty.
        self.cut = self._check_log_end(logs, allows_truncated_log)
        self._families = [self._db.get_column_family(_NAMES[family]) for family in Family]
        self._handles = [self._db.get_column_family_handle(_NAMES[family]) for family in Family]
        self._batch = rocksdict.WriteBatch(raw_mode=True)
        read_ahead = ReadAhead(folder, self.property_text, block_cache_bytes)
        self._cached = CachedReads(self, self._families, read_ahead, wall_ms)
        try:
            self._families[Family.DATA].set_options(_CACHE_WHAT_IS_FLUSHED)
            self._size_flushes()
        except Exception as error:
            self.close()
            raise store_error(error, f"cannot open the store in {folder}") from error

    def _check_log_end(self, logs: KeptLogs, allows_truncated_log: bool) -> str:
        """Describe the synced writes that the opened store lacks, or raise StoreDamaged if that is not allowed."""
        recovered, synced = self._db.latest_sequence_number(), self._mark.sequence
        if recovered >= synced:
            logs.drop()
            return ""
        loss = (
            f"the write-ahead log in {self._folder} ends at {recovered}, but it was synced up to {synced}: "
            "either syncs on this machine do not reach the disk, or acknowledged writes are in a damaged or "
            f"missing log file (the log is kept in {logs.folder})"
        )
        if not allows_truncated_log:
            self._mark.close()
            self._db.close()
            raise StoreDamaged(loss)
        return loss

    def get_cached(self, family: Family, key: bytes) -> bytes | None:
        return self._cached.get(family, key)

    def scan_cached(self, family: Family, start: bytes, end: bytes, backward: bool) -> Iterator[tuple[bytes, bytes]]:
        return self._cached.scan(family, start, end, backward)

    def load(self, misses: list[Miss]) -> None:
        self._cached.load(misses)

    def freeze(self, family: Family) -> FrozenScan:
        """Return a function that scans the family as it is now, unaffected by later writes."""
        options: Any = rocksdict.ReadOptions()  # the type stub lacks the argument below
        # These scans read whole tables, and must not evict the blocks that clients read.
        options.fill_cache(False)
        iterator = self._families[family].iter(options)

        def scan(start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
            iterator.seek(start)
            return walk(iterator, end, self._unreadable)

        return scan

    def put(self, family: Family, key: bytes, value: bytes) -> None:
        self._batch.put(key, value, self._handles[family])

    def delete(self, family: Family, key: bytes) -> None:
        self._batch.delete(key, self._handles[family])

    def delete_range(self, family: Family, start: bytes, end: bytes) -> None:
        self._batch.delete_range(start, end, self._handles[family])

    def write_batch(self) -> bool:
        """Write the batch atomically. Returns False if it was empty. Raises StoreError."""
        if self._batch.is_empty():
            return False
        # A rocksdict WriteBatch can be written only once.
        batch, self._batch = self._batch, rocksdict.WriteBatch(raw_mode=True)
        size_bytes: int = batch.size_in_bytes()
        self._unflushed_bytes += size_bytes
        self.written_bytes += size_bytes
        try:
            self._db.write(batch)
            if self._unflushed_bytes >= self._flush_from and self._slots.is_due(self._unflushed_bytes, self._wall_ms()):
                self._begin_flush()
        except Exception as error:
            raise store_error(error, f"cannot write to {self._folder}") from error
        return True

    def write_now(self, family: Family, key: bytes, value: bytes | None) -> None:
        """Write or delete one pair, bypassing the shared batch. Call it on the event loop. Raises StoreError."""
        try:
            if value is None:
                self._families[family].delete(key)
            else:
                self._families[family].put(key, value)
        except Exception as error:
            raise store_error(error, f"cannot write to {self._folder}") from error

    def _begin_flush(self) -> None:
        """Flush all families in the background, unless the previous flush is still running.

        If families were flushed separately, a rarely written family would retain every log file since its last flush.
        """
        if self.is_flushing:
            return
        self._unflushed_bytes = 0
        self._flush = threading.Thread(target=self._flush_in_background, name="flush")
        self._flush.start()
        self._size_flushes()

    def _flush_in_background(self) -> None:
        self.flush_all()
        if self._is_large or int(self.property_text(Family.DATA, "live-sst-files-size") or 0) < self._large_from_bytes:
            return
        # `set_options` writes a file. If the disk is full or broken, the next batch reports that.
        with contextlib.suppress(Exception):
            files, level_bytes = str(_FILES_OF_LARGE_STORE), str(self._large_from_bytes)
            options = {"level0_file_num_compaction_trigger": files, "max_bytes_for_level_base": level_bytes}
            self._families[Family.DATA].set_options(options)
            self._is_large = True

    @property
    def is_flushing(self) -> bool:
        """Whether a flush is running, started by this class or by RocksDB."""
        if self._flush is not None and self._flush.is_alive():
            return True
        return any(self.property_text(family, "num-immutable-mem-table") != "0" for family in Family)

    def flush_all(self) -> None:
        """Flush all families atomically. Blocks, but releases the GIL. A failure makes the next write fail.

        rocksdict's `flush` flushes only one family, even with `atomic_flush`. This method compacts an empty key range
        instead, because RocksDB flushes all families before a manual compaction.
        """
        self._families[Family.META].compact_range(None, b"")
        # Flush the drive's cache, because the next flush may recycle the log that is now obsolete. If the drive fails,
        # the next sync reports it.
        with contextlib.suppress(OSError):
            self._flush_drive(self._folder)

    def _size_flushes(self) -> None:
        # Estimate what a compaction would rewrite. Deleted rows are excluded, and so is LOG, which is rarely compacted.
        sizes = [self.property_text(family, "estimate-live-data-size") for family in Family if family is not Family.LOG]
        self._slots = self._largest_slots.sized_for(sum([int(size or 0) for size in sizes]))
        self._flush_from = IN_SLOT_FROM * self._slots.memtable_bytes

    def sync(self) -> None:
        """Make everything written so far durable. Blocks, but releases the GIL. Raises StoreError."""
        try:
            # Read the sequence first, because the sync may not cover concurrent writes.
            sequence = self._db.latest_sequence_number()
            self._db.flush_wal(True)
            self._flush_drive(self._folder)
            self._mark.note(sequence)
        except Exception as error:
            raise store_error(error, f"cannot sync {self._folder}") from error

    def copy_to(self, folder: Path) -> None:
        """Make a durable copy of the store, whose table files are hard links. Blocks. Raises StoreError."""
        try:
            # Unlike a flush, a checkpoint holds the GIL, so leave it as little work as possible.
            self.flush_all()
            rocksdict.Checkpoint(self._db).create_checkpoint(str(folder))
        except Exception as error:
            raise StoreError(f"cannot copy the store to {folder}: {error}") from error

    def compact(self, family: Family, start: bytes, end: bytes, *, rewrites_all: bool = False) -> None:
        """Reclaim the space of deleted rows in a range. Blocks, but releases the GIL. Raises StoreError.

        Without `rewrites_all`, a file that overlaps no other file is only moved down a level, and keeps its tombstones.
        """
        options = rocksdict.CompactOptions()
        if rewrites_all:
            options.set_bottommost_level_compaction(rocksdict.BottommostLevelCompaction.force_optimized())
        try:
            self._families[family].compact_range(start, end, options)
        except Exception as error:
            raise store_error(error, f"cannot compact {self._folder}") from error

    def property_text(self, family: Family, name: str) -> str:
        """Return the property `rocksdb.<name>`, or an empty string if unknown. Thread-safe, and takes microseconds."""
        return self._families[family].property_value(f"rocksdb.{name}") or ""

    def table_files(self) -> list[dict[str, Any]]:
        return self._db.live_files()

    def log_bytes(self) -> int:
        return log_bytes_in(self._folder)

    def close(self) -> None:
        self._mark.close()
        if self._flush is not None:
            self._flush.join()
        if self._families:
            # On close, rocksdict flushes each family separately. Flush them atomically first, so that nothing is left.
            self.flush_all()
        self._families.clear()
        self._handles.clear()
        self._db.close()


class RocksView(_RocksReader):
    """A read-only view of the store of a stopped node, which may be damaged.

    It is opened through node.storage.linked_folder, because rocksdict writes a file even in read-only mode. It shows as
    much data as can be read, and `findings` describes the damage.
    """

    def __init__(self, folder: Path) -> None:
        """Raises StoreError if there is no store, or if none of it can be read."""
        self._folder = folder
        self.on_damage = lambda _: None
        self.findings: list[str] = []
        if damage := _silent_damage(folder):
            self.findings.append(damage)
        self._lost: list[Family] = []
        self._links = LinkedFolder(folder)
        try:
            self._open_best(synced_sequence(folder))
        except BaseException:
            self._links.close()
            raise
        self.sequence: int = self._db.latest_sequence_number()

    def _open_best(self, synced: int) -> None:
        """Try to open the store normally, then by skipping damaged log records, and finally by repairing it."""
        error = self._try_open(rocksdict.DBRecoveryMode.point_in_time())
        if error is None:
            recovered = self._db.latest_sequence_number()
            if recovered >= synced:
                return
            self.findings.append(
                f"the write-ahead log ends at {recovered}, but it was synced up to {synced}: damaged records hide the "
                "rest; readable records after them are also shown"
            )
            self._db.close()
        else:
            self.findings.append(self._links.with_real_paths(str(error)))
        skipping = rocksdict.DBRecoveryMode.skip_any_corrupted_record()
        if not self._links.use_kept_logs() and self._try_open(skipping, is_strict=False) is None:
            # A repair drops every table file with a bad block, so it helps only if neither LOG nor DATA is readable.
            if any(_is_partly_readable(self._families[family]) for family in (Family.LOG, Family.DATA)):
                return
            self._families.clear()
            self._db.close()
        try:
            rocksdict.Rdict.repair(str(self._links.path), rocksdict.Options(raw_mode=True))
        except Exception as failure:
            raise store_error(failure, f"cannot read any data in {self._folder}") from failure
        error = self._try_open(rocksdict.DBRecoveryMode.skip_any_corrupted_record(), is_repaired=True)
        if error is not None:
            raise store_error(error, f"cannot read any data in {self._folder}") from error

    def _try_open(
        self, mode: rocksdict.DBRecoveryMode, *, is_strict: bool = True, is_repaired: bool = False
    ) -> Exception | None:
        """Open the linked files. Returns the error, or None on success."""
        options = rocksdict.Options(raw_mode=True)
        options.set_wal_recovery_mode(mode)
        options.set_paranoid_checks(is_strict)
        path = str(self._links.path)
        names = set(_NAMES.values())
        try:
            if is_repaired:
                names &= set(rocksdict.Rdict.list_cf(path))
            self._db = rocksdict.Rdict(
                path, options, dict.fromkeys(names, options), rocksdict.AccessType.read_only(False)
            )
        except Exception as error:
            return error
        self._lost = [family for family in Family if _NAMES[family] not in names]
        lost = [_NAMES[family] for family in self._lost]
        if lost:
            self.findings.append(f"all data in these column families is lost: {', '.join(lost)}")
        self._families = [
            self._db.get_column_family(_NAMES[family] if _NAMES[family] in names else "default") for family in Family
        ]
        return None

    def get(self, family: Family, key: bytes) -> bytes | None:
        return None if family in self._lost else super().get(family, key)

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return iter(()) if family in self._lost else super().scan(family, start, end)

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        return iter(()) if family in self._lost else super().scan_back(family, start, end)

    def _unreadable(self, error: Exception) -> StoreError:
        # Show the store's real directory in the message, not the temporary directory.
        return super()._unreadable(Exception(self._links.with_real_paths(str(error))))

    def close(self) -> None:
        self._families.clear()
        self._db.close()
        self._links.close()


def _silent_damage(folder: Path) -> str:
    """A description of damage that RocksDB would not report when it opens the store; empty if there is none."""
    try:
        names = rocksdict.Rdict.list_cf(str(folder))
    except Exception:
        return ""  # a new store, or a damaged manifest, which opening the store reports
    return find_lost_families(folder, set(_NAMES.values()) - set(names)) or find_gap(folder)


def _is_partly_readable(family: rocksdict.Rdict) -> bool:
    """Whether the column family is empty, or its first or last key can be read."""
    for go in ("seek_to_first", "seek_to_last"):
        iterator = family.iter()
        getattr(iterator, go)()
        with contextlib.suppress(Exception):
            iterator.status()
            return True
    return False
