"""Seeded defects of global tables at a split.

A random run of three regions takes many seconds, so these runs follow a script and have no other faults. The usual
checks apply. In most scripts, the catalog is never notified of a split.
"""

import asyncio
import functools
import random
import re
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest
from defect_support import until

from node.machine.stream import StreamRecords
from services.global_tables import merging
from services.global_tables.cursors import Cursors
from services.global_tables.merging import outbox_state, read_versions
from services.global_tables.shipping import Shipper
from services.global_tables.strong import methods
from services.jobs.cluster import Cluster, PartitionMoved
from simulation import run as runs
from simulation.regions import run
from simulation.regions.plan import REGIONS, RegionsPlan, draw_plan
from simulation.regions.writers import Writers
from topology.settings.cluster import DAY_MS, StreamSettings
from wire import data_pb2

pytestmark = [
    pytest.mark.simulation,
    pytest.mark.usefixtures("fixed_nodes"),
    pytest.mark.rotating("simulation", separate=True),
]

Patch = pytest.MonkeyPatch
EAST, WEST, THIRD = REGIONS
KEYS = [f"g{number}r{number}" for number in range(10)]
RETENTION_S = 5.0


class Script(run.RegionsRun):
    """One partition in each region, and no requests except those of `play`."""

    is_strong = False
    west_ahead_ms = 0
    retention_ms = DAY_MS

    @classmethod
    def draw_plan(cls, draw: random.Random) -> RegionsPlan:
        plan = draw_plan(draw)
        changes = {"partitions": 1, "machines": 3, "splits": 2, "split_report_delay_s": 1e6, "object_bytes": 500}
        changes |= {"faults": (), "latency_s": 0.0005, "sync_s": 0.001, "slow_sync_probability": 0.0}
        changes["streams"] = StreamSettings().model_copy(update={"retention_ms": cls.retention_ms})
        long_timers = {"horizon_interval_ms": DAY_MS, "leave_wait_ms": DAY_MS}
        return RegionsPlan(
            knobs={
                name: replace(knobs, regions=knobs.regions.model_copy(update=long_timers), **changes)
                for name, knobs in plan.knobs.items()
            },
            clock_offsets_ms={EAST: 0, WEST: cls.west_ahead_ms, THIRD: 0},
            latency_s=0.005,
            is_strong=cls.is_strong,
            has_witness=False,
            has_short_leave_wait=False,
            has_short_horizon=False,
        )

    def execute(self) -> None:
        for region in self.regions.values():
            region.cluster.start()
            region.workers.begin()
            region.workers.heal()
        self.do(EAST, self.owner.create_table())
        self.play()
        self._converge(self.differences)
        self._check_histories()

    def play(self) -> None:
        raise NotImplementedError

    def do(self, region: str, work: Coroutine[Any, Any, Any]) -> None:
        task = self._begin(self.regions[region], work)
        self.world.run_until(self.world.now + 60, task.done)
        task.result()

    def add_west(self) -> None:
        self.do(EAST, self.owner._add(WEST))
        self.do(EAST, self.owner._all_active())

    def write(self, region: str) -> None:
        """Give every key a new value."""
        self.do(region, self._write_all(region))

    async def _write_all(self, region: str) -> None:
        writers = self.owner.replicas[region]
        puts = [writers._set(0, "Put", key, writers.registers.next_value()) for key in KEYS]
        if not all(await asyncio.gather(*puts)):
            raise self.world.violation(f"a write failed in {region}")

    def write_and_split(self, region: str, kind: int, split_region: str, first_hash: bytes) -> None:
        """Partition 1 splits while operations of this kind, grouped by the old map, are in flight to it."""
        submit, held, children = Cluster.submit, [], self.regions[split_region].cluster.checks.ranges.children

        async def submit_after_the_split(*arguments: Any, **options: Any) -> bytes:
            held.append(arguments)
            await until(lambda: children)
            return await submit(*arguments, **options)

        def hold(cluster: Cluster, submitted_kind: int, *arguments: Any, **options: Any) -> Awaitable[bytes]:
            return (submit_after_the_split if submitted_kind == kind else submit)(
                cluster, submitted_kind, *arguments, **options
            )

        with Patch.context() as patch:
            patch.setattr(Cluster, "submit", hold)
            writing = self._begin(self.regions[region], self._write_all(region))
            self.world.run_until(self.world.now + 60, lambda: bool(held))
            assert held, "the writes have caused no such operation"
            self.split(split_region, 1, first_hash)
        self._finish("write", [writing])

    def split(self, region: str, parent: int, first_hash: bytes) -> None:
        cluster = self.regions[region].cluster
        before = len(cluster.checks.ranges.children)
        request = data_pb2.SplitRequest(partition=parent, first_hash=first_hash)
        self.do(region, self.regions[region].faults._splitter._request_split(request))
        self._converge(lambda: ["no split"] if len(cluster.checks.ranges.children) == before else [])


