"""`make bench-sdk`: operations a second of one client process, by the SDK and by boto3, on the same cluster.

Run by people and, briefly, by tests. Each library has a process of its own with so many operations under way at once:
the SDK on one event loop, boto3 in as many threads with a connection each. They take turns, several rounds. Invariant:
both do the same operations on the same table, and an operation that fails ends the run.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from pathlib import Path

import boto3  # type: ignore[import-untyped]
import trizone
from botocore.config import Config  # type: ignore[import-untyped]

from runtime.clock import SystemClock
from testbed.harness.clients import CREDENTIALS
from testbed.harness.cluster import LocalCluster

TABLE = "bench_clients"
ITEMS = 10_000
VALUE = "v" * 100
OPERATIONS = ("PutItem", "strong GetItem", "eventual GetItem")
LIBRARIES = ("boto3", "SDK")
# A round begins when so much of its time is over: connections are open and caches warm by then.
WARM_UP_SHARE = 0.2

now_s = SystemClock.monotonic


def boto3_rate(endpoint: str, operation: str, concurrency: int, seconds: float) -> float:
    """Operations a second of `concurrency` threads with one client."""
    config = Config(max_pool_connections=concurrency, retries={"total_max_attempts": 5, "mode": "standard"})
    client = boto3.client("dynamodb", endpoint_url=endpoint, region_name="us-east-1", config=config, **CREDENTIALS)
    counts = [0] * concurrency
    stopping = threading.Event()

    def work(worker: int) -> None:
        number = worker * 37
        while not stopping.is_set():
            number += 1
            key = {"pk": {"S": f"item {number % ITEMS}"}}
            if operation == "PutItem":
                client.put_item(TableName=TABLE, Item=key | {"value": {"S": VALUE}})
            else:
                client.get_item(TableName=TABLE, Key=key, ConsistentRead=operation == "strong GetItem")
            counts[worker] += 1

    threads = [threading.Thread(target=work, args=(worker,)) for worker in range(concurrency)]
    for thread in threads:
        thread.start()
    stopping.wait(seconds * WARM_UP_SHARE)
    began_at, before = now_s(), sum(counts)
    stopping.wait(seconds)
    # A round in which nothing has ended has no rate yet.
    while sum(counts) == before and all(thread.is_alive() for thread in threads):
        stopping.wait(seconds)
    rate = (sum(counts) - before) / (now_s() - began_at)
    failed = not all(thread.is_alive() for thread in threads)
    stopping.set()
    for thread in threads:
        thread.join()
    if failed:
        raise RuntimeError("an operation failed, and its thread with it")
    return rate


async def sdk_rate(address: str, operation: str, concurrency: int, seconds: float) -> float:
    """Operations a second of `concurrency` tasks with one client."""
    async with trizone.AsyncClient(address) as db:
        done, one_ended = 0, asyncio.Event()

        async def work(worker: int) -> None:
            nonlocal done
            number = worker * 37
            while True:
                number += 1
                key = {"pk": f"item {number % ITEMS}"}
                if operation == "PutItem":
                    await db.put_item(TABLE, key | {"value": VALUE})
                else:
                    await db.get_item(TABLE, key, consistent=operation == "strong GetItem")
                done += 1
                one_ended.set()

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work(worker)) for worker in range(concurrency)]
            await asyncio.sleep(seconds * WARM_UP_SHARE)
            began_at, before = now_s(), done
            await asyncio.sleep(seconds)
            if done == before:
                one_ended.clear()
                await one_ended.wait()
            rate = (done - before) / (now_s() - began_at)
            for task in tasks:
                task.cancel()
        return rate


def in_own_process(library: str, address: str, operation: str, options: argparse.Namespace) -> float:
    """The rate that a process of its own measured. Raises CalledProcessError when an operation failed there."""
    asked = ["--library", library, "--address", address, "--operation", operation]
    asked += ["--concurrency", str(options.concurrency), "--seconds", str(options.seconds)]
    ended = subprocess.run([sys.executable, __file__, *asked], check=True, stdout=subprocess.PIPE, text=True)
    return float(json.loads(ended.stdout))


def compare(cluster: LocalCluster, options: argparse.Namespace) -> None:
    """Measure in turns and print a line for each operation."""
    router = cluster.settings.routers[0]
    addresses = {"boto3": router.endpoint, "SDK": router.grpc_address}
    with trizone.Client(router.grpc_address) as db:
        db.create_table(TABLE, "pk")
        db.wait_active(TABLE)
        db.batch_write(TABLE, put=({"pk": f"item {number}", "value": VALUE} for number in range(ITEMS)))
    print(f"{options.concurrency} operations under way, median of {options.rounds} rounds of {options.seconds:g} s")
    print(f"{'':18}{'boto3/s':>10}{'SDK/s':>10}{'ratio':>8}")
    for operation in OPERATIONS:
        rates: dict[str, list[float]] = {library: [] for library in LIBRARIES}
        for _ in range(options.rounds):
            for library in LIBRARIES:
                rates[library].append(in_own_process(library, addresses[library], operation, options))
        boto, sdk = (statistics.median(rates[library]) for library in LIBRARIES)
        print(f"{operation:18}{boto:10,.0f}{sdk:10,.0f}{sdk / boto:8.1f}", flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """The comparison, or with `--library` one measurement."""
    parser = argparse.ArgumentParser(prog="make bench-sdk ARGS=...", description=__doc__.partition("\n")[0])
    parser.add_argument("--concurrency", type=int, default=256, help="operations under way at once (default 256)")
    parser.add_argument("--seconds", type=float, default=5.0, help="for each measurement (default 5)")
    parser.add_argument("--rounds", type=int, default=3, help="how often each library has its turn (default 3)")
    parser.add_argument("--library", choices=LIBRARIES, help=argparse.SUPPRESS)
    parser.add_argument("--address", help=argparse.SUPPRESS)
    parser.add_argument("--operation", choices=OPERATIONS, help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    asked = (options.address, options.operation, options.concurrency, options.seconds)
    if options.library == "boto3":
        print(boto3_rate(*asked))
    elif options.library == "SDK":
        print(asyncio.run(sdk_rate(*asked)))
    else:
        with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
            cluster = LocalCluster(Path(folder))
            try:
                cluster.start()
                cluster.wait_whole()
                compare(cluster, options)
            finally:
                cluster.close()


if __name__ == "__main__":
    main()
