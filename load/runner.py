"""Runs one load test, from creating the table to building the result.

Invariants: however the run ends, no worker is left running. A table that was created for the run is deleted, unless the
user keeps it or `trizone keys` needs it. An interrupted run returns what it has measured so far.
"""

import asyncio
import os
import platform
import tempfile
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import Any

from load import tables
from load.drivers import make_driver
from load.drivers.base import OPEN, Access, Driver, DriverUnavailable
from load.generator import Table
from load.ledger import Ledger
from load.result import LoadResult, Verification
from load.steps import Steps
from load.tables import TableFailed
from load.throttling import is_capacity_limit
from load.totals import Totals
from load.values import Values
from load.verify import Reader
from load.watch import ClusterWatch
from load.worker_config import WorkerConfig
from load.worker_pool import PoolFailed, WorkerPool
from load.workload import TableOptions, Workload
from local.base.errors import CommandError
from local.clients.throttling import State, Throttler
from local.data_dir.folder import ClusterFolder
from runtime.clock import SystemClock
from runtime.plurals import counted
from testbed.harness.machine_watch import MachineWatch
from testbed.reports.machine_load import MachineLoad

# The delay between the start command and the start, so that every worker receives the command in time.
HEAD_START_S = 0.2
now = SystemClock.monotonic


