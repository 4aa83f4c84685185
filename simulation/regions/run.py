"""One run of three regions with a global table.

Invariant: after the faults, every requested change finishes within a bounded time, the replicas converge, and their
contents are consistent with the responses that clients received.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from typing import Any

from simulation.base.index_rows import differences_in
from simulation.base.table import from_item
from simulation.base.trace import Trace
from simulation.base.world import World
from simulation.regions.links import Links
from simulation.regions.owner import TableOwner
from simulation.regions.plan import FAULTS_S, REGIONS, draw_plan, with_loads_at_home
from simulation.regions.region import Region
from simulation.regions.versions import Versions, name_of
from simulation.report import Report, new_report
from testbed.histories.regions import check_regions
from wire import catalog_pb2

# Long enough for elections, lease expiries and copies in sequence.
BOUND_S = 150.0
_POLL_S = 0.5


class RegionsRun:
    def __init__(self, seed: int, trace: Trace | None = None, *, splits: bool | None = None) -> None:
        self.world = world = World(seed, trace)
        self._rng = world.random_stream("regions")
        self.plan = plan = with_loads_at_home(draw_plan(self._rng), seed)
        # Module constants are patched globally, so all regions use the limits from these knobs.
        self.knobs = plan.knobs[REGIONS[0]]
        self.regions = {name: Region(world, plan.knobs[name], plan.clock_offsets_ms[name], splits) for name in REGIONS}
        self.workloads = self.regions[REGIONS[0]].add_workloads(world)
        self.links = Links(world, self.regions, plan.latency_s)
        self.owner = TableOwner(world, plan, self.regions, self.links)
        self.versions = Versions(world, self.regions)
        self.links.on_sent = self.versions.sent
        self._horizons_amid_faults = 0

    def execute(self) -> None:
        """Create the table, run the writes and faults, wait for convergence and check the results. Raises Violation."""
        owner, home = self.owner, self.regions[REGIONS[0]]
        self.world.trace_event("{}", self.plan)
        for region in self.regions.values():
            region.cluster.start()
            region.workers.begin()
        self.workloads.set_up()
        self._finish("create the table", [self._begin(home, owner.create_table())])
        self.workloads.start()
        end_s = self.world.now + FAULTS_S
        changes = [] if self.plan.is_strong else [self._begin(home, owner.change_replicas(end_s))]
        self._run_faults_until(end_s)
        self._finish("change the replicas", changes)
        if self.plan.is_strong:
            self._run_without(self.regions[self._rng.choice(REGIONS)])
        for writers in owner.writers:
            writers.stop()
        self._converge(self.differences)
        keys = sorted({call.key for writers in owner.writers for call in writers.calls})
        self._finish(
            "read", [self._begin(one.region, one.read(key)) for one in owner.replicas.values() for key in keys]
        )
        self.workloads.finish(home.pending_router_work)
        self._converge(self.differences)
        for region in self.regions.values():
            region.workers.stop()
        self.world.run_until(self.world.now + _POLL_S)
        self._converge(self._pending_cluster_work)
        for region in self.regions.values():
            region.cluster.check_for_plaintext(region.cluster.machines)
        self.workloads.check()
        self._check_histories()

    def _run_faults_until(self, end_s: float) -> None:
        self.links.inject_faults_until(end_s)
        for region in self.regions.values():
            region.faults.begin()
        self.world.run_until(end_s)
        self._horizons_amid_faults = self.versions.horizons
        self.workloads.stop()
        for region in self.regions.values():
            region.faults.stop()
            region.workers.heal()
        for region in self.regions.values():
            region.faults.finish(self.world)

    def _run_without(self, lost: Region) -> None:
        """Check that two regions serve a strong table while `lost` is down. Sometimes also shrink it to one replica."""
        lost.power_off()
        left = [writers for writers in self.owner.replicas.values() if writers.region is not lost]
        self._finish(f"continue without {lost.name}", [self._begin(one.region, one.write_and_read()) for one in left])
        is_back_first = self._rng.random() < 0.5
        if is_back_first:
            lost.power_on()
        if self._rng.random() < 0.4:
            survivor = self._rng.choice(left)
            self._finish("remove the others", [self._begin(survivor.region, self.owner.dissolve(survivor.region.name))])
            self._finish("continue with one replica", [self._begin(survivor.region, survivor.write_and_read())])
        if not is_back_first:
            lost.power_on()

    @staticmethod
    def _begin(region: Region, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        return region.cluster.clients.loop.create_task(work)

    def _finish(self, what: str, tasks: list[asyncio.Task[None]]) -> None:
        self._converge(lambda: (f"clients cannot {what}; {self.owner.activity}" for task in tasks if not task.done()))
        for task in tasks:
            task.result()

    def _converge(self, problems: Callable[[], Iterable[str]]) -> None:
        self.world.wait_until_resolved(lambda: next(filter(None, problems()), ""), BOUND_S, _POLL_S)

    # ------------------------------------------------------------------ final checks
    def differences(self) -> Iterator[str]:
        """Describe each way in which the regions have not yet converged."""
        yield from (f"{writers.name} waits for responses" for writers in self.owner.writers if writers.busy_workers)
        first = next(iter(self.owner.replicas.values())).region
        if not first.table().name:
            yield f"{first.name} has no table"
            return
        expected = first.rows(first.table().table_id)
        for name, region in self.regions.items():
            table = region.table()
            if region.cluster.newest_catalog() is None or bool(table.name) != (name in self.owner.replicas):
                yield f"{name} has {'a' if table.name else 'no'} table"
            elif table.name:
                rows = region.rows(table.table_id)
                for key, _ in sorted(rows.items() ^ expected.items()):
                    here, there = from_item(rows.get(key, b"")), from_item(expected.get(key, b""))
                    yield f"{name_of(key)} is {here} in {name}, and {there} in {first.name}"
                yield from self._unfinished(region, table)

    def _unfinished(self, region: Region, table: catalog_pb2.Table) -> Iterator[str]:
        for member in table.global_table.members:
            if (
                member.state != catalog_pb2.MEMBER_GONE
                and not member.is_witness
                and member.region not in self.owner.replicas
            ):
                yield f"{region.name} still lists {member.region}"
        if not self.plan.is_strong:
            yield from self.versions.wrong_winners(region)
        for state in region.context.states().values() if self.plan.has_short_horizon else ():
            for outbox in state.history.outboxes.values():
                for key, version in state.rows_after(outbox.stream_id, b""):
                    yield f"{region.name} keeps version {version.hex()} of {name_of(key)}"

    def _pending_cluster_work(self) -> Iterator[str]:
        for name, region in self.regions.items():
            table = region.table()
            if pending_work := region.cluster.pending_work() or "".join(differences_in(table, region.context.states())):
                yield f"{name}: {pending_work}"

    def _check_histories(self) -> None:
        all_writers, staying = self.owner.writers, list(self.owner.replicas.values())
        final = {}
        for writers in staying:
            rows = writers.region.rows(writers.region.table().table_id)
            final[writers.name] = {name_of(key): str(from_item(record)) for key, record in rows.items()}
        lost = [one.name for one in self.owner.abandoned]
        calls = {one.name: one.calls + one.eventual for one in all_writers}
        problems = check_regions(calls, final, lost=lost, clock_error_s=self.plan.clock_error_s)
        if len({tuple(sorted(index.name for index in one.region.table().indexes)) for one in staying}) > 1:
            problems.append("the replicas have different indexes")
        if self.plan.is_strong:
            all_writers[0].check_linearizable(call for one in all_writers for call in one.calls)
        else:
            problems += [problem for one in staying for problem in self.versions.wrong_version_counts(one, all_writers)]
        if problems:
            raise self.world.violation(problems[0])

    def report(self, violation: str) -> Report:
        report, all_writers = new_report(self.world, self.knobs, violation), self.owner.writers
        report.faults = dict(self.links.faults)
        for region in self.regions.values():
            report.add_cluster(region.cluster, region.faults, region.workers)
        report.undecided = sum(writers.undecided for writers in all_writers)
        calls = sum(not call.is_open for writers in all_writers for call in writers.calls)
        report.of_kind = {
            **self.owner.counts,
            "healed": self.versions.healed,
            "horizons": self._horizons_amid_faults,
            "strong_calls": calls if self.plan.is_strong else 0,
            "strong_pages": self.versions.strong_pages,
        }
        self.workloads.add_to(report)
        return report

    def end(self) -> None:
        for region in self.regions.values():
            region.workers.end()
            region.cluster.end()
