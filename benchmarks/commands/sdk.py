"""Compare the Python SDK with boto3, in operations per second of one client process.

Each library runs in its own process, and the two alternate on one cluster. The SDK uses one event loop, and boto3 uses
one thread and connection per concurrent operation. Invariant: both perform the same operations on the same table, and a
failed operation ends the run.
"""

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

from benchmarks.harness.program import argument_parser, now_s
from testbed.harness.clients import CREDENTIALS
from testbed.harness.cluster import LocalCluster

TABLE = "bench_clients"
ITEMS = 10_000
VALUE = "v" * 100
OPERATIONS = ("PutItem", "strong GetItem", "eventual GetItem")
LIBRARIES = ("boto3", "SDK")
# The warm-up before each round, as a fraction of its length. It opens connections and fills caches.
WARM_UP_SHARE = 0.2


def boto3_rate(endpoint: str, operation: str, concurrency: int, seconds: float) -> float:
    """The operations per second of `concurrency` threads that share one client."""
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
    # There is no rate until an operation has completed.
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
    """The operations per second of `concurrency` tasks that share one client."""
    async with trizone.AsyncClient(address) as db:
        done, any_completed = 0, asyncio.Event()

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
                any_completed.set()

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work(worker)) for worker in range(concurrency)]
            await asyncio.sleep(seconds * WARM_UP_SHARE)
            began_at, before = now_s(), done
            await asyncio.sleep(seconds)
            if done == before:
                any_completed.clear()
                await any_completed.wait()
            rate = (done - before) / (now_s() - began_at)
            for task in tasks:
                task.cancel()
        return rate


def in_own_process(library: str, address: str, operation: str, options: argparse.Namespace) -> float:
    """Measure a rate in a new process. Raises CalledProcessError if an operation fails there."""
    parameters = ["--library", library, "--address", address, "--operation", operation]
    parameters += ["--concurrency", str(options.concurrency), "--seconds", str(options.seconds)]
    command = [sys.executable, "-P", "-m", "benchmarks", "sdk", *parameters]
    child = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True)
    return float(json.loads(child.stdout))


def compare(cluster: LocalCluster, options: argparse.Namespace) -> None:
    """Measure the libraries alternately, and print a line for each operation."""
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


def main(arguments: Sequence[str]) -> int:
    """Run the comparison. With the hidden option --library, this is a child process that measures one rate."""
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--concurrency", type=int, default=256, help="operations in flight (default 256)")
    parser.add_argument("--seconds", type=float, default=5.0, help="length of each run (default 5)")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each library (default 3)")
    parser.add_argument("--library", choices=LIBRARIES, help=argparse.SUPPRESS)
    parser.add_argument("--address", help=argparse.SUPPRESS)
    parser.add_argument("--operation", choices=OPERATIONS, help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    parameters = (options.address, options.operation, options.concurrency, options.seconds)
    if options.library == "boto3":
        print(boto3_rate(*parameters))
    elif options.library == "SDK":
        print(asyncio.run(sdk_rate(*parameters)))
    else:
        with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
            cluster = LocalCluster(Path(folder))
            try:
                cluster.start()
                cluster.wait_whole()
                compare(cluster, options)
            finally:
                cluster.close()
    return 0