class RunFailed(Exception):
    """The run failed without producing a result."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LoadPlan:
    workload: Workload
    table: str
    keep_table: bool
    via: str
    endpoints: tuple[str, ...]
    region: str
    sign: bool
    seed: int
    workers: int
    clients: int
    rate: float | None
    warmup_s: float
    seconds: float
    verify: bool
    command: str
    access: Access = OPEN
    # None if the user has named the endpoints.
    cluster: ClusterFolder | None = None


class Run:
    """One load test. `phase`, `loaded` and `totals` may be read during the run to show progress."""

    def __init__(self, plan: LoadPlan, warn: Callable[[str], None]) -> None:
        self.plan = plan
        self.phase = "starting"
        shares = plan.workload.keys.hot_items_steps
        self.totals = Totals(Steps(shares, plan.seconds) if shares else None)
        self.began_s = 0.0
        self.is_loading_throttled = False
        self.keeps_table = plan.keep_table
        self.table_region = ""
        self._warn = warn
        self._loaded = [0] * plan.workers
        self._messages: dict[str, str] = {}
        self._pool = WorkerPool(self._on_event)
        self._interrupted_s = 0.0
        self._reader: Reader | None = None

    @property
    def loaded(self) -> int:
        """The number of initial items written so far."""
        return sum(self._loaded)

    def interrupt(self) -> bool:
        """End the measurement or verification early, keeping a partial result. Returns False if neither is running."""
        if self._reader is not None:
            self._reader.stop()
        elif self.phase == "running" and not self._interrupted_s:
            self._interrupted_s = now()
            self.totals.end_early(self._interrupted_s - self.began_s - self.plan.warmup_s)
            self._pool.stop()
        else:
            return False
        return True

    async def run(self) -> LoadResult:
        """Create the table, run the load, clean up and return the result. Raises RunFailed."""
        plan = self.plan
        try:
            driver = await make_driver(plan.via, plan.endpoints, region=plan.region, sign=plan.sign, access=plan.access)
        except DriverUnavailable as error:
            raise RunFailed(str(error)) from error
        table = Table(plan.table, plan.workload)
        creation = asyncio.create_task(tables.create(driver, table))
        try:
            # Shielded, because even after an interruption the cleanup must know whether this run created the table.
            is_own = await asyncio.shield(creation)
            self.table_region = await tables.wait_until_active(driver, table, now)
            if not is_own:
                await tables.require_only_load_items(driver, table, now)
            switches = self._switches_throttling(is_own=is_own)
            with tempfile.TemporaryDirectory(prefix="trizone-load-") as folder:
                return await self._measure(driver, table, Path(folder), switches=switches)
        except (TableFailed, PoolFailed) as error:
            raise RunFailed(str(error)) from error
        finally:
            # This cleanup is not shielded. It must stay short, so that a second Ctrl-C does not leave it half done.
            await self._pool.close()
            await self._remove_own_table(driver, table, creation)
            await driver.close()

    async def _remove_own_table(self, driver: Driver, table: Table, creation: asyncio.Task[bool]) -> None:
        try:
            made = await creation
        except TableFailed:
            return
        if made and not self.keeps_table and (problem := await tables.remove(driver, table, now)):
            self._warn(f"warning: table {table.name} may not have been deleted: {problem}")

    def _switches_throttling(self, *, is_own: bool) -> bool:
        """Whether the run must switch throttling on. Also warns about table options that cannot be applied."""
        plan, options = self.plan, self.plan.workload.table
        if not is_own and options != TableOptions():
            self._warn(f"warning: table {plan.table} already exists, so its capacity and throttling stay as they are")
        elif options.throttling and plan.cluster is None:
            self._warn("warning: throttling is not switched on with --endpoint; the endpoint's own limits apply")
        return is_own and options.throttling and plan.cluster is not None

    async def _set_throttling(self, state: State) -> None:
        assert self.plan.cluster is not None, "only the user's own cluster has a switch"
        throttler = Throttler(self.plan.cluster)
        await asyncio.to_thread(throttler.set, state, table=self.plan.table, region=self.table_region)

    async def _measure(self, driver: Driver, table: Table, folder: Path, *, switches: bool) -> LoadResult:
        plan = self.plan
        files = [folder / f"{number}.ledger" if plan.verify else None for number in range(plan.workers)]
        await self._pool.start([self._config(number, file) for number, file in enumerate(files)])
        self.phase = "loading"
        await self._pool.load()
        if switches:
            await self._set_throttling("on")
        began_at = datetime.now(UTC).isoformat(timespec="seconds")
        self.began_s = now() + HEAD_START_S
        self.phase = "running"
        ended = threading.Event()
        watch = ClusterWatch(plan.cluster, self.began_s + plan.warmup_s, ended) if plan.cluster else None
        machine = MachineWatch(owns_cluster=False)
        try:
            await self._pool.run(self.began_s)
        finally:
            ended.set()
            machine_load = machine.stop()
        verification = None
        if plan.verify:
            self.phase = "verifying"
            if switches:
                try:
                    await self._set_throttling("off")
                except CommandError as error:
                    self._warn(f"warning: verification may be throttled: {error}")
            verification = await self._verify(driver, table, [file for file in files if file])
        self.phase = "done"
        result = self._result(began_at, verification, machine_load)
        # Keep a throttled table, because its consumption history is deleted with it. Do this only in the user's own
        # cluster: elsewhere, a table may cost money.
        if plan.cluster is not None and any(map(is_capacity_limit, result.all.throttling_reasons)):
            self.keeps_table = True
        return await asyncio.to_thread(watch.annotate, result) if watch else result

    def _config(self, number: int, ledger: Path | None) -> WorkerConfig:
        plan = self.plan
        # Give the remaining clients to the first workers, one each.
        clients = plan.clients // plan.workers + (number < plan.clients % plan.workers)
        return WorkerConfig(
            workload=plan.workload,
            table=plan.table,
            via=plan.via,
            endpoints=plan.endpoints,
            region=plan.region,
            sign=plan.sign,
            access=plan.access,
            seed=plan.seed,
            worker=number,
            workers=plan.workers,
            clients=clients,
            rate=plan.rate / plan.workers if plan.rate else None,
            warmup_s=plan.warmup_s,
            seconds=plan.seconds,
            ledger_file=str(ledger or ""),
        )

    def _on_event(self, worker: int, event: dict[str, Any]) -> None:
        match event["event"]:
            case "loading":
                self._loaded[worker] = event["items"]
                self.is_loading_throttled |= event["throttled"]
            case "second":
                self.totals.add(event)
            case "done":
                self._messages = event["messages"] | self._messages

    async def _verify(self, driver: Driver, table: Table, files: list[Path]) -> Verification:
        values = Values(self.plan.workload.fields.bytes, self.plan.seed)
        ledgers = [Ledger.load(file) for file in files]
        self._reader = Reader(driver, table, values, now)
        return await self._reader.run(ledgers)

    def _result(self, began_at: str, verification: Verification | None, machine_load: MachineLoad) -> LoadResult:
        plan = self.plan
        measured_s = plan.seconds
        if self._interrupted_s:
            measured_s = max(0.0, min(measured_s, self._interrupted_s - self.began_s - plan.warmup_s))
        return LoadResult(
            workload=plan.workload.name,
            about=plan.workload.about,
            command=plan.command,
            began_at=began_at,
            seconds=round(measured_s, 3),
            warmup_s=plan.warmup_s,
            interrupted=bool(self._interrupted_s),
            via=plan.via,
            endpoints=plan.endpoints,
            machine=f"{counted(os.cpu_count() or 1, 'core')}, {platform.system()} {platform.release()}",
            version=version("trizone-server"),
            workers=plan.workers,
            clients=plan.clients,
            rate=plan.rate,
            seed=plan.seed,
            records=plan.workload.records,
            distribution=plan.workload.keys.distribution,
            totals=self.totals.summary(measured_s),
            series=self.totals.series(),
            messages=self._messages,
            verification=verification,
            contention=self.totals.contention(),
            machine_load=machine_load,
            table=plan.table,
            unwatched_reason="the run used --endpoint, and only a Trizone cluster selected with --data can be watched",
        )
