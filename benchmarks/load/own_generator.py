"""The built-in load generator: keep-alive connections with one request in flight on each.

generators.py runs it as a separate process, so that its CPU time is counted separately. It prints `ready` when all
connections are open, starts when it reads a line from standard input, and prints its result as one line of JSON. It
then waits for the end of standard input, so that its CPU time can still be read.

Invariants: latency runs from writing a request, or with a fixed rate from when it was due, until its response is
complete. A response without a 2xx status counts only as an error.
"""

import argparse
import asyncio
import json
import os
import ssl
import sys
from collections.abc import Awaitable, Callable, Sequence
from random import Random

import uvloop

from access.signing import Credentials
from benchmarks.load.connections import Connection, GrpcConnection
from benchmarks.load.etcd_messages import PATHS
from benchmarks.load.large_requests import LargeRequests
from benchmarks.load.requests import (
    ALL_OPERATIONS,
    DIALECTS,
    ETCD_GRPC,
    VALUE_CHARACTERS,
    signed,
    signed_wire_requests,
    wire_requests,
)
from benchmarks.load.runs import RateRun, Run, summarise
from load.keys import Zipfian
from runtime.clock import SystemClock
from runtime.garbage import tune_allocator_for_tls
from runtime.pacing import Pacer

CONNECT_TIMEOUT_S = 10.0
# How long to wait for outstanding responses after the run. It exceeds a router's operation_ms.
LAST_RESPONSE_S = 10.0
RECONNECT_S = 0.1
# With a fixed rate, due requests are sent at this interval, which adds far less than a millisecond to a latency.
TICK_US = 200


async def _keep_connected(run: Run, connect: Callable[[], Awaitable[Connection]], first: Connection) -> None:
    """Replace the connection whenever it is lost, until the run is over."""
    connection = first
    while True:
        await connection.lost.wait()
        if connection.is_finished:
            return
        if run.now() >= run.ends_at:
            run.connection_finished()
            return
        if not connection.closed_by_server:
            await asyncio.sleep(RECONNECT_S)
        try:
            connection = await connect()
        except OSError as error:
            run.record_error(f"cannot connect: {error}")
            continue
        connection.send_next()


def _requests_of(options: argparse.Namespace) -> Sequence[bytes]:
    operation = ALL_OPERATIONS[options.operation]
    if options.value_bytes or options.dialect == ETCD_GRPC:
        size = options.value_bytes or VALUE_CHARACTERS
        return LargeRequests(operation, options.keys, size, options.host, options.dialect)
    if not options.access_key:
        return wire_requests(operation, options.keys, options.host, options.dialect)
    credentials = Credentials(options.access_key, os.environ["AWS_SECRET_ACCESS_KEY"])
    unsigned = DIALECTS[options.dialect](operation, options.keys)
    return signed_wire_requests(signed(unsigned, credentials, options.host, SystemClock().wall_ms()))


def _run_of(options: argparse.Namespace) -> Run:
    operation = ALL_OPERATIONS[options.operation]
    requests = _requests_of(options)
    now = SystemClock.monotonic
    if options.rate is not None:
        return RateRun(requests, options.seconds, options.rate, now)
    seconds = float("inf") if options.each_once else options.seconds
    limit = len(requests) if options.each_once else 0
    chooser = Zipfian(Random(2), count=len(requests)) if options.zipfian else None
    return Run(requests, seconds, limit, now, in_order=operation.in_order, chooser=chooser)


async def _send_when_due(run: RateRun) -> None:
    """Send requests as they become due, until there are no more."""
    pacer = Pacer(TICK_US)
    try:
        while run.send_due():
            await pacer.pause()
    finally:
        pacer.close()


async def load(options: argparse.Namespace) -> dict[str, object]:
    """Perform one run, and return its summary."""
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
        connection.send_next()
    tasks = [asyncio.create_task(_keep_connected(run, connect, connection)) for connection in connections]
    if isinstance(run, RateRun):
        tasks.append(asyncio.create_task(_send_when_due(run)))
    try:
        async with asyncio.timeout(options.seconds + LAST_RESPONSE_S):
            await run.ended.wait()
    except TimeoutError:
        run.record_error(f"{run.open} connections had no answer {LAST_RESPONSE_S:g} s after the end")
    run.finish()
    elapsed_s = run.now() - run.began
    for task in tasks:
        task.cancel()
    return summarise(run, elapsed_s)


def parse(arguments: list[str] | None = None) -> argparse.Namespace:
    """Parse the command line that OwnGenerator builds."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.load.own_generator")
    parser.add_argument("--host", required=True)
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--operation", choices=ALL_OPERATIONS, required=True)
    parser.add_argument("--connections", type=int, required=True)
    parser.add_argument("--keys", type=int, required=True)
    parser.add_argument("--seconds", type=float, required=True)
    parser.add_argument("--dialect", choices=[*DIALECTS, ETCD_GRPC], default="dynamodb")
    parser.add_argument("--value-bytes", type=int, help="build each request when it is sent, with values of this size")
    parser.add_argument("--zipfian", action="store_true", help="choose items by a Zipfian distribution")
    parser.add_argument("--each-once", action="store_true", help="request every item once, and then stop")
    parser.add_argument("--rate", type=float, help="send this many requests per second, regardless of the responses")
    parser.add_argument("--access-key", help="sign requests with this key id and $AWS_SECRET_ACCESS_KEY")
    parser.add_argument("--ca-file", help="use TLS, and trust the authorities in this file")
    return parser.parse_args(arguments)


def main() -> None:
    options = parse()
    if options.ca_file:
        tune_allocator_for_tls()
    result = uvloop.run(load(options))
    print(json.dumps(result), flush=True)
    # Stay alive until the parent has read this process's CPU time.
    sys.stdin.read()


if __name__ == "__main__":
    main()
