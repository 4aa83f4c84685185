"""`make bench-streams`: what a stream costs its writers, how soon a record is seen, and how fast one consumer reads.

Invariants: ratios are medians over runs that follow each other on one cluster; both tables get the same puts, nearly
all of which change their item, for a put that changes nothing makes no record.
"""

from __future__ import annotations

import argparse
import asyncio
import math
import shutil
import statistics
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import trizone
from bench_cluster import Target, own_cluster
from bench_generators import CpuMeter, Generator, Load, Measured, OwnGenerator, WrkGenerator
from bench_load import percentile
from bench_program import machine, run_program, say, say_about
from bench_requests import CHANGE_PLAIN, CHANGE_STREAMED, Operation

from local.base.errors import CommandError
from local.base.signals import StopRequests
from runtime.clock import SystemClock

STREAMED = CHANGE_STREAMED.table
WARM_UP_S = 1
PROBE_INTERVAL_S = 0.005
LAST_PROBE_S = 30.0

now_s = SystemClock.monotonic


def ratio_line(title: str, plain: Sequence[float], burdened: Sequence[float]) -> str:
    """Rates with a stream, or another burden, as parts of those without, round by round.

    The range is the median's 95 % confidence interval by ranks: with up to eight rounds, all of them.
    """
    ratios = sorted(one / other for one, other in zip(burdened, plain, strict=True))
    outside = max(0, math.floor((len(ratios) - 1.96 * math.sqrt(len(ratios)) + 1) / 2) - 1)
    return (
        f"{title}: {statistics.median(ratios):.2f} of without"
        f" ({ratios[outside]:.2f} to {ratios[-1 - outside]:.2f}),"
        f" {statistics.median(burdened):,.0f}/s beside {statistics.median(plain):,.0f}/s"
    )


class Bench:
    """Load comes from a process of its own; this one is the consumer."""

    def __init__(
        self, db: trizone.AsyncClient, target: Target, options: argparse.Namespace, stops: StopRequests
    ) -> None:
        self._db = db
        # Where the stream is followed.
        self.reader = db
        self._target = target
        self._options = options
        self._stops = stops
        self.generator: Generator = WrkGenerator("wrk", threads=1) if shutil.which("wrk") else OwnGenerator()
        self._streamed_puts = 0

    async def put(self, operation: Operation, seconds: int, rate: float | None = None) -> Measured:
        """One run of puts, at the peak unless a rate is given."""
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
    async def _following(self, take: Callable[[trizone.Change], object]) -> AsyncIterator[None]:
        changes = await self.reader.changes(STREAMED, start="latest").open()

        async def follow() -> None:
            async for change in changes:
                take(change)

        reader = asyncio.create_task(follow())
        try:
            yield
        finally:
            reader.cancel()
            with suppress(asyncio.CancelledError):
                await reader

    async def writers(self) -> float:
        """Say both ratios; the peak rate with a stream."""
        options = self._options
        for operation, view in ((CHANGE_PLAIN, None), (CHANGE_STREAMED, "NEW_AND_OLD_IMAGES")):
            await self._db.create_table(operation.table, "pk", stream=view)
            await self._db.wait_active(operation.table)
            await self.put(operation, WARM_UP_S)
        # The plain table is the neighbour of both others.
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
        say(ratio_line(title, rates["plain"], rates["streamed"]))
        say(ratio_line(f"{title} and a reader", rates["plain"], rates["followed"]))
        return statistics.median(rates["streamed"])

    async def visibility(self, rate: float) -> None:
        """Time puts of this process, sent at even intervals beside the load, from their answer to their record."""
        answered_s: dict[str, float] = {}
        seen_s: dict[str, asyncio.Future[float]] = {}
        is_loaded = asyncio.Event()

        def take(change: trizone.Change) -> None:
            is_loaded.set()
            if (seen := seen_s.get(change.key["pk"])) is not None:
                seen.set_result(now_s())

        async def probe(key: str) -> None:
            await self._db.put_item(STREAMED, {"pk": key})
            answered_s[key] = now_s()

        async with self._following(take):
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
        waits_ms = sorted(max(0.0, seen.result() - answered_s[key]) * 1000 for key, seen in seen_s.items())
        say(
            f"from response to record at {run.operations_per_s:,.0f} puts/s: p50 {percentile(waits_ms, 0.5):.0f} ms,"
            f" p99 {percentile(waits_ms, 0.99):.0f} ms of {len(waits_ms):,} timed puts"
        )

    async def consumer(self) -> None:
        """Read all that was written, and decode both images."""
        records, began_at_s = 0, now_s()
        async for change in self._db.changes(STREAMED, follow=False):
            if change.new == change.old:
                raise CommandError(f"a record without a change: {change.record}")
            records += 1
        say(f"one consumer: {records / (now_s() - began_at_s):,.0f} records/s of {records:,}")
        say(f"records per put: {records / self._streamed_puts:.2f}")


async def measure(target: Target, options: argparse.Namespace, stops: StopRequests) -> None:
    """Say every figure."""
    async with trizone.AsyncClient(target.grpc_address) as db:
        bench = Bench(db, target, options, stops)
        say_about(machine(bench.generator) | dict(target.environment) | {"rounds": options.rounds})
        await bench.visibility(await bench.writers() / 2)
        await bench.consumer()


def parse(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """With the options of a Bench."""
    parser.add_argument("--rounds", type=int, default=5, help="of one run for each table")
    parser.add_argument("--seconds", type=int, default=2, help="of each run")
    parser.add_argument("--latency-seconds", type=int, default=6, help="at half the peak rate")
    parser.add_argument("--connections", type=int, default=64)
    parser.add_argument("--items", type=int, default=1000)
    parser.add_argument("--folder", type=Path, default=Path(tempfile.gettempdir()), help="where the data lies")
    options = parser.parse_args(arguments)
    if min(options.rounds, options.seconds, options.latency_seconds, options.connections, options.items) < 1:
        parser.error("every number must be at least 1")
    return options


def main(arguments: list[str]) -> int:
    """Entry point; the exit status."""
    options = parse(argparse.ArgumentParser(prog="make bench-streams", description=__doc__.splitlines()[0]), arguments)

    def program(stops: StopRequests) -> int:
        with own_cluster(options.folder, "sync", stops, lambda _: None) as target:
            asyncio.run(measure(target, options, stops))
        return 0

    return run_program(program)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
