"""Measure what a stream costs writers, how soon a record is visible, and how fast one consumer reads.

Invariants: ratios are medians over consecutive runs on one cluster. Both tables get the same puts, and nearly all of
them change their item, because a put that changes nothing produces no record.
"""

import argparse
import asyncio
import shutil
import statistics
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress

import trizone

from benchmarks.harness.cluster import Target, temporary_cluster
from benchmarks.harness.program import (
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    now_s,
    run_program,
)
from benchmarks.harness.ratios import ratio_line
from benchmarks.load.generators import CpuMeter, Generator, Load, Measurement, OwnGenerator, WrkGenerator
from benchmarks.load.requests import CHANGE_PLAIN, CHANGE_STREAMED, Operation
from benchmarks.load.runs import percentile
from local.base.errors import CommandError
from local.base.signals import StopRequests

STREAMED = CHANGE_STREAMED.table
WARM_UP_S = 1
PROBE_INTERVAL_S = 0.005
LAST_PROBE_S = 30.0


class Bench:
    """Runs the load in a separate process, and consumes the stream in this one."""

    def __init__(
        self, db: trizone.AsyncClient, target: Target, options: argparse.Namespace, stops: StopRequests
    ) -> None:
        self._db = db
        # The client that follows the stream.
        self.reader = db
        self._target = target
        self._options = options
        self._stops = stops
        self.generator: Generator = WrkGenerator("wrk", threads=1) if shutil.which("wrk") else OwnGenerator()
        self._streamed_puts = 0

    async def put(self, operation: Operation, seconds: int, rate: float | None = None) -> Measurement:
        """Run puts at the given rate, or by default at the peak rate."""
        target, options = self._target, self._options
        load = Load(target.host, target.port, operation, options.connections, options.items, seconds, rate=rate)
        generator = self.generator if rate is None else OwnGenerator()
        run = await asyncio.to_thread(generator.run, load, CpuMeter({}), self._stops)
        if run.errors or not run.operations:
            raise CommandError(f"{operation.name}: {run.errors} errors: {run.first_error}")
        if operation is CHANGE_STREAMED:
            self._streamed_puts += run.operations
        return run

    @asynccontextmanager
    async def _following(self, on_change: Callable[[trizone.Change], object]) -> AsyncIterator[None]:
        changes = await self.reader.changes(STREAMED, start="latest").open()

        async def follow() -> None:
            async for change in changes:
                on_change(change)

        reader = asyncio.create_task(follow())
        try:
            yield
        finally:
            reader.cancel()
            with suppress(asyncio.CancelledError):
                await reader

    async def writers(self) -> float:
        """Print the cost of a stream with and without a reader, and return the peak rate with a stream."""
        options = self._options
        for operation in (CHANGE_PLAIN, CHANGE_STREAMED):
            has_stream = operation is CHANGE_STREAMED
            await self._db.create_table(operation.table, "pk", stream="NEW_AND_OLD_IMAGES" if has_stream else None)
            await self._db.wait_active(operation.table)
            await self.put(operation, WARM_UP_S)
        # The plain table runs in the middle, so that it is adjacent to both runs that it is compared with.
        rates: dict[str, list[float]] = {"streamed": [], "plain": [], "followed": []}
        for number in range(options.rounds):
            for side in reversed(rates) if number % 2 else rates:
                if side == "followed":
                    async with self._following(lambda change: change.new):
                        run = await self.put(CHANGE_STREAMED, options.seconds)
                else:
                    run = await self.put(CHANGE_PLAIN if side == "plain" else CHANGE_STREAMED, options.seconds)
                rates[side].append(run.operations_per_s)
        title = f"PutItem x{options.connections} with a stream"
        echo(ratio_line(title, rates["plain"], rates["streamed"]))
        echo(ratio_line(f"{title} and a reader", rates["plain"], rates["followed"]))
        return statistics.median(rates["streamed"])

    async def visibility(self, rate: float) -> None:
        """Under load, send puts at regular intervals, and time each from its response to its stream record."""
        responded_s: dict[str, float] = {}
        seen_s: dict[str, asyncio.Future[float]] = {}
        is_loaded = asyncio.Event()

        def on_change(change: trizone.Change) -> None:
            is_loaded.set()
            if (seen := seen_s.get(change.key["pk"])) is not None:
                seen.set_result(now_s())

        async def probe(key: str) -> None:
            await self._db.put_item(STREAMED, {"pk": key})
            responded_s[key] = now_s()

        async with self._following(on_change):
            load = asyncio.create_task(self.put(CHANGE_STREAMED, self._options.latency_seconds, rate))
            async with asyncio.TaskGroup() as probes:
                while not (await asyncio.wait([load], timeout=PROBE_INTERVAL_S))[0]:
                    if is_loaded.is_set():
                        key = f"probe-{len(seen_s)}"
                        seen_s[key] = asyncio.get_running_loop().create_future()
                        probes.create_task(probe(key))
            run = await load
            if not seen_s or (await asyncio.wait(seen_s.values(), timeout=LAST_PROBE_S))[1]:
                raise CommandError("puts were answered whose records did not come")
        self._streamed_puts += len(seen_s)
        waits_ms = sorted(max(0.0, seen.result() - responded_s[key]) * 1000 for key, seen in seen_s.items())
        echo(
            f"from response to record at {run.operations_per_s:,.0f} puts/s: p50 {percentile(waits_ms, 0.5):.0f} ms,"
            f" p99 {percentile(waits_ms, 0.99):.0f} ms of {len(waits_ms):,} timed puts"
        )

    async def consumer(self) -> None:
        """Read the whole stream, and decode both images of each record."""
        records, began_at_s = 0, now_s()
        async for change in self._db.changes(STREAMED, follow=False):
            if change.new == change.old:
                raise CommandError(f"a record without a change: {change.record}")
            records += 1
        echo(f"one consumer: {records / (now_s() - began_at_s):,.0f} records/s of {records:,}")
        echo(f"records per put: {records / self._streamed_puts:.2f}")


async def measure(target: Target, options: argparse.Namespace, stops: StopRequests) -> None:
    async with trizone.AsyncClient(target.grpc_address) as db:
        bench = Bench(db, target, options, stops)
        echo_conditions(machine(bench.generator) | dict(target.environment) | {"rounds": options.rounds})
        await bench.visibility(await bench.writers() / 2)
        await bench.consumer()


def parse(parser: argparse.ArgumentParser, arguments: Sequence[str]) -> argparse.Namespace:
    """Add the options that Bench needs, and parse the arguments."""
    parser.add_argument("--rounds", type=int, default=5, help="runs on each table (default %(default)s)")
    parser.add_argument("--seconds", type=int, default=2, help="length of each run (default %(default)s)")
    parser.add_argument(
        "--latency-seconds", type=int, default=6, help="length of the latency run, at half the peak rate"
    )
    parser.add_argument("--connections", type=int, default=64, help="default %(default)s")
    parser.add_argument("--items", type=int, default=1000, help="items in each table (default %(default)s)")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if min(options.rounds, options.seconds, options.latency_seconds, options.connections, options.items) < 1:
        parser.error("every number must be at least 1")
    return options


def main(arguments: Sequence[str]) -> int:
    options = parse(argument_parser(__name__, __doc__), arguments)

    def program(stops: StopRequests) -> int:
        with temporary_cluster(options.folder, "sync", stops, lambda _: None) as target:
            asyncio.run(measure(target, options, stops))
        return 0

    return run_program(program)
