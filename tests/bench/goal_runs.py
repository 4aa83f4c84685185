"""Measures what the goals are about on clusters of its own: a visit for each group of goals.py.

Called by compare.py once the peers are gone. Invariants: two figures that are compared were measured in turn, round by
round, in the same minutes; a latency at a rate counts from when a request was due; what goes wrong in one group leaves
its goals unmeasured and the other groups alone.
"""

from __future__ import annotations

import os
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench_cluster import CONFIG, Target, own_cluster, pause
from bench_generators import CpuMeter, Generator, Load, Measured, OwnGenerator, warm_up_s
from bench_requests import ETCD_GRPC, OPERATIONS, QUERY_TABLE, TABLE, TRANSACTIONS, VALUE_CHARACTERS
from bench_tables import Tables
from bench_up import THIS_PROGRAM, served
from comparison import COMPARED
from goals import Verdict, unmeasured, verdict
from peers.peer import Peer, empty_folder
from steady_state import overwrite

from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.supervision.supervisor import Echo
from runtime.clock import SystemClock

MANY_PARTITIONS = 24
# Enough that a request that is due finds a free one at half the peak.
RATE_CONNECTIONS = 256
# An idle cluster is looked at so long after it was started, and so many times the seconds of a run.
SETTLE_S = 5.0
IDLE_RUNS = 4
MB = 1e6


@dataclass(frozen=True, slots=True)
class Plan:
    """How long, how often, how much. `peaks`: operations/s that were measured before, by operation."""

    folder: Path
    seconds: float
    rounds: int
    connections: int
    items: int
    many_items: int
    overwrites: int
    peaks: Mapping[str, float]
    etcd_peaks: Mapping[str, float]


Runs = dict[tuple[str, str], list[Measured]]


def median(runs: Iterable[Measured], value: Callable[[Measured], float]) -> float:
    """Of one figure over the rounds."""
    return statistics.median(value(run) for run in runs)


def rate(runs: Iterable[Measured]) -> float:
    """The median throughput."""
    return median(runs, lambda run: run.operations_per_s)


def errors(*runs: Sequence[Measured]) -> int:
    """All of them."""
    return sum(run.errors for some in runs for run in some)


