"""Watches the size and CPU time of the partitions that a node leads, and requests splits from the catalog's leader.

Invariants: a request is soft state, which every report of the node repeats while it is valid. A partition is measured
again only after it has changed, so an idle node reads nothing.
"""

import asyncio
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from node.hosting.host import NodeHost
from node.machine.lineage import Lineage
from node.membership.planner import loads_of
from node.splitting.load import LoadMeter, PartitionLoad
from node.splitting.stored_hashes import RowCount, samples_of_spans
from node.storage.replica_sizes import Size
from node.storage.shared_rows import share_of, tables_section
from replication.ports import Family, Store
from runtime.clock import Clock
from runtime.machine import Machine
from topology.placement import splits
from topology.placement.moves import find
from topology.placement.spare_cpu import nodes_with_spare_cpu
from topology.placement.split_policy import Sample, plan_split, splittable_from_ms
from wire import catalog_pb2 as pb
from wire import data_pb2

PERIOD_S: Final = 2.0
# Sizes are checked often enough for a partition that grows at this rate.
GROWTH_BYTES_PER_S: Final = 256 << 20
SIZE_INTERVAL_S_MAX: Final = 60.0
# A partition is counted row by row if the split size and its files are below these limits. Otherwise it is estimated.
COUNTED_BYTES_MAX: Final = 64 << 20
COUNTED_ROWS_MAX: Final = 500_000
# A row count pauses each time it has read this many rows or bytes.
STEP_ROWS: Final = 256
STEP_BYTES: Final = 1 << 20
STEP_PAUSE_S: Final = 0.005
# The reported CPU time moves in steps, because every changed report wakes the catalog's leader.
CPU_PERCENT_STEP: Final = 10


class _Measured(NamedTuple):
    applied_index: int
    splits: int
    # None if the size was estimated from the files.
    counted_bytes: int | None
    # None if the partition is small enough, or cannot be divided.
    plan: pb.SplitPartition | None


