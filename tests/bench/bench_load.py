"""Our own load generator: N keep-alive connections, one request under way on each, random items.

Run by bench_generators as a process of its own, so that its CPU is counted apart. Speaks on its pipes: prints `ready`
when all connections stand, begins at a line on standard input, prints one line of JSON, and stays until standard input
ends so that its CPU time can be read. Invariants: a latency is from writing a request to having its whole answer, or,
with a rate, from the moment the request was due (bench_rate); whatever is not a 2xx is an error and counts nowhere
else.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import math
import os
import ssl
import sys
from array import array
from collections.abc import Awaitable, Callable, Sequence
from random import Random

import uvloop
from bench_connections import Connection, GrpcConnection
from bench_large import LargeRequests
from bench_requests import DIALECTS, ETCD_GRPC, SENDABLE, VALUE_CHARACTERS, signed, signed_wire_requests, wire_requests
from bench_runs import RateRun, Run
from etcd_messages import PATHS

from access.signing import Credentials
from runtime.clock import SystemClock
from runtime.garbage import tune_allocator_for_tls
from runtime.pacing import Pacer
from testbed.load.keys import Zipfian

CONNECT_TIMEOUT_S = 10.0
# After the end of the time, answers under way are awaited so long: longer than a router's operation_ms.
LAST_ANSWER_S = 10.0
RECONNECT_S = 0.1
# With a rate, how often requests that are due are sent: what this adds to a latency is far below a millisecond.
TICK_US = 200


async def _keep(run: Run, connect: Callable[[], Awaitable[Connection]], first: Connection) -> None:
    """Replace a lost connection until the run is over."""
    connection = first
    while True:
        await connection.lost.wait()
        if connection.left:
            return
        if run.now() >= run.ends_at:
            run.leave()
            return
        if not connection.closed_by_answer:
            await asyncio.sleep(RECONNECT_S)
        try:
            connection = await connect()
        except OSError as error:
            run.failed(f"cannot connect: {error}")
            continue
        connection.go()


def _requests_of(options: argparse.Namespace) -> Sequence[bytes]:
    operation = SENDABLE[options.operation]
    if options.value_bytes or options.dialect == ETCD_GRPC:
        size = options.value_bytes or VALUE_CHARACTERS
        return LargeRequests(operation, options.keys, size, options.host, options.dialect)
    if not options.access_key:
        return wire_requests(operation, options.keys, options.host, options.dialect)
    credentials = Credentials(options.access_key, os.environ["AWS_SECRET_ACCESS_KEY"])
    unsigned = DIALECTS[options.dialect](operation, options.keys)
    return signed_wire_requests(signed(unsigned, credentials, options.host, SystemClock().wall_ms()))


def _run_of(options: argparse.Namespace) -> Run:
    operation = SENDABLE[options.operation]
    requests = _requests_of(options)
    now = SystemClock.monotonic
    if options.rate is not None:
        return RateRun(requests, options.seconds, options.rate, now)
    seconds = float("inf") if options.each_once else options.seconds
    limit = len(requests) if options.each_once else 0
    chooser = Zipfian(Random(2), count=len(requests)) if options.zipfian else None
    return Run(requests, seconds, limit, now, in_order=operation.in_order, chooser=chooser)


async def _arrivals(run: RateRun) -> None:
    """Send what is due until nothing more will be."""
    pacer = Pacer(TICK_US)
    try:
        while run.arrive():
            await pacer.pause()
    finally:
        pacer.close()


async def load(options: argparse.Namespace) -> dict[str, object]:
    """One run; the result as JSON values."""
    loop = asyncio.get_running_loop()
    run = _run_of(options)
    tls = ssl.create_default_context(cafile=options.ca_file) if options.ca_file else None

    def new_connection() -> Connection:
        if options.dialect == ETCD_GRPC:
            return GrpcConnection(run, f"{options.host}:{options.port}", PATHS[options.operation])
        return Connection(run)

    async def connect() -> Connection:
        return (await loop.create_connection(new_connection, options.host, options.port, ssl=tls))[1]

    async with asyncio.timeout(CONNECT_TIMEOUT_S):
        connections = [await connect() for _ in range(options.connections)]
    print("ready", flush=True)
    await loop.run_in_executor(None, sys.stdin.readline)
    run.open = len(connections)
    run.begin()
    for connection in connections:
        connection.go()
    tasks = [asyncio.create_task(_keep(run, connect, one)) for one in connections]
    if isinstance(run, RateRun):
        tasks.append(asyncio.create_task(_arrivals(run)))
    try:
        async with asyncio.timeout(options.seconds + LAST_ANSWER_S):
            await run.ended.wait()
    except TimeoutError:
        run.failed(f"{run.open} connections had no answer {LAST_ANSWER_S:g} s after the end")
    run.finish()
    elapsed_s = run.now() - run.began
    for task in tasks:
        task.cancel()
    return summarise(run, elapsed_s)


def percentile(ordered: array[float] | list[float], fraction: float) -> float:
    """The value below which `fraction` of the values lie (nearest rank); 0 without values."""
    if not ordered:
        return 0.0
    return ordered[max(0, math.ceil(len(ordered) * fraction) - 1)]


def summarise(run: Run, elapsed_s: float) -> dict[str, object]:
    """What bench_generators reads."""
    ordered = sorted(run.latencies_s)
    return {
        "operations": len(ordered),
        "elapsed_s": elapsed_s,
        "p50_ms": percentile(ordered, 0.50) * 1000,
        "p99_ms": percentile(ordered, 0.99) * 1000,
        "max_ms": ordered[-1] * 1000 if ordered else 0.0,
        "errors": run.errors,
        "first_error": run.first_error,
        "worst_second": run.worst_second(),
    }


def parse(arguments: list[str] | None = None) -> argparse.Namespace:
    """The command line, as bench_generators writes it."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--host", required=True)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--operation", choices=SENDABLE, required=True)
    parser.add_argument("--connections", type=int, required=True)
    parser.add_argument("--keys", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("--dialect", choices=[*DIALECTS, ETCD_GRPC], default="dynamodb")
    parser.add_argument("--value-bytes", type=int, help="build each request when it is sent, with values of this size")
    parser.add_argument("--zipfian", action="store_true", help="choose items by a Zipfian distribution")
    parser.add_argument("--each-once", action="store_true", help="every item once instead of for a time")
    parser.add_argument("--rate", type=float, help="requests a second, sent when they are due, whatever the answers do")
    parser.add_argument("--access-key", help="sign requests with this key id and $AWS_SECRET_ACCESS_KEY")
    parser.add_argument("--ca-file", help="use TLS, and trust the authorities in this file")
    return parser.parse_args(arguments)


def main() -> None:
    options = parse()
    if options.ca_file:
        tune_allocator_for_tls()
    result = uvloop.run(load(options))
    print(json.dumps(result), flush=True)
    # Until the reader has seen this process's CPU time.
    sys.stdin.read()


if __name__ == "__main__":
    main()
