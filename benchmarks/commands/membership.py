"""Measure how fast nodes join and are rebuilt, and what moving data costs in latency and memory.

Invariants: all parts share one temporary cluster, which has three nodes at the start of each part. Items are random
bytes, so compression cannot make a copy look faster than it is.
"""

import argparse
import random
import signal
import statistics
from base64 import b64encode
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from benchmarks.commands.backups import KEYS_PUT, Bench, items
from benchmarks.harness.cluster import Target, pause, target_of, temporary_cluster
from benchmarks.harness.peak_memory import peak_memory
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
from benchmarks.load.generators import CpuMeter, Measurement, OwnGenerator
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.scaling import resize
from local.status.member_discovery import Surveyor
from local.status.node_changes import is_settled
from runtime.json_type import Json
from topology.placement import nodes
from wire.catalog_pb2 import Catalog

MB = 1_000_000
# Limits the memory that the loader needs.
ITEMS_PER_LOAD = 2000
POLL_INTERVAL_S = 0.1
WAIT_S_MAX = 600.0
# Loading keeps the cores busy, and must not make a node look lost.
REPLACE_AFTER_MS = 8000
WINDOWS_BEFORE = 6
WINDOWS_DURING_MAX = 12
PARTS = ("join", "rebuild", "latency")
# wrk cannot send at a fixed rate.
GENERATOR = OwnGenerator()


@dataclass(frozen=True, slots=True)
class Rebuild:
    """The replacement of one lost node. Memory is in resident bytes. Of the two senders, the larger is given."""

    megabytes: int
    seconds: float
    senders_before: int
    senders_peak: int
    receiver_peak: int


