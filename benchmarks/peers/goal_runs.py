"""Measures the goals of goals.py, group by group, on temporary clusters. It runs after the peers have stopped.

Invariants: two figures that are compared come from alternating runs. At a fixed rate, latency counts from when a
request was due. A failure in one group leaves its goals unmeasured, and does not affect the other groups.
"""

import os
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from benchmarks.harness.cluster import CONFIG, Target, pause, temporary_cluster
from benchmarks.harness.steady_state import overwrite
from benchmarks.harness.tables import Tables
from benchmarks.harness.up import TRIZONE_COMMAND, running_up
from benchmarks.load.generators import CpuMeter, Generator, Load, Measurement, OwnGenerator, warm_up_s
from benchmarks.load.requests import ETCD_GRPC, OPERATIONS, QUERY_TABLE, TABLE, TRANSACTIONS, VALUE_CHARACTERS
from benchmarks.peers.goals import Verdict, unmeasured, verdict
from benchmarks.peers.peer import Peer, empty_folder
from benchmarks.peers.results import COMPARED
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.supervision.supervisor import Echo
from runtime.clock import SystemClock

MANY_PARTITIONS = 24
# Enough for every due request to find a free connection at half the peak rate.
RATE_CONNECTIONS = 256
# An idle cluster is measured from SETTLE_S after its start, for IDLE_RUNS times the length of a run.
SETTLE_S = 5.0
IDLE_RUNS = 4
MB = 1e6


@dataclass(frozen=True, slots=True)
class Plan:
    """The sizes and durations of the measurements. The peaks are the comparison's rates, by operation."""

    folder: Path
    seconds: float
    rounds: int
    connections: int
    items: int
    many_items: int
    overwrites: int
    peaks: Mapping[str, float]
    etcd_peaks: Mapping[str, float]


Runs = dict[tuple[str, str], list[Measurement]]


def median(runs: Iterable[Measurement], value: Callable[[Measurement], float]) -> float:
    """The median of one figure over the rounds."""
    return statistics.median(value(run) for run in runs)


def rate(runs: Iterable[Measurement]) -> float:
    """The median throughput."""
    return median(runs, lambda run: run.operations_per_s)


def errors(*runs: Sequence[Measurement]) -> int:
    """The total number of errors."""
    return sum(run.errors for rounds in runs for run in rounds)


