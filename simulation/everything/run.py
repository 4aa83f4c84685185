"""One run of two regions in which a single table has every feature enabled.

Transactions, restores and conflicting writes in both regions reuse the workloads of the other kinds of run. All other
features come from testbed.histories.features, which chaos runs use too.
"""

import asyncio
import random
from collections.abc import Callable, Coroutine, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any

from runtime.json_type import Json
from services.jobs.kinds import Kind
from services.triggers.specs import MAPPING
from simulation.base.knobs import ROUTERS, IndexLimits, Knobs
from simulation.base.loop import run_on
from simulation.base.sampling import draw_knobs, with_backups, with_expiry
from simulation.base.table import from_item, key_item
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.cluster.jobs import Workers, possible_job_kinds
from simulation.everything.ledger import Ledger
from simulation.regions.links import Links
from simulation.regions.plan import other_regions
from simulation.regions.region import TABLE, Region
from simulation.regions.versions import name_of
from simulation.regions.writers import Writers
from simulation.report import Report, new_report
from simulation.workloads.base import WORKERS, Workload, is_active
from simulation.workloads.function import RecordingFunction
from simulation.workloads.streams import reply_of
from simulation.workloads.transfers import ACCOUNTS
from simulation.workloads.triggers import counts_of, problems_of, shared_table
from testbed.histories.features import AllFeatures
from testbed.histories.features.base import FeatureFinding, Step
from testbed.histories.features.table import GaveUp, Restored
from testbed.histories.regions import check_regions
from testbed.histories.stream_records import item_text
from testbed.histories.stream_writer import Reply
from topology.settings.regions import RegionSettings

HOME, REPLICA = "us-east-1", "us-west-1"
FAULTS_S = 35.0
# The time limit of each fault-free phase. It covers elections, lease expiries, restores and copies in sequence.
BOUND_S = 200.0
_POLL_S = 0.5
# The mean pause of a feature's client, and the mean time between two faults of workers at pace 1.
_STEP_PAUSE_S = 0.5
_WORKER_FAULT_INTERVAL_S = 2.5
# The maximum offset between two clocks (simulation.base.clock). These runs have no clock jumps.
_CLOCK_ERROR_S = 2.1


def draw_region(rng: random.Random, name: str) -> Knobs:
    drawn = with_backups(draw_knobs(rng, may_be_dense=False), rng)
    drawn = replace(
        drawn,
        fault_interval_s=rng.choice((3.0, 8.0)),
        faults_end_s=FAULTS_S,
        partitions=rng.choice((2, 3) if name == HOME else (1, 2)),
        request_rate=rng.choice((1.0, 2.0)),
        padding_bytes=min(drawn.padding_bytes, 50),
        index_limits=IndexLimits(step_items_max=rng.choice((5, 200))),
        object_bytes=rng.choice((0, 2000)),
        regions=RegionSettings(
            own=name,
            others=other_regions(name, (HOME, REPLICA)),
            token="known-to-all-regions",
            horizon_interval_ms=4000,
        ),
    )
    return with_expiry(drawn, rng)


