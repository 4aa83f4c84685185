"""Measure how long requests wait when their partition splits, at half of the peak rate.

Invariants: each cluster splits each of its initial partitions once, so the peak rate stays representative. The probes
of both halves have their own connections, and a probe's latency counts from the time at which it was due.
"""

import asyncio
import itertools
import json
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial

from benchmarks.harness.cluster import Client, Target, pause, temporary_cluster
from benchmarks.harness.program import (
    TMPFS_WARNING,
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    now_s,
    run_program,
)
from benchmarks.load.generators import OUTPUT_TIMEOUT_S, CpuMeter, Load, OwnGenerator
from benchmarks.load.requests import CHANGE_PLAIN, REGION
from benchmarks.load.runs import percentile
from dynamo.keys import KeyAttribute, KeySchema
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.status.member_discovery import Surveyor
from runtime.clock import SystemClock
from testbed.harness.connection import Lost, Pool, Routers, Unsent
from testbed.harness.http import request_bytes
from topology.placement.moves import find
from topology.placement.splits import middle_of, ring_of

KEYS = 1000
PROBES_PER_S = 200
PROBE_TIMEOUT_S = 10.0
# One window has one split, this long after its start.
WINDOW_S, SPLIT_AT_S = 1.5, 0.5
# A split must start this long before its window ends, and is otherwise left out.
AFTER_SPLIT_S = 0.3
WAIT_S_MAX = 60.0
GENERATOR = OwnGenerator()
SCHEMA = KeySchema(KeyAttribute("pk", "S"))
# The latencies of the probes in one window, in milliseconds. None is a failed request.
Latencies = list[float | None]


@dataclass(frozen=True, slots=True)
class Window:
    staying: Latencies
    moving: Latencies
    # The errors of the background load.
    errors: int


class StartSignal(CpuMeter):
    """Notifies another thread when the load generator starts to send."""

    def __init__(self) -> None:
        super().__init__({})
        self.has_started = threading.Event()

    def start(self, generator_pid: int) -> None:
        super().start(generator_pid)
        self.has_started.set()


def key_between(first_hash: bytes, end: bytes | None) -> str:
    """A partition key whose hash is in this range."""
    names = (f"probe-{number}" for number in itertools.count())
    hashed = ((name, SCHEMA.item_key_of_key({"pk": {"S": name}})) for name in names)
    return next(name for name, key in hashed if key >= first_hash and (end is None or key < end))


async def probe(target: Target, key: str) -> Latencies:
    """Write one item at a fixed rate for one window."""
    pool = Pool("r1", "", target.host, target.port)
    routers, began_s = Routers([pool]), now_s()

    async def put(number: int) -> float | None:
        due_s = began_s + number / PROBES_PER_S
        await asyncio.sleep(due_s - now_s())
        item = {"pk": {"S": key}, "number": {"N": str(number)}}
        body = json.dumps({"TableName": CHANGE_PLAIN.table, "Item": item}).encode()
        try:
            _, reply = await routers.call(0, request_bytes("PutItem", body, region=REGION), PROBE_TIMEOUT_S)
        except Lost, Unsent:
            return None
        return (now_s() - due_s) * 1000 if reply.status == 200 else None

    try:
        return await asyncio.gather(*map(put, range(int(WINDOW_S * PROBES_PER_S))))
    finally:
        pool.close()


