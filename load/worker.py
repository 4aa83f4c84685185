"""A worker process of a load test, `python -m load.worker`, which takes commands on standard input.

Invariants: the worker exits when its input closes, so a killed `trizone load` leaves no load running. The parent
process handles Ctrl-C and sends `stop`. The worker reports its counts every second and at the end.
"""

import asyncio
import gc
import sys
from pathlib import Path
from random import Random
from typing import Any

import orjson
import uvloop

from load.client import LATE_S, Clients
from load.drivers import make_driver
from load.drivers.base import Driver
from load.generator import Generator, Table
from load.ledger import Ledger
from load.loading import InitialLoader, LoadingFailed
from load.recorder import Recorder
from load.schedule import ClosedLoop, OpenLoop, Schedule
from load.steps import Steps
from load.values import Values
from load.worker_config import WorkerConfig, from_line
from runtime.clock import SystemClock

REPORT_S = 0.25
now = SystemClock.monotonic


def send_event(event: str, **details: Any) -> None:
    """Send an event to the parent process as one line of JSON."""
    sys.stdout.buffer.write(orjson.dumps({"event": event, **details}) + b"\n")
    sys.stdout.buffer.flush()


class Worker:
    def __init__(self, config: WorkerConfig, driver: Driver) -> None:
        self._config = config
        self._driver = driver
        self._table = Table(config.table, config.workload)
        # All processes use the same seed, so that verification can rebuild the pool of values.
        values = Values(config.workload.fields.bytes, config.seed)
        self._generator = Generator(config.workload, self._table, values, config.seed, config.worker, config.workers)
        self._clients: Clients | None = None

    async def load(self) -> None:
        """Write this worker's share of the initial items, and report the progress."""
        config = self._config
        loader = InitialLoader(self._driver, self._table, now)
        numbers = iter(range(config.worker, config.workload.records, config.workers))
        task = asyncio.create_task(loader.run(self._generator, numbers, once=bool(config.ledger_file)))
        while not task.done():
            await asyncio.wait((task,), timeout=REPORT_S)
            send_event("loading", items=loader.written, throttled=loader.was_throttled)
        try:
            task.result()
        except LoadingFailed as error:
            send_event("failed", reason=str(error))
        else:
            send_event("loaded")

    async def run(self, begins_s: float) -> None:
        """Run the warm-up and the measurement, starting at `begins_s`, and report each second."""
        config = self._config
        from_s = begins_s + config.warmup_s
        ends_s = from_s + config.seconds
        random = Random(f"arrivals {config.seed} {config.worker}")
        schedule: Schedule = (
            ClosedLoop(begins_s, ends_s) if config.rate is None else OpenLoop(begins_s, ends_s, config.rate, random)
        )
        shares = config.workload.keys.hot_items_steps
        if shares:
            steps = Steps(shares, config.seconds)
            self._generator.vary_hot_items(lambda: steps.share(now() - from_s))
        recorder = Recorder(from_s, config.seconds)
        ledger = Ledger(config.workload.records, config.worker, config.workers) if config.ledger_file else None
        clients = self._clients = Clients(self._driver, self._generator, self._table, recorder, ledger, now)
        # Exclude long-lived objects from garbage collection, because a full collection would pause all clients.
        gc.collect()
        gc.freeze()
        task = asyncio.create_task(clients.run(schedule, config.clients, ends_s + LATE_S))
        while not task.done():
            await asyncio.wait((task,), timeout=REPORT_S)
            for second in recorder.take(now()):
                send_event("second", **second)
        task.result()
        for second in recorder.take(float("inf")):
            send_event("second", **second)
        if ledger is not None:
            ledger.save(Path(config.ledger_file))
        send_event("done", messages=clients.first_messages)

    def stop(self) -> None:
        """End the run as soon as the operations in flight have completed."""
        if self._clients is not None:
            self._clients.stop()


async def _serve() -> None:
    loop = asyncio.get_running_loop()
    reader = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    config = from_line(await reader.readline())
    driver = await make_driver(
        config.via, config.endpoints, region=config.region, sign=config.sign, access=config.access
    )
    worker = Worker(config, driver)
    tasks: set[asyncio.Task[None]] = set()
    send_event("ready")
    try:
        while line := await reader.readline():
            command = orjson.loads(line)
            if command["do"] == "stop":
                worker.stop()
                continue
            task = asyncio.create_task(worker.load() if command["do"] == "load" else worker.run(command["at_s"]))
            tasks.add(task)
            task.add_done_callback(_report_failure)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await driver.close()


def _report_failure(task: asyncio.Task[None]) -> None:
    """Report an unexpected exception in a worker task to the parent process, which ends the run."""
    if not task.cancelled() and (error := task.exception()) is not None:
        send_event("failed", reason=f"{type(error).__name__}: {error}")


def main() -> None:
    uvloop.run(_serve())


if __name__ == "__main__":
    main()