class GoalRuns:
    """The visits. `generator`: the closed loop with which peaks are measured."""

    def __init__(self, plan: Plan, generator: Generator, stops: StopRequests, say: Echo, etcd: Peer | None) -> None:
        """`etcd` is installed and not running."""
        self._plan = plan
        self._etcd = etcd
        self._generator = generator
        self._stops = stops
        self._say = say
        self._peaks = dict(plan.peaks)

    def visit(self, groups: Sequence[str]) -> list[Verdict]:
        """The verdicts of these groups. Most of them share one cluster."""
        verdicts = self._guarded("start", groups, self._start) + self._guarded("idle", groups, self._idle)
        on_usual: dict[str, Callable[[Target], list[Verdict]]] = {
            "rates": self._rates,
            "tail": self._tail,
            "lone": self._lone,
            "transactions": self._transactions,
            "million": self._million,
        }
        wanted = [group for group in on_usual if group in groups]
        if not wanted:
            return verdicts
        with ExitStack() as running:
            try:
                usual = self._cluster(running)
                self._fill(usual, self._plan.items, query="rates" in wanted)
                self._overwrite(usual, self._generator)
            except CommandError as error:
                return verdicts + [one for group in wanted for one in unmeasured(group, str(error))]
            for group in wanted:
                verdicts += self._guarded(group, groups, partial(on_usual[group], usual))
        return verdicts

    def _guarded(self, group: str, groups: Sequence[str], run: Callable[[], list[Verdict]]) -> list[Verdict]:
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
        cluster = own_cluster(self._plan.folder, "sync", self._stops, quiet, partitions=partitions)
        return running.enter_context(cluster)

    def _fill(self, target: Target, items: int, *, query: bool = False, batches: bool = False) -> None:
        tables = Tables(target, self._stops, self._say)
        with tables.made(TABLE):
            tables.fill(items, batches=batches)
        if query:
            with tables.made(QUERY_TABLE):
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
    ) -> Measured:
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
    ) -> Measured:
        """Warm, then measured, so many requests a second."""
        run = partial(
            self._run, connections=RATE_CONNECTIONS, items=items, at_rate=rate, dialect=dialect, value_bytes=value_bytes
        )
        run(target, operation, warm_up_s(self._plan.seconds))
        return run(target, operation, self._plan.seconds)

    def _in_turn(self, targets: Mapping[str, Target], operations: Sequence[str], connections: int = 0) -> Runs:
        """Every operation at every target, round by round, by (name of the target, operation)."""
        runs: Runs = {(name, operation): [] for name in targets for operation in operations}
        for number in range(self._plan.rounds):
            for operation in operations:
                for name, target in targets.items():
                    self._run(target, operation, warm_up_s(self._plan.seconds), connections=connections)
                    found = self._run(target, operation, self._plan.seconds, connections=connections)
                    runs[name, operation].append(found)
                    title = OPERATIONS[operation].title
                    self._say(f"  round {number + 1}, {name}: {title} {found.operations_per_s:,.0f}/s")
        return runs

    def _peak(self, target: Target, operation: str) -> float:
        if operation not in self._peaks:
            runs = self._in_turn({"peak": target}, [operation])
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
        """Seconds from starting `trizone up` on a new folder to its word that it serves."""
        began = SystemClock.monotonic()
        with served(THIS_PROGRAM, CONFIG, self._plan.folder, self._stops):
            return SystemClock.monotonic() - began

    def _rates(self, usual: Target) -> list[Verdict]:
        runs = self._in_turn({"6 partitions": usual}, ["put", "update", "batch", "query20"])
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

    def _tail(self, usual: Target) -> list[Verdict]:
        etcd = self._etcd
        if etcd is None or not set(COMPARED) <= self._plan.etcd_peaks.keys():
            return unmeasured("tail", "etcd was not measured in this run")
        try:
            etcd.start(empty_folder(self._plan.folder, etcd.name))
            etcd.load(self._plan.items)
            self._overwrite(etcd.target(), etcd.generator or self._generator, etcd.dialect)
            return [self._tail_of(operation, usual, etcd.target()) for operation in COMPARED]
        finally:
            etcd.stop()

    def _tail_of(self, operation: str, usual: Target, etcd: Target) -> Verdict:
        """The same generator sends to both in turn, at half of the lower of their peak rates."""
        half = min(self._peak(usual, operation), self._plan.etcd_peaks[operation]) / 2
        ours, its = [], []
        for _ in range(self._plan.rounds):
            ours.append(self._at_rate(usual, operation, half, self._plan.items))
            its.append(self._at_rate(etcd, operation, half, self._plan.items, ETCD_GRPC))
        our_ms, its_ms = median(ours, _p99), median(its, _p99)
        detail = f"{our_ms:.1f} ms and {its_ms:.1f} ms at {half:,.0f}/s"
        return verdict(f"tail-{operation}", our_ms / its_ms if its_ms else None, detail, errors=errors(ours, its))

    def _lone(self, usual: Target) -> list[Verdict]:
        runs = self._in_turn({"single client": usual}, ["put", "strong"], connections=1)
        return [
            verdict(
                f"lone-{operation}",
                median(found, _p50),
                f"p99 {median(found, _p99):.2f} ms, {rate(found):,.0f}/s",
                errors=errors(found),
            )
            for (_, operation), found in runs.items()
        ]

    def _transactions(self, usual: Target) -> list[Verdict]:
        runs = self._in_turn({"many clients": usual}, [*TRANSACTIONS.values(), *TRANSACTIONS])
        verdicts = []
        for name, single in TRANSACTIONS.items():
            both, one = runs["many clients", name], runs["many clients", single]
            share = rate(both) / rate(one) if rate(one) else None
            verdicts.append(
                verdict(name, share, f"{rate(both):,.0f}/s and {rate(one):,.0f}/s", errors=errors(both, one))
            )
        lone = self._in_turn({"single client": usual}, ["transact"], connections=1)["single client", "transact"]
        detail = f"p99 {median(lone, _p99):.2f} ms, {rate(lone):,.0f}/s"
        return [*verdicts, verdict("lone-transact", median(lone, _p50), detail, errors=errors(lone))]

    def _idle(self) -> list[Verdict]:
        with ExitStack() as running:
            return self._idle_cost(self._cluster(running, MANY_PARTITIONS))

    def _idle_cost(self, many: Target) -> list[Verdict]:
        pause(self._stops, SETTLE_S)
        meter = CpuMeter(many.processes)
        # This process takes the place of the load generator: it does nothing but wait.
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

    def _million(self, usual: Target) -> list[Verdict]:
        with ExitStack() as running:
            large = self._cluster(running)
            self._fill(large, self._plan.many_items, batches=True)
            return [self._more_items(operation, usual, large) for operation in COMPARED]

    def _more_items(self, operation: str, usual: Target, large: Target) -> Verdict:
        """The same rate at both, in turn: half of what the small one can take."""
        half = self._peak(usual, operation) / 2
        targets = {"few": (usual, self._plan.items), "many": (large, self._plan.many_items)}
        runs: dict[str, list[Measured]] = {name: [] for name in targets}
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


def _p50(run: Measured) -> float:
    return run.p50_ms


def _p99(run: Measured) -> float:
    return run.p99_ms
