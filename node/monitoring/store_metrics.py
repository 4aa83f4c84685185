"""The metrics of RocksDB: memtables, levels, compaction, cache, write stalls and the write-ahead log.

They are read during a scrape, without the event loop, because any thread may read RocksDB's counters.
"""

import re
from collections.abc import Iterable
from typing import Protocol

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

from replication.ports import Family

LEVELS = 7
# By metric name, the RocksDB property and the help text.
_FAMILY_GAUGES = {
    "trizone_rocksdb_memtable_bytes": ("cur-size-all-mem-tables", "Size of memtables, including immutable ones"),
    "trizone_rocksdb_immutable_memtables": ("num-immutable-mem-table", "Full memtables waiting to be flushed"),
    "trizone_rocksdb_pending_compaction_bytes": (
        "estimate-pending-compaction-bytes",
        "Estimated bytes that compaction must rewrite to bring all levels to their target size",
    ),
    "trizone_rocksdb_table_bytes": ("live-sst-files-size", "Size of live table files"),
    "trizone_rocksdb_keys": ("estimate-num-keys", "Estimated number of keys"),
}
# These properties describe the whole database, so every column family returns the same value.
_STORE_GAUGES = {
    "trizone_rocksdb_flushes_running": ("num-running-flushes", "Flushes in progress"),
    "trizone_rocksdb_compactions_running": ("num-running-compactions", "Compactions in progress"),
    "trizone_rocksdb_writes_stopped": ("is-write-stopped", "1 if writes are waiting for a flush or compaction"),
    "trizone_rocksdb_delayed_write_bytes_per_second": (
        "actual-delayed-write-rate",
        "Rate to which writes are throttled, or 0 if they are not throttled",
    ),
    "trizone_rocksdb_block_cache_bytes": ("block-cache-usage", "Size of the blocks in the cache"),
    "trizone_rocksdb_block_cache_limit_bytes": ("block-cache-capacity", "Capacity of the block cache"),
    "trizone_rocksdb_block_cache_pinned_bytes": ("block-cache-pinned-usage", "Size of blocks that cannot be evicted"),
    "trizone_rocksdb_background_errors": ("background-errors", "Flushes and compactions that failed since startup"),
}
_STALLS = "cf-write-stall-stats"
_STALL = re.compile(r"total-(delays|stops): (\d+)")


class StoreProperties(Protocol):
    """The part of node.storage.rocks.RocksStore that the metrics use."""

    def property_text(self, family: Family, name: str) -> str:
        """Return a RocksDB property, or an empty string if the name is unknown."""

    def log_bytes(self) -> int:
        """Return the total size of the write-ahead log files."""


class StoreCollector(Collector):
    def __init__(self, store: StoreProperties) -> None:
        self._store = store

    def collect(self) -> Iterable[CounterMetricFamily | GaugeMetricFamily]:
        for name, (source, text) in _FAMILY_GAUGES.items():
            gauge = GaugeMetricFamily(name, text, labels=("family",))
            for family in Family:
                gauge.add_metric((family.name.lower(),), self._number(family, source))
            yield gauge
        for name, (source, text) in _STORE_GAUGES.items():
            yield GaugeMetricFamily(name, text, value=self._number(Family.DATA, source))
        yield self._levels()
        yield self._stalls()
        yield GaugeMetricFamily(
            "trizone_rocksdb_log_bytes", "Size of the write-ahead log files", value=self._store.log_bytes()
        )

    def _number(self, family: Family, name: str) -> int:
        return int(self._store.property_text(family, name) or 0)

    def _levels(self) -> GaugeMetricFamily:
        files = GaugeMetricFamily("trizone_rocksdb_files", "Table files by level", labels=("family", "level"))
        for family in Family:
            for level in range(LEVELS):
                files.add_metric((family.name.lower(), str(level)), self._number(family, f"num-files-at-level{level}"))
        return files

    def _stalls(self) -> CounterMetricFamily:
        stalls = CounterMetricFamily(
            "trizone_rocksdb_write_stalls", "Number of write slowdowns and stops", labels=("family", "kind")
        )
        for family in Family:
            for kind, count in _STALL.findall(self._store.property_text(family, _STALLS)):
                stalls.add_metric((family.name.lower(), kind), int(count))
        return stalls
