"""Evaluates scaling policies and changes capacity, in every process that counts consumption.

There is no leader or lease: a change is conditional on the table's revision, and is decided again after a conflict.
Invariant: the background task exists only while some scaling target has had recent requests in this process, or may
still need scaling in.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from dynamo.errors import DynamoError
from router.capacity.usage import Usage
from router.operations.change_table import TableChange
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.auto_scaling.changes import plan_target
from services.auto_scaling.demand import read_demand
from services.auto_scaling.targets import Activity, Target, target_of, targets_of
from services.auto_scaling.tracking import Window, can_scale_out, decide, scale_in_from_ms, window_until
from services.capacity.recorder import Recorder
from services.global_tables.groups import change_same_table
from services.jobs.cluster import Cluster
from services.jobs.waiting import take_signal
from topology.catalog.tables import TableInfo

log = get_logger()

EVALUATIONS_IN_FLIGHT_MAX: Final = 8
# How long another process takes to count and save one second of usage, beyond `capacity.save_interval_ms`.
_SAVE_DELAY_MS: Final = 1500


class Scaler:
    def __init__(self, cluster: Cluster, tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._settings = cluster.settings.capacity
        self._period_ms = self._settings.scaling_period_s * 1000
        self._lag_ms = self._settings.save_interval_ms + _SAVE_DELAY_MS
        self._scales_idle_targets = False
        self._catalog_version = 0
        # The targets that have a policy, keyed by (table or index id, is_write).
        self._targets: dict[tuple[int, bool], Target] = {}
        self._last_used_ms: dict[tuple[int, bool], int] = {}
        # Each target's last activity, and the monotonic time at which this process first saw it.
        self._first_seen: dict[tuple[int, bool], tuple[Activity, float]] = {}
        self._evaluated_until_ms = 0
        self._woken = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        cluster.part(Recorder).listeners.append(self._on_usage)

    def follow_catalog(self) -> None:
        """Also watch the targets that get no requests in this process, so that they can scale in. Called by routers."""
        self._scales_idle_targets = True
        self._cluster.copy.listeners.append(self._wake)
        self._wake()

    def _on_usage(self, usages: Sequence[Usage]) -> None:
        """Wake the scaler if a target was used. Called about once a second while there are requests."""
        targets = self._current_targets()
        if used := [key for usage in usages if (key := (usage.resource_id, usage.is_write)) in targets]:
            self._last_used_ms |= dict.fromkeys(used, self._cluster.clock.wall_ms())
            self._wake()

    def _current_targets(self) -> dict[tuple[int, bool], Target]:
        copy = self._cluster.copy
        if self._catalog_version != copy.version:
            self._catalog_version = copy.version
            tables = copy.tables.with_background_work.values()
            found = (target for table in tables if table.is_active for target in targets_of(table))
            self._targets = {(one.resource_number, one.is_write): one for one in found if one.policy is not None}
            self._last_used_ms = {key: at_ms for key, at_ms in self._last_used_ms.items() if key in self._targets}
            self._first_seen = {key: seen for key, seen in self._first_seen.items() if key in self._targets}
        return self._targets

    def _backdated(self, target: Target) -> Target:
        """Return the target with no activity dated later than when this process first saw the last one.

        A later date comes from a clock that was ahead. No cooldown is cut short, as a change is made before it is seen.
        """
        if not target.activities:
            return target
        clock, key = self._cluster.clock, (target.resource_number, target.is_write)
        seen, seen_s = self._first_seen.get(key, (None, 0.0))
        if seen != target.activities[-1]:
            seen_s = clock.monotonic()
            self._first_seen[key] = (target.activities[-1], seen_s)
        seen_ms = clock.wall_ms() - int((clock.monotonic() - seen_s) * 1000)
        if all(activity.at_ms <= seen_ms for activity in target.activities):
            return target
        activities = tuple(activity._replace(at_ms=min(activity.at_ms, seen_ms)) for activity in target.activities)
        return replace(target, activities=activities)

    def _wake(self) -> None:
        if self._task is not None and not self._task.done():
            self._woken.set()
        elif self._schedule():
            self._task = self._tasks.start("auto-scaling", self._run())

    def _schedule(self) -> list[tuple[int, Target]]:
        """Return the targets whose capacity can change, each with the end of its next evaluation window."""
        self._rewind_to(self._cluster.clock.wall_ms())
        next_end_ms = self._evaluated_until_ms + self._period_ms
        schedule = []
        for key, stored in self._current_targets().items():
            target = self._backdated(stored)
            if can_scale_out(target) and self._last_used_ms.get(key, 0) > self._evaluated_until_ms:
                schedule.append((next_end_ms, target))
            elif self._scales_idle_targets and (from_ms := scale_in_from_ms(target, self._settings)) is not None:
                schedule.append((max(next_end_ms, from_ms + -from_ms % self._period_ms), target))
        return schedule

    def _rewind_to(self, now_ms: int) -> None:
        """Discard times in the future. Otherwise a clock that was set back would stop scaling until it caught up."""
        self._last_used_ms = {key: min(used_ms, now_ms) for key, used_ms in self._last_used_ms.items()}
        if self._evaluated_until_ms > now_ms:
            self._evaluated_until_ms = 0

    async def _run(self) -> None:
        while schedule := self._schedule():
            known_until_ms = self._cluster.clock.wall_ms() - self._lag_ms
            window = window_until(known_until_ms, self._settings)
            due = [target for end_ms, target in schedule if end_ms <= window.end_ms]
            if not due:
                await take_signal(self._woken, (min(end_ms for end_ms, _ in schedule) - known_until_ms) / 1000)
                continue
            self._evaluated_until_ms = window.end_ms
            for first in range(0, len(due), EVALUATIONS_IN_FLIGHT_MAX):
                batch = due[first : first + EVALUATIONS_IN_FLIGHT_MAX]
                await asyncio.gather(*(self._evaluate(target, window) for target in batch))

    async def _evaluate(self, target: Target, window: Window) -> None:
        def plan(table: TableInfo) -> TableChange | None:
            current = target_of(table, target.address)
            if current is None or current.resource_number != target.resource_number:
                return None
            decision = decide(self._backdated(current), window, demand, self._settings)
            # Do not scale in if a region did not respond, because that region may need the capacity.
            if decision is None or (decision.capacity < current.capacity and not is_complete):
                return None
            return plan_target(current, current.stored, self._cluster.clock.wall_ms(), decision)

        try:
            demand, is_complete = await read_demand(self._cluster, target, window)
            await change_same_table(self._cluster, target.table, plan)
        except DynamoError as error:
            # The next period tries again.
            log.info("scaling_postponed", resource=target.address.resource_id, reason=error.message)
        except Exception as error:
            # Every router evaluates the same targets, so stopping the process would stop them all.
            log.error("scaling_failed", resource=target.address.resource_id, exc_info=error)