class SplitWatch:
    def __init__(
        self, host: NodeHost, clock: Clock, sizes: Callable[[], dict[int, Size]], changed: Callable[[], None]
    ) -> None:
        """`changed` is called when the node has something new to report."""
        self._host = host
        self._clock = clock
        self._sizes = sizes
        self._changed = changed
        self._settings = host.settings.splits
        self.meter = LoadMeter(float(self._settings.cpu_percent))
        self._machine_id = ""
        self._cpu_percent = 0
        self._applied: dict[int, int] = {}
        self._measured: dict[int, _Measured] = {}
        self._wanted: list[pb.SplitPartition] = []
        # Derived once from each catalog, because a search of it for every partition would block the node for seconds.
        self._catalog_version = 0
        self._child_hashes: dict[int, list[bytes]] = {}
        self._splittable_from_ms: dict[int, int] = {}
        # The sizes shown in the status, when they were estimated, and each partition's number of splits at that time.
        self._shown_bytes: dict[int, int] = {}
        self._shown_at = -math.inf
        self._shown_splits: dict[int, int] = {}

    async def run(self, machine: Machine, store: Store) -> None:
        self._machine_id = machine.id
        size_interval_s = min(SIZE_INTERVAL_S_MAX, self._settings.size_bytes / GROWTH_BYTES_PER_S)
        now, cpu_s = self._clock.monotonic(), machine.cpu_s()
        sizes_due_at = now + size_interval_s
        while True:
            await asyncio.sleep(PERIOD_S)
            start, start_cpu_s, now, cpu_s = now, cpu_s, self._clock.monotonic(), machine.cpu_s()
            self._end_period(now - start, cpu_s - start_cpu_s)
            self._measured = {one: found for one, found in self._measured.items() if self._is_valid(one, found)}
            if now >= sizes_due_at:
                sizes_due_at = now + size_interval_s
                await self._measure_changed(store)
            if (wanted := list(self._plans())) != self._wanted:
                self._wanted = wanted
                self._changed()

    def add_to(self, report: data_pb2.NodeReport) -> None:
        """Add this node's load and its requested splits to `report`."""
        report.machine_id, report.cpu_percent = self._machine_id, self._cpu_percent
        report.wanted_splits.extend(self._wanted)

    def describe(self, replicas: Iterable[data_pb2.ReplicaStatus]) -> None:
        """Fill in the size and load of those `replicas` that this node leads."""
        now = self._clock.monotonic()
        current = {one: replica.state.lineage.splits for one, replica in self._host.replicas.items()}
        if now - self._shown_at >= PERIOD_S or current != self._shown_splits:
            self._shown_bytes = {one: size.row_bytes for one, size in self._sizes().items()}
            self._shown_at, self._shown_splits = now, current
        for status in replicas:
            group_id = status.partition
            if status.role == "leader":
                load, measured = self.meter.loads.get(group_id) or PartitionLoad(), self._measured.get(group_id)
                counted = measured.counted_bytes if measured and measured.splits == current[group_id] else None
                status.size_bytes = self._shown_bytes.get(group_id, 0) if counted is None else counted
                status.operations_per_s, status.cpu_percent = load.operations_per_s, load.cpu_percent

    def _may_split(self, group_id: int) -> bool:
        """Whether this node leads the partition, the catalog lists all its splits, and another split is allowed."""
        host, catalog = self._host, self._host.catalog
        replica = host.replicas.get(group_id)
        if catalog is None or replica is None or not replica.group.is_ready_leader:
            return False
        if catalog.version != self._catalog_version:
            self._catalog_version, self._child_hashes = catalog.version, splits.child_hashes(catalog)
            self._splittable_from_ms = splittable_from_ms(catalog, self._settings, host.settings.partitions_max)
        is_recorded = replica.state.lineage.splits == len(self._child_hashes.get(group_id, ()))
        return is_recorded and self._clock.wall_ms() >= self._splittable_from_ms.get(group_id, math.inf)

    def _plan(self, group_id: int, samples: Iterable[Sample], reason: pb.SplitReason) -> pb.SplitPartition | None:
        catalog = self._host.catalog
        if catalog is None or not self._may_split(group_id):
            return None
        return plan_split(catalog, group_id, samples, reason, self._host.settings.partitions_max)

    def _plans(self) -> Iterator[pb.SplitPartition]:
        yield from (measured.plan for measured in self._measured.values() if measured.plan is not None)
        for group_id, load in self.meter.loads.items():
            is_sustained = load.hot_s >= self._settings.sustained_ms / 1000
            if is_sustained and (plan := self._plan(group_id, load.samples, pb.SPLIT_BY_LOAD)) is not None:
                yield plan

    # ------------------------------------------------------------------ load
    def _end_period(self, period_s: float, cpu_s: float) -> None:
        percent = 100 * cpu_s / period_s
        if abs(percent - self._cpu_percent) > 0.75 * CPU_PERCENT_STEP:
            self._cpu_percent = CPU_PERCENT_STEP * round(percent / CPU_PERCENT_STEP)
            self._changed()
        replicas, before = self._host.replicas, self._applied
        self._applied = {one: replica.state.applied_index for one, replica in replicas.items()}
        if not self.meter.is_idle:
            led = {one: replicas[one].state.lineage.splits for one in self._host.led_groups()}
            followed = sum(index - before.get(one, index) for one, index in self._applied.items() if one not in led)
            self.meter.end_period(period_s, cpu_s, led, max(0, followed))

    # ------------------------------------------------------------------ size
    def _is_valid(self, group_id: int, measured: _Measured) -> bool:
        replica = self._host.replicas.get(group_id)
        if replica is None or not replica.group.is_leader or replica.state.lineage.splits != measured.splits:
            return False
        return replica.state.applied_index == measured.applied_index or self._may_split(group_id)

    async def _measure_changed(self, store: Store) -> None:
        sizes: dict[int, Size] | None = None
        for group_id in self._host.led_groups():
            measured = self._measured.get(group_id)
            is_current = measured is not None and measured.applied_index == self._applied.get(group_id)
            if not is_current and self._may_split(group_id):
                if sizes is None:
                    sizes = self._sizes()
                    # The memtables cannot be attributed, so assume that each partition owns all of their contents.
                    memtable_bytes = sum(size.memtable_bytes for size in sizes.values())
                if await self._measure(store, group_id, sizes.get(group_id, Size()), memtable_bytes):
                    sizes = None  # partitions may have split during the count

    async def _measure(self, store: Store, group_id: int, size: Size, memtable_bytes: int) -> bool:
        """Measure a partition, and plan a split if it is too large. Returns whether its rows were counted."""
        state, limit_bytes = self._host.replicas[group_id].state, self._settings.size_bytes
        measured = _Measured(state.applied_index, state.lineage.splits, None, None)
        size_bytes, file_bytes = size.row_bytes, size.row_bytes - size.memtable_bytes
        samples: Iterable[Sample] = samples_of_spans(size.spans)
        is_small = max(limit_bytes, file_bytes) < COUNTED_BYTES_MAX and size.keys < COUNTED_ROWS_MAX
        if is_small and file_bytes + memtable_bytes > limit_bytes:
            count = await count_rows(store, state.lineage)
            size_bytes, samples = count.size_bytes, count.samples()
            measured = measured._replace(counted_bytes=size_bytes)
        if self._is_valid(group_id, measured):
            plan = self._plan(group_id, samples, pb.SPLIT_BY_SIZE) if size_bytes > limit_bytes else None
            self._measured[group_id] = measured._replace(plan=plan)
        return measured.counted_bytes is not None


async def count_rows(store: Store, lineage: Lineage) -> RowCount:
    """Count a partition's items and index entries as of now, in short steps."""
    count, step_start_bytes = RowCount(), 0
    rows = share_of(store.freeze(Family.DATA), tables_section(lineage.rows_prefix), lineage.first_hash, lineage.end)
    for number, (key, value) in enumerate(rows, start=1):
        count.add(key, value)
        if not number % STEP_ROWS or count.size_bytes - step_start_bytes >= STEP_BYTES:
            step_start_bytes = count.size_bytes
            await asyncio.sleep(STEP_PAUSE_S)
    return count


def granted_splits(catalog: pb.Catalog, reports: Sequence[data_pb2.NodeReport]) -> Iterator[pb.CatalogCommand]:
    """Yield the catalog commands for the requested splits. A split by load needs a node with spare capacity."""
    for leader, plan in ((report.node_id, plan) for report in reports for plan in report.wanted_splits):
        command, partition = pb.CatalogCommand(split_partition=plan), find(catalog, plan.partition)
        if partition is None or partition.split.child or splits.refusal(catalog, command):
            continue
        if splits.child_at(catalog, plan.partition, plan.first_hash):
            continue
        if plan.reason != pb.SPLIT_BY_LOAD or nodes_with_spare_cpu(catalog, partition, loads_of(reports), leader):
            yield command
