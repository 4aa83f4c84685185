"""`make bench-regions`: what a global table costs its writers, and how soon a write is in the other region.

Invariant: a run on the global table is followed by the next only when the other region has all of it, and that wait is
said: a rate that the other region cannot follow would be no rate of a global table.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import statistics
import sys
import tempfile
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import psutil
import trizone
from bench_cluster import CONFIG, Target, target_of
from bench_program import machine, run_program, say, say_about
from bench_requests import CHANGE_PLAIN, CHANGE_STREAMED
from streams import LAST_PROBE_S, STREAMED, WARM_UP_S, Bench, now_s, parse, ratio_line

from local.base.signals import StopRequests
from local.data_dir.folder import ClusterFolder, read_settings
from testbed.harness.regions import running_regions

EAST, WEST = "us-east-1", "us-west-1"
# Enough for one to lie in every partition.
MARKERS = 50
LOOK_S = 0.02


def pin(processes: Iterable[psutil.Process], cores: list[int]) -> None:
    """Let processes, their children and all their threads run on these cores only."""
    for parent in processes:
        for process in (parent, *parent.children(recursive=True)):
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                for thread in process.threads():
                    os.sched_setaffinity(thread.id, cores)


async def catch_up_s(east: trizone.AsyncClient, west: trizone.AsyncClient) -> float:
    """How long it takes until the west has all that the east has now."""
    began_s = now_s()
    keys = [{"pk": f"marker-{began_s}-{number}"} for number in range(MARKERS)]
    await asyncio.gather(*[east.put_item(STREAMED, key) for key in keys])
    async with asyncio.timeout(LAST_PROBE_S):
        while keys:
            if await west.get_item(STREAMED, keys[-1]):
                keys.pop()
            else:
                await asyncio.sleep(LOOK_S)
    return now_s() - began_s


async def create_tables(east: trizone.AsyncClient, west: trizone.AsyncClient) -> None:
    """An ordinary one and a global one."""
    for table in (CHANGE_PLAIN.table, STREAMED):
        await east.create_table(table, "pk")
        await east.wait_active(table)
    await east.call("UpdateTable", {"TableName": STREAMED, "ReplicaUpdates": [{"Create": {"RegionName": WEST}}]})
    await west.wait_active(STREAMED)


async def measure(targets: list[Target], options: argparse.Namespace, stops: StopRequests) -> None:
    """Say every figure."""
    async with (
        trizone.AsyncClient(targets[0].grpc_address, region=EAST) as east,
        trizone.AsyncClient(targets[1].grpc_address, region=WEST) as west,
    ):
        bench = Bench(east, targets[0], options, stops)
        bench.reader = west
        say_about(machine(bench.generator) | dict(targets[0].environment) | {"rounds": options.rounds})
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
        say(ratio_line(f"PutItem x{options.connections} with a replica", *rates.values()))
        say(f"the other region had all of a run {max(waits_s):.1f} s behind it at most")
        await bench.visibility(statistics.median(rates[CHANGE_STREAMED.name]) / 2)


def main(arguments: list[str]) -> int:
    """Entry point; the exit status."""
    parser = argparse.ArgumentParser(prog="make bench-regions", description=__doc__.splitlines()[0])
    parser.add_argument("--apart", action="store_true", help="each region on half of the cores, as on two machines")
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


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