def hash_at(first_byte: int) -> bytes:
    return bytes([first_byte]).ljust(16, b"\0")


class WritesInBothRegionsWithClockSkew(Script):
    west_ahead_ms = 300_000

    def play(self) -> None:
        self.add_west()
        self.write(WEST)
        self._converge(self.differences)
        self.split(EAST, 1, hash_at(0x40))
        self.write(EAST)
        self._converge(self.differences)
        self.write_and_split(EAST, data_pb2.MERGE, WEST, hash_at(0xA0))


class LateWritesOfOldItems(Script):
    def play(self) -> None:
        self.write(EAST)
        self.add_west()
        self.links.severed.add(WEST)
        self.write(WEST)
        self.world.run_until(self.world.now + self.plan.clock_error_s)
        self.split(EAST, 1, hash_at(0x40))
        self.links.severed.clear()


class TrimAfterTwoSplits(Script):
    retention_ms = int(RETENTION_S * 1000)

    def play(self) -> None:
        east = self.regions[EAST]
        east.cluster.held_reports.stop()
        self.add_west()
        self.links.severed.add(WEST)
        self.write(EAST)
        self.split(EAST, 1, hash_at(0x40))
        self._converge(lambda: ["no child"] if len(east.cluster.newest_catalog().partitions) < 3 else [])
        self.split(EAST, 2, hash_at(0xA0))
        self.world.run_until(self.world.now + RETENTION_S)
        self.links.severed.clear()


class StrongReplicaReturns(Script):
    is_strong = True

    def play(self) -> None:
        self.write(EAST)
        self.regions[THIRD].power_off()
        # Low enough to move the acceptors.
        self.write_and_split(EAST, data_pb2.TRY_WRITES, EAST, hash_at(0x01))
        self.split(WEST, 1, hash_at(0x02))
        for _ in range(5):
            self.write(WEST)
        self.world.run_until(self.world.now + 3)
        self.regions[THIRD].power_on()
        self._converge(lambda: [] if self.versions.strong_pages else ["no copy"])


def violation_of(script: type[Script]) -> str:
    with Patch.context() as patch:
        patch.setattr(runs, "RegionsRun", script)
        patch.setattr(run, "draw_plan", script.draw_plan)
        patch.setattr(run, "REGIONS", REGIONS if script.is_strong else (EAST, WEST))
        patch.setattr(run, "BOUND_S", 12.0 if script.is_strong else 4.0)
        patch.setattr(Writers, "start", lambda _self: None)
        return runs.run_seed(1, only="regions", splits=False).violation


violation_without_defect = functools.cache(violation_of)


def _change_child(patch: Patch, change: Callable[[data_pb2.StreamShards, int], None]) -> None:
    split = StreamRecords.split

    def changed(self: StreamRecords, partition: int, hybrid_time: int, log_index: int) -> data_pb2.StreamShards:
        child = split(self, partition, hybrid_time, log_index)
        change(child, hybrid_time)
        return child

    patch.setattr(StreamRecords, "split", changed)


def child_starts_with_hybrid_time(patch: Patch) -> None:
    _change_child(patch, lambda child, _time: child.ClearField("clock"))


def child_shard_starts_at_the_split(patch: Patch) -> None:
    _change_child(patch, lambda child, time: setattr(child.shards[0], "start", time))