class GoalRuns:
    """Measures groups of goals. `generator` is the closed-loop generator for peak rates."""

    def __init__(self, plan: Plan, generator: Generator, stops: StopRequests, echo: Echo, etcd: Peer | None) -> None:
        """`etcd` must be installed, and not running."""
        self._plan = plan
        self._etcd = etcd
        self._generator = generator
        self._stops = stops
        self._say = echo
        self._peaks = dict(plan.peaks)

    def measure(self, groups: Sequence[str]) -> list[Verdict]:
        """Measure these groups, and return their verdicts. Most of them share one cluster."""
        verdicts = self._measure_group("start", groups, self._start) + self._measure_group("idle", groups, self._idle)
        on_shared_cluster: dict[str, Callable[[Target], list[Verdict]]] = {
            "rates": self._rates,
            "tail": self._tail,
            "lone": self._lone,
            "transactions": self._transactions,
            "million": self._million,
        }
        selected = [group for group in on_shared_cluster if group in groups]
        if not selected:
            return verdicts
        with ExitStack() as running:
            try:
                shared = self._cluster(running)
                self._fill(shared, self._plan.items, query="rates" in selected)
                self._overwrite(shared, self._generator)
            except CommandError as error:
                return verdicts + [result for group in selected for result in unmeasured(group, str(error))]
            for group in selected:
                verdicts += self._measure_group(group, groups, partial(on_shared_cluster[group], shared))
        return verdicts

    def _measure_group(self, group: str, groups: Sequence[str], run: Callable[[], list[Verdict]]) -> list[Verdict]:
        if group not in groups:
            return []
        self._say(f"goals: {group}")
        try:
            return run()
        except CommandError as error:
            return unmeasured(group, str(error))

    # --- clusters and runs

    def _cluster(self, running: ExitStack, partitions: int | None = None) -> Target:
        quiet: Echo = lambda _: None  # noqa: E731
        cluster = temporary_cluster(self._plan.folder, "sync", self._stops, quiet, partitions=partitions)
        return running.enter_context(cluster)

    def _fill(self, target: Target, items: int, *, query: bool = False, batches: bool = False) -> None:
        tables = Tables(target, self._stops, self._say)
        with tables.created(TABLE):
            tables.fill(items, batches=batches)
        if query:
            with tables.created(QUERY_TABLE):
                tables.fill_query(items)

    def _overwrite(self, target: Target, generator: Generator, dialect: str = "dynamodb") -> None:
        overwrite(target, generator, self._stops, puts=self._plan.overwrites, items=self._plan.items, dialect=dialect)

    def _run(
        self,
        target: Target,
        operation: str,
        seconds: float,
        *,
        connections: int = 0,
        items: int = 0,
        at_rate: float | None = None,
        dialect: str = "dynamodb",
        value_bytes: int = 0,
    ) -> Measurement:
        load = Load(
            target.host,
            target.port,
            OPERATIONS[operation],
            connections or self._plan.connections,
            items or self._plan.items,
            seconds,
            dialect=dialect,
            rate=at_rate,
            value_bytes=value_bytes,
        )
        generator = self._generator if at_rate is None else OwnGenerator()
        return generator.run(load, CpuMeter(target.processes), self._stops)

    def _at_rate(
        self,
        target: Target,
        operation: str,
        rate: float,
        items: int,
        dialect: str = "dynamodb",
        *,
        value_bytes: int = 0,
    ) -> Measurement:
        """Warm up, and then measure, at `rate` requests per second."""
        run = partial(
            self._run, connections=RATE_CONNECTIONS, items=items, at_rate=rate, dialect=dialect, value_bytes=value_bytes
        )
        run(target, operation, warm_up_s(self._plan.seconds))
        return run(target, operation, self._plan.seconds)

    def _alternate(self, targets: Mapping[str, Target], operations: Sequence[str], connections: int = 0) -> Runs:
        """Run every operation on every target in each round. The results are keyed by target name and operation."""
        runs: Runs = {(name, operation): [] for name in targets for operation in operations}
        for number in range(self._plan.rounds):
            for operation in operations:
                for name, target in targets.items():
                    self._run(target, operation, warm_up_s(self._plan.seconds), connections=connections)
                    run = self._run(target, operation, self._plan.seconds, connections=connections)
                    runs[name, operation].append(run)
                    title = OPERATIONS[operation].title
                    self._say(f"  round {number + 1}, {name}: {title} {run.operations_per_s:,.0f}/s")
        return runs

    def _peak(self, target: Target, operation: str) -> float:
        if operation not in self._peaks:
            runs = self._alternate({"peak": target}, [operation])
            self._peaks[operation] = rate(runs["peak", operation])
        if not self._peaks[operation]:
            raise CommandError(f"{OPERATIONS[operation].title} has no peak: nothing was answered 2xx")
        return self._peaks[operation]

    # --- the groups

    def _start(self) -> list[Verdict]:
        times = [self._up_once() for _ in range(self._plan.rounds)]
        shown = ", ".join(f"{seconds:.2f}" for seconds in times)
        return [verdict("start", statistics.median(times), f"in turn {shown} s")]

    def _up_once(self) -> float:
        """The seconds from starting `trizone up` on a new directory until it reports that the cluster is ready."""
        began = SystemClock.monotonic()
        with running_up(TRIZONE_COMMAND, CONFIG, self._plan.folder, self._stops):
            return SystemClock.monotonic() - began

    def _rates(self, shared: Target) -> list[Verdict]:
        runs = self._alternate({"6 partitions": shared}, ["put", "update", "batch", "query20"])
        put, update, batch, query = (runs["6 partitions", name] for name in ("put", "update", "batch", "query20"))
        items = rate(batch) * OPERATIONS["batch"].items
        return [
            verdict(
                "update",
                rate(update) / rate(put) if rate(put) else None,
                f"{rate(update):,.0f}/s and {rate(put):,.0f}/s",
                errors=errors(update, put),
            ),
            verdict("batch", items, f"{rate(batch):,.0f} batches/s", errors=errors(batch)),
            verdict("query20", rate(query), f"p50 {median(query, _p50):.2f} ms", errors=errors(query)),
        ]

    def _tail(self, shared: Target) -> list[Verdict]:
        etcd = self._etcd
        if etcd is None or not set(COMPARED) <= self._plan.etcd_peaks.keys():
            return unmeasured("tail", "etcd was not measured in this run")
        try:
            etcd.start(empty_folder(self._plan.folder, etcd.name))
            etcd.load(self._plan.items)
            self._overwrite(etcd.target(), etcd.generator or self._generator, etcd.dialect)
            return [self._tail_of(operation, shared, etcd.target()) for operation in COMPARED]
        finally:
            etcd.stop()

    def _tail_of(self, operation: str, shared: Target, etcd: Target) -> Verdict:
        """The same generator sends to both in turn, at half of the lower of their peak rates."""
        half = min(self._peak(shared, operation), self._plan.etcd_peaks[operation]) / 2
        ours, theirs = [], []
        for _ in range(self._plan.rounds):
            ours.append(self._at_rate(shared, operation, half, self._plan.items))
            theirs.append(self._at_rate(etcd, operation, half, self._plan.items, ETCD_GRPC))
        our_ms, their_ms = median(ours, _p99), median(theirs, _p99)
        detail = f"{our_ms:.1f} ms and {their_ms:.1f} ms at {half:,.0f}/s"
        return verdict(
            f"tail-{operation}", our_ms / their_ms if their_ms else None, detail, errors=errors(ours, theirs)
        )

    def _lone(self, shared: Target) -> list[Verdict]:
        runs = self._alternate({"single client": shared}, ["put", "strong"], connections=1)
        return [
            verdict(
                f"lone-{operation}",
                median(rounds, _p50),
                f"p99 {median(rounds, _p99):.2f} ms, {rate(rounds):,.0f}/s",
                errors=errors(rounds),
            )
            for (_, operation), rounds in runs.items()
        ]

    def _transactions(self, shared: Target) -> list[Verdict]:
        runs = self._alternate({"many clients": shared}, [*TRANSACTIONS.values(), *TRANSACTIONS])
        verdicts = []
        for name, single in TRANSACTIONS.items():
            transactions, singles = runs["many clients", name], runs["many clients", single]
            share = rate(transactions) / rate(singles) if rate(singles) else None
            verdicts.append(
                verdict(
                    name,
                    share,
                    f"{rate(transactions):,.0f}/s and {rate(singles):,.0f}/s",
                    errors=errors(transactions, singles),
                )
            )
        lone = self._alternate({"single client": shared}, ["transact"], connections=1)["single client", "transact"]
        detail = f"p99 {median(lone, _p99):.2f} ms, {rate(lone):,.0f}/s"
        return [*verdicts, verdict("lone-transact", median(lone, _p50), detail, errors=errors(lone))]

    def _idle(self) -> list[Verdict]:
        with ExitStack() as running:
            return self._idle_cost(self._cluster(running, MANY_PARTITIONS))

    def _idle_cost(self, many: Target) -> list[Verdict]:
        pause(self._stops, SETTLE_S)
        meter = CpuMeter(many.processes)
        # The meter needs a load generator. This process stands in for it, and only waits.
        meter.start(os.getpid())
        pause(self._stops, IDLE_RUNS * self._plan.seconds)
        percent = {name: share or 0.0 for name, share in meter.stop().items() if name in many.processes}
        memory = {name: process.memory_info().rss / MB for name, process in many.processes.items()}
        nodes = [name for name in memory if name.startswith("n")]
        detail = ", ".join(f"{name} {share:.1f}" for name, share in percent.items())
        sizes = ", ".join(f"{name} {size:.0f}" for name, size in memory.items())
        return [
            verdict("idle-cpu", sum(percent.values()), detail),
            verdict("idle-memory", max(memory[name] for name in nodes), sizes),
        ]

    def _million(self, shared: Target) -> list[Verdict]:
        with ExitStack() as running:
            large = self._cluster(running)
            self._fill(large, self._plan.many_items, batches=True)
            return [self._more_items(operation, shared, large) for operation in COMPARED]

    def _more_items(self, operation: str, shared: Target, large: Target) -> Verdict:
        """Alternate between the two clusters, at half of the small one's peak rate."""
        half = self._peak(shared, operation) / 2
        targets = {"few": (shared, self._plan.items), "many": (large, self._plan.many_items)}
        runs: dict[str, list[Measurement]] = {name: [] for name in targets}
        for _ in range(self._plan.rounds):
            for name, (target, items) in targets.items():
                # With `value_bytes`, requests are built as they are sent. Building a million first takes many seconds.
                runs[name].append(self._at_rate(target, operation, half, items, value_bytes=VALUE_CHARACTERS))
        few, many = runs["few"], runs["many"]
        before_ms, after_ms = median(few, _p50), median(many, _p50)
        detail = (
            f"p50 {before_ms:.2f} to {after_ms:.2f} ms, p99 {median(few, _p99):.2f} to {median(many, _p99):.2f} ms,"
            f" with {self._plan.many_items:,} items, at {half:,.0f}/s"
        )
        times = after_ms / before_ms if before_ms else None
        return verdict(f"million-{operation}", times, detail, errors=errors(few, many))


def _p50(run: Measurement) -> float:
    return run.p50_ms


def _p99(run: Measurement) -> float:
    return run.p99_ms