class Cluster:
    """One temporary cluster with one table."""

    def __init__(self, target: Target, connections: int, stops: StopRequests) -> None:
        assert target.folder is not None, "a cluster of our own"
        self._target = target
        self._stops = stops
        self._surveyor = Surveyor(target.folder)
        self._load = Load(target.host, target.port, CHANGE_PLAIN, connections, KEYS, WINDOW_S)
        Client(target, stops).create_table(CHANGE_PLAIN.table)
        self._initial_layout = self._surveyor.poll().layout
        self.partitions = ring_of(self._initial_layout).ids

    def peak_rate(self, seconds: float) -> float:
        return GENERATOR.run(replace(self._load, seconds=seconds), CpuMeter({}), self._stops).operations_per_s

    def without_split(self, rate: float) -> Window:
        """A window without a split."""
        return self._window(self.partitions[0], rate, lambda: None)

    def split(self, partition: int, rate: float) -> Window | None:
        """A window in which the partition splits. None if the split came too late for it."""
        children: list[int] = []
        with self._surveyor.operator() as operator:
            middle = middle_of(self._initial_layout, partition)
            window = self._window(partition, rate, lambda: children.append(operator.split(partition, middle)))
        ended_ms, deadline_s = SystemClock.wall_ms(), now_s() + WAIT_S_MAX
        while (child := find(self._surveyor.poll().layout, children[0])) is None:
            if now_s() > deadline_s:
                raise CommandError(f"partition {partition} did not split within {WAIT_S_MAX:g} s")
            pause(self._stops, 0.1)
        return window if child.created_at_ms <= ended_ms - AFTER_SPLIT_S * 1000 else None

    def _window(self, partition: int, rate: float, act: Callable[[], None]) -> Window:
        first_hash, end = ring_of(self._initial_layout).range_of(partition)
        middle, signal = middle_of(self._initial_layout, partition), StartSignal()
        staying, moving = key_between(first_hash, middle), key_between(middle, end)

        async def watch() -> tuple[Latencies, Latencies]:
            await asyncio.to_thread(signal.has_started.wait, OUTPUT_TIMEOUT_S)
            probes = asyncio.gather(probe(self._target, staying), probe(self._target, moving))
            await asyncio.sleep(SPLIT_AT_S)
            await asyncio.to_thread(act)
            return await probes

        with ThreadPoolExecutor(1) as thread:
            watched = thread.submit(partial(asyncio.run, watch()))
            try:
                load = replace(self._load, rate=max(1.0, rate - 2 * PROBES_PER_S))
                errors = GENERATOR.run(load, signal, self._stops).errors
            finally:
                signal.has_started.set()
            return Window(*watched.result(), errors)


def half_line(title: str, windows: list[Latencies]) -> str:
    """The pause of a window is the latency of its slowest probe."""
    successful = [[latency for latency in window if latency is not None] for window in windows]
    figures = []
    for name, values in (
        ("pause", [max(window) for window in successful if window]),
        ("latency", itertools.chain(*successful)),
    ):
        ordered = sorted(values)
        p50, p99, longest = (percentile(ordered, share) for share in (0.5, 0.99, 1.0))
        figures.append(f"{name} p50 {p50:.1f} ms, p99 {p99:.1f} ms, max {longest:.1f} ms")
    return f"{title}: {'; '.join(figures)}"


def result_lines(without_split: list[Window], splits: list[Window | None]) -> list[str]:
    measured = [window for window in splits if window is not None]
    failed = sum(
        window.errors + window.staying.count(None) + window.moving.count(None) for window in (*without_split, *measured)
    )
    return [
        f"splits: {len(measured)} measured, {len(splits) - len(measured)} left out because they started too late",
        half_line("moving half", [window.moving for window in measured]) + " (goal: a pause of about 50 ms at p99)",
        half_line("staying half", [window.staying for window in measured]),
        half_line("without a split", [half for window in without_split for half in (window.staying, window.moving)]),
        f"failed requests: {failed}",
    ]


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--clusters", type=int, default=8, help="how many clusters to start, one after the other")
    parser.add_argument("--partitions", type=int, help="the partitions of each cluster, which all split once")
    parser.add_argument("--seconds", type=int, default=5, help="the time for which the peak rate is measured")
    parser.add_argument("--connections", type=int, default=64, help="the most puts in flight")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if any(value < 1 for value in vars(options).values() if isinstance(value, int)):
        parser.error("every number must be at least 1")

    def program(stops: StopRequests) -> int:
        rate, without_split, splits = 0.0, [], []
        for number in range(options.clusters):
            with temporary_cluster(
                options.folder, "sync", stops, lambda _: None, partitions=options.partitions
            ) as target:
                cluster = Cluster(target, options.connections, stops)
                # In later clusters, this is only a warm-up.
                peak = cluster.peak_rate(1 if number else options.seconds)
                if not number:
                    echo_conditions(machine(GENERATOR) | dict(target.environment))
                    if target.environment["file_system"] == "tmpfs":
                        echo(TMPFS_WARNING)
                    rate = peak / 2
                    echo(f"PutItem: peak {peak:,.0f}/s, splitting at {rate:,.0f}/s")
                without_split.append(cluster.without_split(rate))
                splits += [cluster.split(partition, rate) for partition in cluster.partitions]
        echo("\n".join(result_lines(without_split, splits)))
        return 0

    return run_program(program)
