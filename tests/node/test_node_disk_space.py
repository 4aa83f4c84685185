"""When a node has enough disk space for background work, and how it frees some while that work waits."""

import asyncio
import random
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from moving_support import GROUP, MovingCluster

from node.background.compaction import Reclaimer
from node.base.disk_space import MIB, REPORT_KEPT_S, DiskSpace, Gauge
from node.encryption.purge import FilePurger
from node.storage.compactor import MARGIN_BYTES, Compactor, gauge_of, memtable_bytes, step_ranges, table_bytes
from node.storage.rocks import RocksStore
from replication.ports import Family
from runtime.clock import ManualClock
from topology.status.problems import space_problems
from wire.data_pb2 import DiskReport, NodeStatus

pytestmark = pytest.mark.unit


def space_of(free_bytes: Callable[[], int], *, table_mib: int = 0, clock: ManualClock | None = None) -> DiskSpace:
    space = DiskSpace("n1", (clock or ManualClock()).monotonic)
    space.gauge = Gauge("a", free_bytes, lambda: table_mib * MIB, lambda: 4 * MIB)
    return space


def peer_reports(*file_systems: str) -> list[DiskReport]:
    return [DiskReport(node_id=f"n{number}", file_system=name) for number, name in enumerate(file_systems, 2)]


@pytest.mark.parametrize(
    ("file_systems", "table_mib", "needed_mib"),
    [("bc", 60, 100), ("aa", 60, 300), ("aabaa", 60, 500), ("", 60, 300), ("b", 60, 300), ("bc", 500_000, 2088)],
    ids=["own disk", "shared by three", "shared by five", "no peer report", "one peer report", "large store"],
)
def test_free_space_reserve_scales_with_the_number_of_nodes_sharing_a_file_system(
    file_systems: str, table_mib: int, needed_mib: int
) -> None:
    free = needed_mib * MIB
    space = space_of(lambda: free, table_mib=table_mib)
    space.update_peers([DiskReport(node_id="n1", file_system="a"), *peer_reports(*file_systems)])
    assert (space.shortage(), space.spare_bytes()) == ("", 0)
    free -= 1
    assert space.shortage().startswith(f"the disk of node n1 has {needed_mib - 1} MiB free and needs at least ")
    assert space.report(has_replicas=True).shortage
    assert not space.report(has_replicas=False).shortage
    free += 1 + 30 * MIB
    assert space.spare_bytes() == 30 * MIB


def test_low_disk_space_report_from_a_peer_is_kept_until_it_expires() -> None:
    clock = ManualClock()
    space = space_of(lambda: 1000 * MIB, clock=clock)
    space.update_peers([DiskReport(node_id="n3", shortage="n3 is short")])
    space.update_peers(peer_reports("b"))
    assert (space.shortage(), space.cluster_shortage()) == ("", "n3 is short")
    clock.advance(REPORT_KEPT_S)
    space.update_peers(peer_reports("b"))
    assert not space.cluster_shortage()


def test_status_reports_which_background_job_is_waiting_for_disk_space() -> None:
    status = NodeStatus(node_id="n1", waiting_for_space={"encryption": "the disk of node n1 has 5 MiB free"})
    assert [problem.text for problem in space_problems([status, NodeStatus(node_id="n2")])] == [
        "encryption on node n1 is waiting for disk space: the disk of node n1 has 5 MiB free"
    ]


def test_nearly_empty_store_on_a_small_disk_is_not_reported_as_low_on_space(tmp_path: Path) -> None:
    space = space_of(lambda: 0)
    with closing(RocksStore(tmp_path)) as store:
        for family in Family:
            store.put(family, b"key", b"value")
        store.write_batch()
        space.gauge = gauge_of(store, tmp_path)._replace(free_bytes=lambda: 20 * MIB, total_bytes=lambda: 64 * MIB)
        assert not space.shortage()
        store.put(Family.DATA, b"large", bytes(2 * MIB))
        store.write_batch()
        assert space.shortage()


@pytest.fixture
def cluster() -> MovingCluster:
    """The follower n3 needs a snapshot."""
    cluster = MovingCluster()
    cluster.transfer_leadership("n1")
    cluster.crash("n3")
    assert all(cluster.write(f"k{number}", "v") for number in range(70))
    cluster.start("n3")
    return cluster


def test_follower_low_on_space_still_accepts_a_snapshot_needed_for_quorum(cluster: MovingCluster) -> None:
    cluster.host("n3").space.gauge = Gauge(free_bytes=lambda: 200 * MIB, family_bytes=lambda: 1000 * MIB)
    cluster.crash("n2")
    cluster.until(lambda: cluster.write("needs n3", "v"), "the group has a majority", within_s=10)


