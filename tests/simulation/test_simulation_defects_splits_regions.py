"""Seeded defects of global tables at a split.

A random run of three regions takes many seconds, so these runs follow a script and have no other faults. The usual
checks judge them. Unless a script says otherwise, the catalog never hears of a split.
"""

from __future__ import annotations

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
    """One partition in each region, and clients that do only what `play` says."""

    is_strong = False
    west_ahead_ms = 0
    retention_ms = DAY_MS

    @classmethod
    def draw_plan(cls, draw: random.Random) -> RegionsPlan:
        plan = draw_plan(draw)
        changes = {"partitions": 1, "machines": 3, "splits": 2, "split_report_delay_s": 1e6, "object_bytes": 500}
        changes |= {"faults": (), "latency_s": 0.0005, "sync_s": 0.001, "slow_sync_probability": 0.0}
        changes["streams"] = StreamSettings().model_copy(update={"retention_ms": cls.retention_ms})
        patient = {"horizon_interval_ms": DAY_MS, "leave_wait_ms": DAY_MS}
        return RegionsPlan(
            knobs={
                name: replace(knobs, regions=knobs.regions.model_copy(update=patient), **changes)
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
        if not all(await asyncio.gather(*[writers._set(0, "Put", key, writers.next_value()) for key in KEYS])):
            raise self.world.violation(f"a write failed in {region}")

    def write_and_split(self, region: str, kind: int, split_region: str, first_hash: bytes) -> None:
        """Partition 1 splits while operations of this kind, grouped by the old map, are on their way to it."""
        ask, held, children = Cluster.submit, [], self.regions[split_region].cluster.checks.ranges.children

        async def ask_after_the_split(*arguments: Any, **options: Any) -> bytes:
            held.append(arguments)
            await until(lambda: children)
            return await ask(*arguments, **options)

        def hold(cluster: Cluster, asked: int, *arguments: Any, **options: Any) -> Awaitable[bytes]:
            return (ask_after_the_split if asked == kind else ask)(cluster, asked, *arguments, **options)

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


def at(first_byte: int) -> bytes:
    return bytes([first_byte]).ljust(16, b"\0")


class BothWaysBesideAFastClock(Script):
    west_ahead_ms = 300_000

    def play(self) -> None:
        self.add_west()
        self.write(WEST)
        self._converge(self.differences)
        self.split(EAST, 1, at(0x40))
        self.write(EAST)
        self._converge(self.differences)
        self.write_and_split(EAST, data_pb2.MERGE, WEST, at(0xA0))


class LateWritesOfOldItems(Script):
    def play(self) -> None:
        self.write(EAST)
        self.add_west()
        self.links.severed.add(WEST)
        self.write(WEST)
        self.world.run_until(self.world.now + self.plan.clock_error_s)
        self.split(EAST, 1, at(0x40))
        self.links.severed.clear()


class TrimAfterTwoSplits(Script):
    retention_ms = int(RETENTION_S * 1000)

    def play(self) -> None:
        east = self.regions[EAST]
        east.cluster.held_reports.stop()
        self.add_west()
        self.links.severed.add(WEST)
        self.write(EAST)
        self.split(EAST, 1, at(0x40))
        self._converge(lambda: ["no child"] if len(east.cluster.newest_catalog().partitions) < 3 else [])
        self.split(EAST, 2, at(0xA0))
        self.world.run_until(self.world.now + RETENTION_S)
        self.links.severed.clear()


class StrongReplicaReturns(Script):
    is_strong = True

    def play(self) -> None:
        self.write(EAST)
        self.regions[THIRD].power_off()
        # Low enough to move the acceptors.
        self.write_and_split(EAST, data_pb2.TRY_WRITES, EAST, at(0x01))
        self.split(WEST, 1, at(0x02))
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


def child_has_a_new_start(patch: Patch) -> None:
    _change_child(patch, lambda child, time: setattr(child.shards[0], "start", time))


def feeds_follow_only_the_members(patch: Patch) -> None:
    add_feeds = Shipper._add_feeds

    def once(self: Shipper, sender: Any, peer: Any, turns: Any) -> Any:
        return [] if self._feeds[peer.id] else add_feeds(self, sender, peer, turns)

    patch.setattr(Shipper, "_add_feeds", once)


def parent_copies_alone(patch: Patch) -> None:
    patch.setattr(Cursors, "skip_to", lambda self, one, position: setattr(self.by_partition[one], "position", position))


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


def trial_is_not_regrouped(patch: Patch) -> None:
    """After MOVED, the same writes go to the same partition again."""
    ask = Cluster.submit

    async def insist(*arguments: Any) -> bytes:
        while True:
            with suppress(PartitionMoved):
                return await ask(*arguments)
            await asyncio.sleep(0.1)

    def ask_or_insist(cluster: Cluster, kind: int, *arguments: Any, **options: Any) -> Awaitable[bytes]:
        return (insist if kind == data_pb2.TRY_WRITES else ask)(cluster, kind, *arguments, **options)

    patch.setattr(Cluster, "submit", ask_or_insist)


def journal_has_no_key(patch: Patch) -> None:
    ask = Cluster.submit
    patch.setattr(Cluster, "submit", lambda *arguments, key=b"", **options: ask(*arguments, **options))


def copy_numbers_the_partitions(patch: Patch) -> None:
    """As before splits, a copy goes by the partitions that the catalog lists."""

    async def rows_after(cluster: Cluster, outbox_id: int, after: bytes) -> data_pb2.VersionedRows:
        (partition,) = [one.id for one in cluster.copy.catalog.partitions if one.id]
        where = cluster, outbox_id, partition, cluster.partition_map.splits[partition]
        return await read_versions(*where, after, (await outbox_state(*where)).applied_time)

    patch.setattr(methods, "_rows_after", rows_after)


DIFFERS = r"is \w+ in [\w-]+, and (\w+ in|its largest version)"
OUTSIDE = "writes a key outside its range"
CASES = [
    (child_starts_with_hybrid_time, BothWaysBesideAFastClock, DIFFERS),
    (feeds_follow_only_the_members, BothWaysBesideAFastClock, DIFFERS),
    (merge_is_not_regrouped, BothWaysBesideAFastClock, OUTSIDE),
    (child_has_a_new_start, LateWritesOfOldItems, DIFFERS),
    (parent_copies_alone, TrimAfterTwoSplits, DIFFERS),
    (child_does_not_wait_for_its_parent, TrimAfterTwoSplits, DIFFERS),
    (trial_is_not_regrouped, StrongReplicaReturns, "a write failed"),
    (journal_has_no_key, StrongReplicaReturns, OUTSIDE),
    (copy_numbers_the_partitions, StrongReplicaReturns, DIFFERS),
]


@pytest.mark.parametrize(("defect", "script", "found_as"), CASES, ids=[case[0].__name__ for case in CASES])
def test_a_defect_is_found(
    monkeypatch: Patch, defect: Callable[[Patch], None], script: type[Script], found_as: str
) -> None:
    assert not violation_without_defect(script)
    defect(monkeypatch)
    violation = violation_of(script)
    assert re.search(found_as, violation), violation
