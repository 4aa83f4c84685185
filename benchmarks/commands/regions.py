"""Measure what a global table costs writers, and how soon a write reaches the other region.

Invariant: the next run starts only after the other region has caught up, and the longest such wait is reported. A rate
that the other region cannot sustain would be misleading.
"""

import argparse
import asyncio
import os
import statistics
import tempfile
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

import psutil
import trizone

from benchmarks.commands.streams import LAST_PROBE_S, STREAMED, WARM_UP_S, Bench, parse
from benchmarks.harness.cluster import CONFIG, Target, target_of
from benchmarks.harness.program import argument_parser, echo, echo_conditions, machine, now_s, run_program
from benchmarks.harness.ratios import ratio_line
from benchmarks.load.requests import CHANGE_PLAIN, CHANGE_STREAMED
from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder
from local.settings.config_file import read_settings
from testbed.harness.regions import running_regions

EAST, WEST = "us-east-1", "us-west-1"
# Enough for every partition to get one.
MARKERS = 50
POLL_INTERVAL_S = 0.02


def pin(processes: Iterable[psutil.Process], cores: list[int]) -> None:
    """Restrict the processes, their children and all their threads to these cores."""
    for parent in processes:
        for process in (parent, *parent.children(recursive=True)):
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                for thread in process.threads():
                    os.sched_setaffinity(thread.id, cores)  # type: ignore[attr-defined, unused-ignore]


async def catch_up_s(east: trizone.AsyncClient, west: trizone.AsyncClient) -> float:
    """The time until the west has everything that the east has now."""
    began_s = now_s()
    keys = [{"pk": f"marker-{began_s}-{number}"} for number in range(MARKERS)]
    await asyncio.gather(*[east.put_item(STREAMED, key) for key in keys])
    async with asyncio.timeout(LAST_PROBE_S):
        while keys:
            if await west.get_item(STREAMED, keys[-1]):
                keys.pop()
            else:
                await asyncio.sleep(POLL_INTERVAL_S)
    return now_s() - began_s


async def create_tables(east: trizone.AsyncClient, west: trizone.AsyncClient) -> None:
    """Create an ordinary table and a global table."""
    for table in (CHANGE_PLAIN.table, STREAMED):
        await east.create_table(table, "pk")
        await east.wait_active(table)
    await east.call("UpdateTable", {"TableName": STREAMED, "ReplicaUpdates": [{"Create": {"RegionName": WEST}}]})
    await west.wait_active(STREAMED)


async def measure(targets: list[Target], options: argparse.Namespace, stops: StopRequests) -> None:
    async with (
        trizone.AsyncClient(targets[0].grpc_address, region=EAST) as east,
        trizone.AsyncClient(targets[1].grpc_address, region=WEST) as west,
    ):
        bench = Bench(east, targets[0], options, stops)
        bench.reader = west
        echo_conditions(machine(bench.generator) | dict(targets[0].environment) | {"rounds": options.rounds})
        await create_tables(east, west)
        rates: dict[str, list[float]] = {CHANGE_PLAIN.name: [], CHANGE_STREAMED.name: []}
        order, waits_s = [CHANGE_STREAMED, CHANGE_PLAIN], []
        for operation in order:
            await bench.put(operation, WARM_UP_S)
        for _ in range(options.rounds):
            for operation in order:
                rates[operation.name].append((await bench.put(operation, options.seconds)).operations_per_s)
                waits_s.append(await catch_up_s(east, west))
            order.reverse()
        echo(ratio_line(f"PutItem x{options.connections} with a replica", *rates.values()))
        echo(f"the other region had all of a run {max(waits_s):.1f} s behind it at most")
        await bench.visibility(statistics.median(rates[CHANGE_STREAMED.name]) / 2)


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--apart", action="store_true", help="give each region half of the cores, as on two machines")
    options = parse(parser, arguments)
    cores = sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else []
    if options.apart and len(cores) < 2:
        parser.error("--apart needs Linux and two cores")

    partitions = read_settings(CONFIG).partitions.model_dump()

    def program(stops: StopRequests) -> int:
        with (
            tempfile.TemporaryDirectory(prefix="trizone-bench-", dir=options.folder) as folder,
            running_regions(Path(folder), (EAST, WEST), overrides={"partitions": partitions}) as regions,
        ):
            targets = [target_of(ClusterFolder(regions[name].data), regions[name].settings) for name in (EAST, WEST)]
            if options.apart:
                pin([psutil.Process()], cores[: len(cores) // 2])
                pin(targets[1].processes.values(), cores[len(cores) // 2 :])
            asyncio.run(measure(targets, options, stops))
        return 0

    return run_program(program)