def children_get_no_feeds(patch: Patch) -> None:
    add_feeds = Shipper._add_feeds

    def once(self: Shipper, sender: Any, peer: Any, turns: Any) -> Any:
        return [] if self._feeds[peer.id] else add_feeds(self, sender, peer, turns)

    patch.setattr(Shipper, "_add_feeds", once)


def copy_skips_only_the_parents_cursor(patch: Patch) -> None:
    patch.setattr(Cursors, "skip_to", lambda self, key, position: setattr(self.by_partition[key], "position", position))


def child_does_not_wait_for_its_parent(patch: Patch) -> None:
    follows_parent = Cursors.follows_parent
    patch.setattr(Cursors, "follows_parent", lambda self, partition, _position: follows_parent(self, partition, 0))


def merge_is_not_regrouped(patch: Patch) -> None:
    """After MOVED, the same rows go to the same partition with the new number of its children."""
    merge_into = merging.merge_into

    async def again(cluster: Cluster, outbox_id: int, partition: int, splits: int, merged: data_pb2.Merge) -> None:
        try:
            await merge_into(cluster, outbox_id, partition, splits, merged)
        except PartitionMoved:
            await merge_into(cluster, outbox_id, partition, cluster.partition_map.splits[partition], merged)

    patch.setattr(merging, "merge_into", again)


def trial_writes_are_not_regrouped(patch: Patch) -> None:
    """After MOVED, the same writes go to the same partition again."""
    submit = Cluster.submit

    async def submit_until_accepted(*arguments: Any) -> bytes:
        while True:
            with suppress(PartitionMoved):
                return await submit(*arguments)
            await asyncio.sleep(0.1)

    def submit_or_retry(cluster: Cluster, kind: int, *arguments: Any, **options: Any) -> Awaitable[bytes]:
        return (submit_until_accepted if kind == data_pb2.TRY_WRITES else submit)(cluster, kind, *arguments, **options)

    patch.setattr(Cluster, "submit", submit_or_retry)


def journal_operations_are_routed_without_a_key(patch: Patch) -> None:
    submit = Cluster.submit
    patch.setattr(Cluster, "submit", lambda *arguments, key=b"", **options: submit(*arguments, **options))


def copy_reads_only_listed_partitions(patch: Patch) -> None:
    """A copy reads only the partitions that the catalog lists."""

    async def rows_after(cluster: Cluster, outbox_id: int, after: bytes) -> data_pb2.VersionedRows:
        (partition,) = [record.id for record in cluster.copy.catalog.partitions if record.id]
        where = cluster, outbox_id, partition, cluster.partition_map.splits[partition]
        return await read_versions(*where, after, (await outbox_state(*where)).applied_time)

    patch.setattr(methods, "_rows_after", rows_after)


DIFFERS = r"is \w+ in [\w-]+, and (\w+ in|its largest version)"
OUTSIDE = "writes a key outside its range"
CASES = [
    (child_starts_with_hybrid_time, WritesInBothRegionsWithClockSkew, DIFFERS),
    (children_get_no_feeds, WritesInBothRegionsWithClockSkew, DIFFERS),
    (merge_is_not_regrouped, WritesInBothRegionsWithClockSkew, OUTSIDE),
    (child_shard_starts_at_the_split, LateWritesOfOldItems, DIFFERS),
    (copy_skips_only_the_parents_cursor, TrimAfterTwoSplits, DIFFERS),
    (child_does_not_wait_for_its_parent, TrimAfterTwoSplits, DIFFERS),
    (trial_writes_are_not_regrouped, StrongReplicaReturns, "a write failed"),
    (journal_operations_are_routed_without_a_key, StrongReplicaReturns, OUTSIDE),
    (copy_reads_only_listed_partitions, StrongReplicaReturns, DIFFERS),
]


@pytest.mark.parametrize(("defect", "script", "found_as"), CASES, ids=[case[0].__name__ for case in CASES])
def test_simulation_detects_injected_global_table_bugs_during_a_split(
    monkeypatch: Patch, defect: Callable[[Patch], None], script: type[Script], found_as: str
) -> None:
    assert not violation_without_defect(script)
    defect(monkeypatch)
    violation = violation_of(script)
    assert re.search(found_as, violation), violation