class EverythingRun:
    def __init__(self, seed: int, trace: Trace | None = None, *, splits: bool | None = None) -> None:
        self.world = world = World(seed, trace)
        self._rng = rng = world.random_stream("everything")
        self.regions = {name: Region(world, draw_region(rng, name), 0, splits) for name in (HOME, REPLICA)}
        self.home = home = self.regions[HOME]
        # Module constants are patched globally, so all regions use the limits from these knobs.
        self.knobs = home.cluster.knobs
        self.function = RecordingFunction(home.context)
        kinds = {**possible_job_kinds(self.knobs, has_backups=True), MAPPING: Kind(self.function.run_job)}
        home.workers = Workers(home.cluster, interval_s=_WORKER_FAULT_INTERVAL_S, jobs=kinds)
        self.links = Links(world, self.regions, rng.choice((0.005, 0.04, 0.1)))
        self.ledger = Ledger(home.context, WORKERS / self.knobs.request_rate)
        self.writers = [Writers(one, number, is_strong=False) for number, one in enumerate(self.regions.values())]
        senders = {writers.region.name: partial(self._send, writers) for writers in self.writers}
        self.table = shared_table(home.context, TABLE, senders, self.function)
        self.features = AllFeatures(self.table)
        self._findings: list[FeatureFinding] = []

    async def _send(self, workload: Workload, action: str, request: Json) -> Reply:
        sending = workload.send(self._rng.randrange(len(ROUTERS)), action, request)
        return reply_of(await run_on(workload.clients.loop, sending))

    def execute(self) -> None:
        """Set up the table, run the workloads under faults, and check every feature. Raises Violation."""
        for region in self.regions.values():
            region.cluster.start()
            region.workers.begin()
        self.complete("set up the table", self._set_up())
        self._work_amid_faults()
        self.complete("read the results", self._read_results())
        self.check_features()
        self._wait_until_no(self.differences)
        for region in self.regions.values():
            region.workers.stop()
        self.world.run_until(self.world.now + _POLL_S)
        self._wait_until_no(lambda: (region.cluster.pending_work() for region in self.regions.values()))
        for region in self.regions.values():
            region.cluster.check_for_plaintext(region.cluster.machines)
        self.ledger.check()
        self._check_conflicts()

    async def _set_up(self) -> None:
        await self.ledger.setup()
        replica, described = self.writers[1], {"TableName": TABLE}
        while not (await replica.send(0, "DescribeTable", described)).is_ok:
            await self.ledger.send(
                0, "UpdateTable", described | {"ReplicaUpdates": [{"Create": {"RegionName": REPLICA}}]}
            )
            await self.ledger.pause()
        await replica.send_until("DescribeTable", described, is_active)
        await self.features.enable()
        self.ledger.note_table()

    def _work_amid_faults(self) -> None:
        world, workloads = self.world, [self.ledger, *self.writers]
        for workload in workloads:
            workload.clients.begin(workload.start)
        clients = [self._start(self._repeat(step)) for step in self.features.steps()]
        end_s = world.now + FAULTS_S
        self.links.inject_faults_until(end_s)
        for region in self.regions.values():
            region.faults.begin()
        world.run_until(end_s)
        for region in self.regions.values():
            region.faults.stop()
            region.workers.heal()
        for workload in workloads:
            workload.stop()
        for region in self.regions.values():
            region.faults.finish(world)
        self._wait_until_no(lambda: (f"{one.name} waits for responses" for one in workloads if one.busy_workers))
        for client in clients:
            self._result_of("finish their requests", client)

    async def _repeat(self, step: Step) -> None:
        while self.ledger.is_working:
            await step()
            await asyncio.sleep(self._rng.expovariate(1 / _STEP_PAUSE_S))

    async def _read_results(self) -> None:
        await self.ledger.finish()
        for name, moment_ms in self.ledger.restored.items():
            self.table.restored.append(Restored(moment_ms, await self.ledger.items_of(name)))
        keys = [self.ledger.address_of(account)["Key"] for account in ACCOUNTS]
        keys += [key_item(call.key) for call in self.writers[0].calls]
        self.table.transaction_keys.update(map(item_text, keys))

    # ------------------------------------------------------------------ waiting
    def _start[Result](self, work: Coroutine[Any, Any, Result]) -> asyncio.Task[Result]:
        return self.home.cluster.clients.loop.create_task(work)

    def complete[Result](self, what: str, work: Coroutine[Any, Any, Result]) -> Result:
        """Run the simulation until `work` finishes, and return its result. Raises Violation on a timeout."""
        return self._result_of(what, self._start(work))

    def _result_of[Result](self, what: str, task: asyncio.Task[Result]) -> Result:
        self._wait_until_no(lambda: [] if task.done() else [f"clients cannot {what}"])
        try:
            return task.result()
        except GaveUp as error:
            raise self.world.violation(f"clients cannot {what}: {error}") from error

    def _wait_until_no(self, problems: Callable[[], Iterable[str]]) -> None:
        self.world.wait_until_resolved(lambda: next(filter(None, problems()), ""), BOUND_S, _POLL_S)

    # ------------------------------------------------------------------ checks
    def check_features(self) -> None:
        self._findings = self.complete("check the features", self.features.check())
        if problems := problems_of(self._findings):
            raise self.world.violation(problems)

    def differences(self) -> Iterator[str]:
        """Describe each item that is not byte-for-byte identical in the two regions."""
        here, there = (region.rows(region.table().table_id) for region in self.regions.values())
        for key, _ in sorted(here.items() ^ there.items()):
            yield f"{name_of(key)} is {here.get(key)!r} in {HOME}, and {there.get(key)!r} in {REPLICA}"

    def _check_conflicts(self) -> None:
        calls = {one.name: one.calls + one.eventual for one in self.writers}
        keys = {call.key for own in calls.values() for call in own}
        rows = self.home.rows(self.home.table().table_id)
        values = {name_of(key): str(from_item(row)) for key, row in rows.items() if name_of(key) in keys}
        if problems := check_regions(calls, dict.fromkeys(calls, values), clock_error_s=_CLOCK_ERROR_S):
            raise self.world.violation(problems[0])

    def report(self, violation: str) -> Report:
        report = new_report(self.world, self.knobs, violation)
        report.faults = dict(self.links.faults)
        for region in self.regions.values():
            report.add_cluster(region.cluster, region.faults, region.workers)
        report.records = sum(len(consumer.records) for consumer in self.table.consumers.values())
        report.restores = len(self.ledger.restored)
        report.of_kind = counts_of(self._findings)
        return report

    def end(self) -> None:
        for region in self.regions.values():
            region.workers.end()
            region.cluster.end()
