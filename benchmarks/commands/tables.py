"""Measure what a table and a put cost in a cluster with many tables or deleted streams, against an empty cluster.

The table has a global index, a stream and TTL. Both clusters run at once and take turns, so that a change in the
machine's speed affects both. Costs are the CPU time of all of a cluster's processes, including their background work.
It then runs one cluster with many nodes and one with many partitions.
"""

import argparse
import statistics
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from benchmarks.commands.testing import TRIZONE, run_timed
from benchmarks.harness.cluster import Client, Target, pause, temporary_cluster
from benchmarks.harness.process_memory import proportional_mb
from benchmarks.harness.program import (
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    now_s,
    run_program,
)
from benchmarks.load.generators import CpuMeter, Load, OwnGenerator
from benchmarks.load.requests import CHANGE_PLAIN
from local.base.errors import CommandError
from local.base.signals import StopRequests

TABLES_PER_ROUND = 30
FILL_THREADS = 16
# Nodes and partitions.
LARGE_CLUSTERS = ((30, 30), (3, 1024))
STATUS_RUNS = 5
PUT_CONNECTIONS, PUT_KEYS, PUT_SECONDS = 16, 1000, 1.0
DEFINITION = {
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "owner")],
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "ByOwner",
            "KeySchema": [{"AttributeName": "owner", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
}


class Cluster:
    def __init__(self, target: Target, stops: StopRequests) -> None:
        self._target = target
        self._stops = stops
        self._client = Client(target, stops)
        self._client.create_table(CHANGE_PLAIN.table)

    def _call(self, operation: str, name: str, **members: Any) -> None:
        status, response = self._client.call(operation, {"TableName": name, **members})
        if status != 200:
            raise CommandError(f"{operation} of {name} failed with status {status}: {response}")

    def create(self, name: str) -> None:
        self._call("CreateTable", name, **DEFINITION)

    def change(self, name: str) -> None:
        self._call("UpdateTimeToLive", name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"})

    def delete(self, name: str) -> None:
        self._call("DeleteTable", name)

    def fill(self, count: int, steps: Sequence[Callable[[str], None]]) -> None:
        """Take `count` tables through the steps."""
        with ThreadPoolExecutor(FILL_THREADS) as threads:
            for first in range(0, count, FILL_THREADS):
                names = [f"other-{number}" for number in range(first, min(count, first + FILL_THREADS))]
                for step in steps:
                    list(threads.map(step, names))
                pause(self._stops, 0.0)

    def _cpu_ms(self) -> float:
        return 1000 * sum(sum(process.cpu_times()[:2]) for process in self._target.processes.values())

    def costs(self) -> dict[str, float]:
        """One round's CPU time for each kind of request, in milliseconds."""
        costs = {}
        for title, step in (("create", self.create), ("change", self.change), ("delete", self.delete)):
            before_ms = self._cpu_ms()
            for number in range(TABLES_PER_ROUND):
                step(f"measured-{number}")
            costs[title] = (self._cpu_ms() - before_ms) / TABLES_PER_ROUND
        before_ms, puts = self._cpu_ms(), self.puts_per_s() * PUT_SECONDS
        return costs | {"put": (self._cpu_ms() - before_ms) / puts}

    def puts_per_s(self) -> float:
        load = Load(self._target.host, self._target.port, CHANGE_PLAIN, PUT_CONNECTIONS, PUT_KEYS, PUT_SECONDS)
        result = OwnGenerator().run(load, CpuMeter({}), self._stops)
        if result.errors or not result.operations_per_s:
            raise CommandError(f"{result.errors} puts failed, and {result.operations_per_s:.0f} per second succeeded")
        return result.operations_per_s

    def memory_mb(self) -> float:
        return proportional_mb(self._target.processes.values())


def compare(title: str, empty: Cluster, full: Cluster, rounds: int) -> None:
    samples = [(empty.costs(), full.costs()) for _ in range(rounds)]
    echo(f"{title} ({full.memory_mb():.0f} MB, against {empty.memory_mb():.0f} MB):")
    for request in samples[0][0]:
        pairs = [(one[request], other[request]) for one, other in samples]
        ratios = sorted(cost / empty_cost for empty_cost, cost in pairs)
        empty_ms, full_ms = (statistics.median(costs) for costs in zip(*pairs, strict=True))
        echo(
            f"  {request}: {statistics.median(ratios):.2f} of an empty cluster ({ratios[0]:.2f} to {ratios[-1]:.2f}),"
            f" {full_ms:.3g} ms against {empty_ms:.3g} ms"
        )


def run_large(nodes: int, partitions: int, parent: Path, stops: StopRequests) -> None:
    began_s = now_s()
    with temporary_cluster(parent, "os", stops, lambda _: None, nodes=nodes, partitions=partitions) as target:
        assert target.folder is not None, "a cluster of our own"
        start_s, cluster = now_s() - began_s, Cluster(target, stops)
        status = [str(TRIZONE), "status", "--data", str(target.folder.path)]
        status_s = statistics.median(run_timed(status, stops) for _ in range(STATUS_RUNS))
        began_s = now_s()
        cluster.create("measured")
        create_s = now_s() - began_s
        echo(
            f"{nodes} nodes, {partitions:,} partitions: start {start_s:.1f} s, status {status_s:.2f} s, create"
            f" {create_s:.2f} s, {cluster.puts_per_s():,.0f} puts/s, {cluster.memory_mb():,.0f} MB"
        )


def measure(options: argparse.Namespace, stops: StopRequests) -> int:
    def started() -> AbstractContextManager[Target]:
        return temporary_cluster(options.folder, "os", stops, lambda _: None, partitions=options.partitions)

    echo_conditions(machine(OwnGenerator()))
    for title, count, deletes in (("tables", options.tables, False), ("deleted streams", options.streams, True)):
        if count:
            with started() as empty_target, started() as full_target:
                empty, full = Cluster(empty_target, stops), Cluster(full_target, stops)
                # The measured tables and that of the puts count toward the limit of tables.
                filled = count if deletes else max(0, count - TABLES_PER_ROUND - 1)
                full.fill(filled, [full.create, full.delete if deletes else full.change])
                compare(f"{count:,} {title}", empty, full, options.rounds)
    for nodes, partitions in () if options.no_large else LARGE_CLUSTERS:
        run_large(nodes, partitions, options.folder, stops)
    return 0


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--tables", type=int, default=2500, help="the number of tables; 0 skips this (default: 2500)")
    parser.add_argument("--streams", type=int, default=10_000, help="deleted streams; 0 skips this (default: 10000)")
    parser.add_argument("--partitions", type=int, help="the number of partitions (default: as in cluster.yaml)")
    parser.add_argument("--rounds", type=int, default=5, help="how often each cost is measured (default: 5)")
    parser.add_argument("--no-large", action="store_true", help="skip the clusters with many nodes or partitions")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if min(options.tables, options.streams) < 0 or options.rounds < 1:
        parser.error("--tables and --streams must not be negative, and --rounds must be at least 1")
    return run_program(lambda stops: measure(options, stops))
