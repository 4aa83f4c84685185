"""Drains this process's meter every second, and saves the counts in the hidden table.

Invariants: no timer runs unless there is something to drain, save or prune. No failure here reaches a client or stops
the process. Saving a tally again replaces its earlier version, so nothing is counted twice.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from dynamo.errors import DynamoError
from router.capacity.usage import Usage
from runtime.logs import get_logger
from runtime.tasks import TaskOwner
from services.capacity import pruning
from services.capacity.minutes import HOUR_MS, MINUTE_MS, Samples
from services.capacity.records import KINDS, Kind, Record, record_of
from services.capacity.sketch import downsample
from services.capacity.table import TABLE, ensure_table, find_table
from services.capacity.tallies import Tallies, Tally, account_table
from services.jobs.cluster import Cluster
from topology.catalog.capacity import account_id
from topology.catalog.tables import DELETING, TableInfo
from topology.catalog.throttling import Switches
from wire import catalog_pb2 as pb

log = get_logger()

SAVES_IN_FLIGHT_MAX: Final = 8
READS_IN_FLIGHT_MAX: Final = 4
# A round of saves ends after this many failures.
FAILURES_MAX: Final = 16
RETRY_PAUSE_S_MAX: Final = 60.0
# How long a stopping process waits for its last save.
LAST_SAVE_S_MAX: Final = 1.0
SWEEP_INTERVAL_S: Final = 3600.0
# If more tables than this are deleted, their ids are dropped and a sweep finds their items instead.
DELETED_MAX: Final = 10_000


class _DeferredWork:
    """Background work that runs once, a fixed delay after it is requested. Failures are retried with backoff."""

    def __init__(self, name: str, work: Callable[[], Awaitable[None]], pause_s: float) -> None:
        self._name = name
        self._work = work
        self._pause_s = pause_s
        self._requested = asyncio.Event()
        self._has_failed = False

    def request(self) -> None:
        self._requested.set()

    async def run(self) -> None:
        pause_s = self._pause_s
        while True:
            await self._requested.wait()
            await asyncio.sleep(pause_s)
            await self.attempt()
            pause_s = max(self._pause_s, min(2 * pause_s, RETRY_PAUSE_S_MAX) if self._has_failed else 0.0)

    async def attempt(self) -> bool:
        """Do the work now, and return whether it succeeded."""
        self._requested.clear()
        try:
            await self._work()
        except Exception as error:
            if not self._has_failed:
                # The message is left out, because it could quote a key.
                reason = error.code if isinstance(error, DynamoError) else type(error).__name__
                log.warning("capacity_history_delayed", step=self._name, reason=reason)
            self._has_failed = True
            self.request()
        else:
            self._has_failed = False
        return not self._has_failed


class Recorder:
    """Records this process's capacity history from the counts in its meter.

    Until `start` is called, nothing is saved, and the counts are collected only when the history is read.
    """

    def __init__(self, cluster: Cluster, _tasks: TaskOwner) -> None:
        self._cluster = cluster
        self._meter = cluster.meter
        self._tallies = Tallies()
        self._writer = ""
        self._rng = random.Random(0)
        # The recorder has its own task owner, because `stop` cancels these tasks before the last save.
        self._tasks = TaskOwner()
        self._drain_timer: asyncio.TimerHandle | None = None
        # The time and the catalog at the meter's first event after a drain.
        self._first_event = 0, cluster.copy.catalog
        self._minute_ms = 0
        self._tables = cluster.copy.tables
        self._deleted: set[int] = set()
        self._sweep_due_s = 0.0
        pause_s = cluster.settings.capacity.save_interval_ms / 1000
        self._saving, self._pruning = (
            _DeferredWork("save", self._save, pause_s),
            _DeferredWork("prune", self._prune, pause_s),
        )
        # Limits the memory of readers (services.capacity.history).
        self.reads = asyncio.Semaphore(READS_IN_FLIGHT_MAX)
        # Called with the usages from each drain.
        self.listeners: list[Callable[[Sequence[Usage]], None]] = []
        self._meter.on_first_event = self._on_first_event

    def start(self) -> None:
        self._writer = self._cluster.services.new_uuid()
        self._tables = self._cluster.copy.tables
        self._cluster.copy.listeners.append(self._on_catalog)
        self._tasks.start("capacity-save", self._saving.run())
        self._tasks.start("capacity-prune", self._pruning.run())

    async def stop(self) -> None:
        """Stop the background tasks, and try for up to LAST_SAVE_S_MAX to save the remaining counts."""
        await self._tasks.close()
        await self.save_now(LAST_SAVE_S_MAX)

    async def save_now(self, timeout_s: float) -> bool:
        """Save without waiting for the interval. Returns False if that fails or takes too long."""
        self.drain()
        if not self._writer or not self._cluster.reaches_majority():
            return not self._unsaved()
        try:
            async with asyncio.timeout(timeout_s):
                return await self._saving.attempt()
        except TimeoutError:
            return False
        finally:
            if self._unsaved():
                self._saving.request()

    def records(self, resource_id: int, kind: Kind, starts: range) -> list[Record]:
        """Return this process's in-memory records, saved or not, for the minutes that start at a time in `starts`."""
        self.drain()
        tallies = [one for one in self._tallies.all() if one.resource_id == resource_id and one.start_ms in starts]
        return [record_of(one, kind, self._writer) for one in tallies if kind == "numbers" or one.sketches]

    def drain(self) -> None:
        """Move the meter's counts into the tallies."""
        if self._drain_timer is not None:
            self._drain_timer.cancel()
            self._drain_timer = None
        usages, summaries = self._meter.drain(), self._meter.drain_requests()
        if not usages and not summaries:
            return
        downsample(usages, self._rng)
        at_ms, first_catalog = self._first_event
        copy, setting = self._cluster.copy, self._cluster.settings.capacity.throttling
        switches = Switches(first_catalog, setting=setting), Switches(copy.catalog, setting=setting)
        for usage in usages:
            table = copy.tables.by_id.get(usage.table_id)
            if table is None:
                continue
            index = next((one for one in table.indexes if one.index_id == usage.resource_id), None)
            if index is not None or usage.resource_id == table.table_id:
                is_enforced = bool(usage.throttled_events) or any(one.of(table) for one in switches)
                self._tallies.add(table, index, usage, at_ms, is_enforced=is_enforced)
        for (table_id, name, operation), one in summaries.items():
            if (table := self._find(table_id)) is not None:
                samples = Samples(one.number, one.total, one.minimum, one.maximum)
                self._tallies.add_requests(table, (name, operation), samples, at_ms)
        if at_ms - at_ms % MINUTE_MS != self._minute_ms:
            self._minute_ms = at_ms - at_ms % MINUTE_MS
            self._tallies.discard(self._is_obsolete)
        for listener in self.listeners if usages else ():
            listener(usages)

    def _on_first_event(self) -> None:
        now_ms = self._cluster.clock.wall_ms()
        self._first_event = now_ms, self._cluster.copy.catalog
        if self._writer:
            self._drain_timer = asyncio.get_running_loop().call_later((1000 - now_ms % 1000) / 1000, self.drain)
            self._saving.request()

    def _on_catalog(self) -> None:
        before, self._tables = self._tables, self._cluster.copy.tables
        if not (deleted := pruning.deleted_between(before, self._tables)):
            return
        self._tallies.discard(lambda tally: tally.resource_id in deleted)
        if find_table(self._cluster) is not None:
            self._deleted |= deleted
            if len(self._deleted) > DELETED_MAX:
                self._deleted, self._sweep_due_s = set(), 0.0
            self._pruning.request()

    def _find(self, table_id: int) -> TableInfo | None:
        copy = self._cluster.copy
        return account_table(copy.catalog) if table_id == account_id(copy.catalog) else copy.tables.by_id.get(table_id)

    def _table_of(self, tally: Tally) -> TableInfo | None:
        """Return the tally's current table, or None if the table or index has been deleted."""
        table = self._find(tally.table.table_id)
        if table is None or table.state == DELETING:
            return None
        return table if tally.index is None or any(one.index_id == tally.resource_id for one in table.indexes) else None

    def _is_obsolete(self, tally: Tally) -> bool:
        age_ms = self._cluster.steady_clock.wall_ms() - tally.start_ms - MINUTE_MS
        is_expired = age_ms > self._cluster.settings.capacity.history_hours * HOUR_MS
        return is_expired or (tally.is_saved and age_ms > 0) or self._table_of(tally) is None

    def _unsaved(self) -> list[Tally]:
        return [tally for tally in self._tallies.all() if not tally.is_saved]

    async def _save(self) -> None:
        self.drain()
        self._tallies.discard(self._is_obsolete)
        waiting = self._unsaved()
        if not waiting:
            return
        await ensure_table(self._cluster)
        failures: list[DynamoError] = []

        async def save_some() -> None:
            while waiting and len(failures) < FAILURES_MAX:
                try:
                    await self._save_tally(waiting.pop())
                except DynamoError as error:
                    failures.append(error)

        await asyncio.gather(*(save_some() for _ in range(min(len(waiting), SAVES_IN_FLIGHT_MAX))))
        if failures:
            raise failures[0]
        if self._cluster.clock.monotonic() >= self._sweep_due_s:
            self._pruning.request()

    async def _save_tally(self, tally: Tally) -> None:
        version = tally.version
        for kind in KINDS if tally.sketches else KINDS[:1]:
            if (table := self._table_of(tally)) is None:
                return
            if kind == "keys" and not self._may_store_keys(table):
                self._saving.request()
                return
            await self._put(tally.resource_id, record_of(tally, kind, self._writer), tally.version)
        tally.saved_version = max(tally.saved_version, version)

    def _may_store_keys(self, table: TableInfo) -> bool:
        """Whether the table's hot keys may be saved. Keys of an encrypted table require an encrypted history table."""
        hidden = find_table(self._cluster)
        is_protected = hidden is not None and hidden.encryption not in (pb.NOT_ENCRYPTED, pb.ENCRYPTION_STARTING)
        return is_protected or table.encryption == pb.NOT_ENCRYPTED

    async def _put(self, resource_id: int, record: Record, version: int) -> None:
        key = {"id": {"N": str(resource_id)}, "name": {"S": record.name}}
        try:
            await self._cluster.client.call(
                "PutItem",
                TableName=TABLE,
                Item=key | {"version": {"N": str(version)}, "data": {"S": record.data}},
                # An earlier save that timed out may still arrive.
                ConditionExpression="attribute_not_exists(version) OR version < :version",
                ExpressionAttributeValues={":version": {"N": str(version)}},
            )
        except DynamoError as error:
            if error.code != "ConditionalCheckFailedException":
                raise

    async def _prune(self) -> None:
        for resource_id in list(self._deleted):
            await pruning.delete_items(self._cluster, resource_id)
            self._deleted.discard(resource_id)
        if self._cluster.clock.monotonic() >= self._sweep_due_s:
            await pruning.sweep(self._cluster)
            self._sweep_due_s = self._cluster.clock.monotonic() + SWEEP_INTERVAL_S
