"""Splits a partition when a table with throttling enabled keeps one of its key ranges close to the throughput limit.

This code runs in routers and cache nodes, because only they see the cost of all requests, including follower reads and
writes to global indexes. Invariants: the splitter has no timer. It reads nothing until this process's own requests have
made a key range hot.
"""

from collections.abc import Sequence
from math import ceil
from typing import Final

from dynamo.errors import DynamoError
from router.capacity.usage import Usage
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.capacity.history import read_minutes
from services.capacity.hot_ranges import HotRanges, RangeId, highest_rate
from services.capacity.recorder import Recorder
from services.jobs.cluster import Cluster
from topology.catalog.capacity import partition_of
from topology.catalog.throttling import Switches
from topology.placement.split_policy import may_split, plan_split
from topology.placement.splits import last_splits_ms
from wire import catalog_pb2 as pb

log = get_logger()

# The pause between two checks, as a fraction of `splits.sustained_ms`.
PAUSE_FRACTION: Final = 0.1


class RangeSplitter:
    def __init__(self, cluster: Cluster, tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._settings = cluster.settings.splits
        self._sustained_s = ceil(self._settings.sustained_ms / 1000)
        self._processes = len(cluster.settings.routing_zones)
        self._hot = HotRanges()
        self._is_checking = False
        self._due_s = 0.0
        if self._settings.automatic:
            cluster.part(Recorder).listeners.append(self._on_usage)

    def _threshold(self, is_write: bool) -> float:
        capacity = self._cluster.settings.capacity
        units = capacity.key_range_write_units if is_write else capacity.key_range_read_units
        return units * self._settings.key_range_percent / 100

    def _on_usage(self, usages: Sequence[Usage]) -> None:
        """Track hot key ranges in this process's usage. Called about once a second while there are requests."""
        copy, now_s = self._cluster.copy, self._cluster.clock.monotonic()
        switches = Switches(copy.catalog, setting=self._cluster.settings.capacity.throttling)
        self._hot.evict_cold(now_s)
        if not switches.is_any_on or copy.partition_map is None:
            return
        for usage in usages:
            table = copy.tables.by_id.get(usage.table_id)
            # A frozen table has no limits on key ranges.
            if table is not None and (switch := switches.of(table)) is not None and not switch.is_frozen:
                self._hot.add(
                    usage, self._threshold(usage.is_write) / self._processes, copy.partition_map.locate, now_s
                )
        if now_s >= self._due_s and not self._is_checking and (hot := self._hot.sustained(self._sustained_s)):
            self._is_checking, self._due_s = True, now_s + PAUSE_FRACTION * self._sustained_s
            self._tasks.start("split-hot-ranges", self._check_all(hot))

    async def _check_all(self, hot: list[RangeId]) -> None:
        try:
            for range_id in hot:
                await self._check(range_id)
        except DynamoError as error:
            log.info("split_check_delayed", reason=error.code)
        finally:
            self._is_checking = False

    async def _check(self, range_id: RangeId) -> None:
        cluster, partition = self._cluster, partition_of(range_id.key_range)
        catalog, count_max = cluster.copy.catalog, cluster.settings.partitions.count_limit
        hot = self._hot.ranges.get(range_id)
        if hot is None or not may_split(catalog, partition, self._settings, count_max, cluster.clock.wall_ms()):
            return
        plan = plan_split(catalog, partition, hot.samples, pb.SPLIT_BY_THROTTLING, count_max)
        if plan is None:
            return
        if await self._total_rate(range_id, last_splits_ms(catalog)[partition]) >= self._threshold(range_id.is_write):
            result = await cluster.command(pb.CatalogCommand(split_partition=plan))
            if result.outcome == pb.CATALOG_OK:
                log.info("split_planned", partition=partition, reason="throttling", table_id=range_id.table_id)

    async def _total_rate(self, range_id: RangeId, since_ms: int) -> float:
        """Return a key range's recent rate across all processes, ignoring usage from before a split at `since_ms`."""
        cluster, length_s = self._cluster, self._sustained_s
        now_s = cluster.clock.wall_ms() // 1000
        # Other processes have not saved their last seconds yet.
        lag_s = ceil(cluster.settings.capacity.save_interval_ms / 1000) + 1 if self._processes > 1 else 0
        ends_s = [end_s for end_s in (now_s, now_s - lag_s) if (end_s - length_s) * 1000 >= since_ms]
        table = cluster.copy.tables.by_id.get(range_id.table_id)
        if table is None or not ends_s:
            return 0.0
        index = next((one for one in table.global_indexes if one.index_id == range_id.resource_id), None)
        if index is None and range_id.resource_id != table.table_id:
            return 0.0
        minutes = await read_minutes(cluster, table, index, (ends_s[-1] - length_s) * 1000, now_s * 1000)
        return highest_rate(minutes, range_id, ends_s, length_s)
