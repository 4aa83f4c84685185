"""The gauges of a real RocksDB store."""

from pathlib import Path

import pytest

from node.monitoring.store_metrics import LEVELS, StoreCollector
from node.storage.rocks import RocksStore
from replication.ports import Family

pytestmark = pytest.mark.integration

FAMILIES = {family.name.lower() for family in Family}


def gauges(store: RocksStore) -> dict[str, dict[tuple[str, ...], float]]:
    """Return the samples of each gauge by its name, keyed by their label values."""
    return {
        family.name: {tuple(sample.labels.values()): sample.value for sample in family.samples}
        for family in StoreCollector(store).collect()
    }


def test_the_gauges_reflect_writes(tmp_path: Path) -> None:
    store = RocksStore(tmp_path, memtable_bytes=1 << 20, block_cache_bytes=1 << 20)
    before = gauges(store)
    assert set(before["trizone_rocksdb_memtable_bytes"]) == {(family,) for family in FAMILIES}
    assert before["trizone_rocksdb_block_cache_limit_bytes"][()] == 1 << 20
    assert len(before["trizone_rocksdb_files"]) == len(Family) * LEVELS
    for number in range(1000):
        store.put(Family.DATA, b"%d" % number, bytes(500))
    store.write_batch()
    store.sync()
    after = gauges(store)
    for name in ("trizone_rocksdb_memtable_bytes", "trizone_rocksdb_keys"):
        assert after[name]["data",] > before[name]["data",]
        assert after[name]["log",] == before[name]["log",]
    assert after["trizone_rocksdb_log_bytes"][()] > 500_000
    store.close()


@pytest.mark.interpreted
def test_metrics_read_only_rocksdb_properties_that_exist(tmp_path: Path) -> None:
    properties: dict[str, str] = {}

    class RecordingStore(RocksStore):
        def property_text(self, family: Family, name: str) -> str:
            properties[name] = super().property_text(family, name)
            return properties[name]

    store = RecordingStore(tmp_path)
    found = gauges(store)
    assert [name for name, text in properties.items() if not text] == [], "an unknown property would always show 0"
    assert {kind for _, kind in found["trizone_rocksdb_write_stalls"]} == {"delays", "stops"}
    store.close()