class Cluster:
    """The shared cluster."""

    def __init__(self, target: Target, options: argparse.Namespace, stops: StopRequests) -> None:
        assert target.folder is not None, "a cluster of our own"
        assert target.supervisor is not None, "a cluster of our own"
        self._folder, self._supervisor = target.folder, target.supervisor
        self._surveyor = Surveyor(target.folder)
        self._options = options
        self._stops = stops
        self._bench = Bench(target, options, stops)
        self._bench.load(items(KEYS_PUT))
        self._loaded_items = 0

    def _wait(self, what: str, condition: Callable[[Catalog], object]) -> None:
        deadline_s = now_s() + WAIT_S_MAX
        while not condition(self._surveyor.poll().layout):
            if now_s() > deadline_s:
                raise CommandError(f"timed out after {WAIT_S_MAX:g} s waiting until {what}")
            pause(self._stops, POLL_INTERVAL_S)

    def _add(self, az: str = "") -> str:
        return resize.add_node(self._folder, self._supervisor, az)

    def _remove(self, node: str) -> None:
        resize.remove_node(self._surveyor, node)
        self._wait(f"{node} is removed", lambda layout: node in layout.former_nodes and is_settled(layout))

    def _only(self, names: Collection[str]) -> Target:
        """The cluster, with only these processes to watch."""
        target = target_of(self._folder, self._folder.settings())
        return replace(target, processes={name: target.processes[name] for name in names})

    def fill(self, megabytes: int) -> None:
        """Add large items until the table has this size."""
        size = self._options.item_bytes
        numbers, began_s = range(self._loaded_items, megabytes * MB // size), now_s()
        for start in range(0, len(numbers), ITEMS_PER_LOAD):
            self._bench.load(large_item(number, size) for number in numbers[start : start + ITEMS_PER_LOAD])
        if numbers:
            self._loaded_items = numbers.stop
            echo(f"filled the table to {megabytes:,} MB in {now_s() - began_s:.0f} s")

    def join(self) -> None:
        """Time the addition of a node, and remove it again."""
        began_s = now_s()
        node = self._add()
        self._wait(
            f"{node} serves a replica",
            lambda layout: any(partition.id and node in partition.replicas for partition in layout.partitions),
        )
        serves_s = now_s() - began_s
        self._wait(f"{node} is active", is_settled)
        active_s = now_s() - began_s
        echo(f"join: first replica served after {serves_s:.1f} s (goal: 5 s), full share after {active_s:.1f} s")
        self._remove(node)

    def rebuild(self, megabytes: int) -> Rebuild:
        """Kill a node that holds all the data, and start its replacement as soon as it is marked as lost."""
        self.fill(megabytes)
        *others, lost = self._folder.settings().nodes
        self._supervisor.stop_one(lost.id, signal.SIGKILL)
        self._wait(f"{lost.id} is marked as lost", lambda layout: any(n.lost for n in layout.nodes if n.id == lost.id))
        began_s = now_s()
        senders = self._only([node.id for node in others])
        before = max(process.memory_info().rss for process in senders.processes.values())
        with peak_memory(senders) as sending, peak_memory(self._only([self._add(lost.az)])) as receiving:
            self._wait(f"the replicas of {lost.id} are rebuilt", lambda layout: not nodes.held_by(layout, lost.id))
            seconds = now_s() - began_s
        self._remove(lost.id)
        return Rebuild(megabytes, seconds, before, sending["node"], receiving["node"])

    def latency(self) -> None:
        """Compare PutItem at a fixed rate before a node joins and while it receives its replicas."""
        self.fill(self._options.megabytes)
        # The first window is a warm-up.
        before = [self._window() for _ in range(1 + WINDOWS_BEFORE)][1:]
        self._add()
        during: list[Measurement] = []
        while len(during) < WINDOWS_DURING_MAX:
            window = self._window()
            if is_settled(self._surveyor.poll().layout):
                # No data moved during part of this window, which would make the result look better.
                break
            during.append(window)
        echo(latency_line(self._options.rate, before, during))

    def _window(self) -> Measurement:
        _, load = self._bench.puts(self._options.seconds)
        return GENERATOR.run(replace(load, rate=self._options.rate), CpuMeter({}), self._stops)


def large_item(number: int, size: int) -> Json:
    data = b64encode(random.Random(number).randbytes(size)).decode()
    return {"pk": {"S": f"large-{number:08d}"}, "data": {"B": data}}


def rebuild_lines(small: Rebuild, large: Rebuild) -> list[str]:
    """The figures of both rebuilds, and their ratios."""
    lines = [
        f"rebuild of {rebuild.megabytes:,} MB: {rebuild.seconds:.1f} s, "
        f"{rebuild.megabytes / rebuild.seconds:.1f} MB/s; peak memory: "
        f"sender {rebuild.senders_peak >> 20} MiB ({rebuild.senders_before >> 20} MiB before), "
        f"receiver {rebuild.receiver_peak >> 20} MiB"
        for rebuild in (small, large)
    ]
    return [
        *lines,
        f"rebuild per GB: {large.seconds * 1000 / large.megabytes:.0f} s (goal: 120 s)",
        f"peak memory with x{large.megabytes / small.megabytes:.0f} the data: "
        f"sender x{large.senders_peak / small.senders_peak:.2f}, "
        f"receiver x{large.receiver_peak / small.receiver_peak:.2f} (goal: no growth)",
    ]


def latency_line(rate: int, before: list[Measurement], during: list[Measurement]) -> str:
    """The median p99 of the windows during the moves, relative to that of the windows before."""
    title = f"PutItem at {rate}/s while data moves"
    if not during:
        return f"{title}: not measured, because the moves ended within one window; raise --megabytes"
    baseline, moving = (statistics.median(window.p99_ms for window in windows) for windows in (before, during))
    return (
        f"{title}: p99 {moving:.1f} ms, {baseline:.1f} ms before, {moving / baseline - 1:+.0%} (goal: about +20%); "
        f"worst of {len(during)} windows {max(window.p99_ms for window in during):.1f} ms; "
        f"errors: {sum(window.errors for window in (*before, *during))}"
    )


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--megabytes", type=int, default=1000, help="rebuild, latency: the size of the table")
    parser.add_argument("--item-bytes", type=int, default=32_000, help="rebuild, latency: the size of each item")
    parser.add_argument("--rate", type=int, default=500, help="latency: puts per second")
    parser.add_argument("--seconds", type=int, default=5, help="latency: the length of each window")
    parser.add_argument("--connections", type=int, default=64, help="latency: the most puts in flight")
    parser.add_argument("--copy-bytes-per-s", type=int, help="overrides membership.copy_bytes_per_s")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if any(value < 1 for value in vars(options).values() if isinstance(value, int)):
        parser.error("every number must be at least 1")
    settings = {"replace_after_ms": REPLACE_AFTER_MS}
    if options.copy_bytes_per_s:
        settings["copy_bytes_per_s"] = options.copy_bytes_per_s

    def program(stops: StopRequests) -> int:
        with temporary_cluster(options.folder, "sync", stops, lambda _: None, membership=settings) as target:
            echo_conditions(machine(GENERATOR) | dict(target.environment) | settings)
            if target.environment["file_system"] == "tmpfs":
                echo(TMPFS_WARNING)
            cluster = Cluster(target, options, stops)
            if "join" in options.parts:
                cluster.join()
            if "rebuild" in options.parts:
                small = cluster.rebuild(max(1, options.megabytes // 4))
                echo("\n".join(rebuild_lines(small, cluster.rebuild(options.megabytes))))
            if "latency" in options.parts:
                cluster.latency()
        return 0

    return run_program(program)