def test_follower_low_on_disk_space_waits_for_free_space_before_accepting_a_snapshot(cluster: MovingCluster) -> None:
    leader, follower = cluster.host("n1"), cluster.host("n3")
    follower.space.gauge = Gauge(free_bytes=lambda: 200 * MIB, family_bytes=lambda: 1000 * MIB)
    before = follower.group(GROUP).applied_index
    cluster.until(lambda: "copying a replica" in follower.space.waiting_jobs(), "the follower waits")
    cluster.run(1.0)
    assert follower.group(GROUP).applied_index == before
    assert cluster.write("meanwhile", "v")
    follower.space.gauge = follower.space.gauge._replace(free_bytes=lambda: 2000 * MIB)
    assert follower.space.shortage()
    cluster.until(lambda: follower.group(GROUP).applied_index == leader.group(GROUP).applied_index, "n3 has caught up")
    assert not follower.space.waiting_jobs()


# ------------------------------------------------------------------ compactions
class SmallDisk:
    """A real store with two tables of 1 MB, on a disk with `spare_bytes` per node beyond what a flush needs."""

    def __init__(self, store: RocksStore) -> None:
        self.store, self.spare_bytes = store, MIB // 2
        for table in (b"a", b"b"):
            for number in range(10):
                store.put(Family.DATA, table + bytes([number]), random.Random(number).randbytes(100_000))
            store.write_batch()
            store.flush_all()
        self.space = space_of(lambda: 3 * (self.spare_bytes + MARGIN_BYTES + memtable_bytes(store)))
        self.compactor = Compactor(store, self.space, lambda: 0.0)

    def delete(self, start: bytes, end: bytes) -> None:
        self.store.delete_range(Family.DATA, start, end)
        self.store.write_batch()

    @property
    def data_mb(self) -> int:
        return round(table_bytes(self.store, Family.DATA) / 1e6)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    with closing(RocksStore(tmp_path)) as store:
        yield SmallDisk(store)


def test_space_of_deleted_tables_is_reclaimed_once_there_is_room_to_compact(disk: SmallDisk) -> None:
    reclaimer = Reclaimer(disk.store, disk.compactor, disk.space)

    async def reclaim() -> None:
        disk.delete(b"a", b"b")
        await reclaimer.run_once(lambda: 1)
        assert disk.data_mb == 2
        disk.spare_bytes = 3 * MIB // 2
        await reclaimer.run_once(lambda: 1)
        assert disk.data_mb == 1
        disk.spare_bytes = 1000
        disk.delete(b"b", b"c")
        await reclaimer.run_once(lambda: 2)
        assert disk.data_mb == 0

    asyncio.run(reclaim())


def test_no_compaction_is_forced_while_the_disk_has_enough_free_space(disk: SmallDisk) -> None:
    disk.spare_bytes = 100 * MIB
    disk.delete(b"a", b"c")
    asyncio.run(Reclaimer(disk.store, disk.compactor, disk.space).run_once(lambda: 1))
    assert disk.data_mb == 2


@pytest.mark.slow
@pytest.mark.parametrize("spare_bytes", [-1, MIB // 2], ids=["no space to flush", "no space to compact"])
def test_purge_of_unencrypted_files_waits_for_free_disk_space(
    disk: SmallDisk, tmp_path: Path, spare_bytes: int
) -> None:
    disk.spare_bytes = spare_bytes
    disk.delete(b"a", b"b")

    async def purge() -> None:
        purging = asyncio.create_task(FilePurger(disk.store, tmp_path, disk.compactor).purge())
        while not (disk.space.waiting_jobs() or purging.done()):
            await asyncio.wait([purging], timeout=0.01)
        assert (list(disk.space.waiting_jobs()), disk.data_mb) == (["encryption"], 2)
        assert (disk.store.property_text(Family.DATA, "num-entries-active-mem-table") == "0") == (spare_bytes > 0)
        disk.spare_bytes = 10 * MIB
        assert disk.space.shortage()
        await purging

    asyncio.run(purge())
    assert (disk.space.waiting_jobs(), disk.data_mb) == ({}, 1)


def test_compaction_is_split_into_key_ranges_of_limited_size(disk: SmallDisk) -> None:
    assert step_ranges(disk.store, Family.DATA, b"", b"\xff", MIB // 2) == [b"", b"b\x00", b"\xff"]
    assert step_ranges(disk.store, Family.DATA, b"", b"\xff", 2 * MIB) == [b"", b"\xff"]
    assert step_ranges(disk.store, Family.DATA, b"a\x05", b"b", 1) == [b"a\x05", b"b"]
