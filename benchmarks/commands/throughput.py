"""Measure the throughput, latency and CPU usage of a three-node cluster over HTTP.

Starts a temporary cluster, loads items, and runs each operation at each number of keep-alive connections, with one
request in flight on each. Errors are counted separately, and never as throughput.

The exit status is 0 if no operation failed, 1 after a failure or Ctrl-C, and 2 for invalid arguments.
"""

import argparse
import json
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

from benchmarks.harness.cluster import Target, endpoint_target, temporary_cluster
from benchmarks.harness.program import (
    TMPFS_WARNING,
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    run_program,
)
from benchmarks.harness.tables import Tables
from benchmarks.load.generators import CpuMeter, Generator, Load, Measurement, OwnGenerator, WrkGenerator, warm_up_s
from benchmarks.load.requests import (
    DEFAULT_OPERATIONS,
    OPERATIONS,
    QUERY_TABLE,
    TABLE,
    TITLE_WIDTH,
    TRANSACTIONS,
    VALUE_CHARACTERS,
)
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.signals import StopRequests

CONNECTIONS = "1,16,64,256"
WARM_UP_CONNECTIONS_MAX = 64


def _positive_integers(text: str) -> list[int]:
    parts = text.split(",")
    if not all(part.isdecimal() and int(part) > 0 for part in parts):
        raise argparse.ArgumentTypeError(f"{text!r}: whole numbers above zero, separated by commas")
    return [int(part) for part in parts]


def _operations(text: str) -> list[str]:
    names = text.split(",")
    if not set(names) <= OPERATIONS.keys():
        raise argparse.ArgumentTypeError(f"{text!r}: known are {', '.join(OPERATIONS)}")
    return names


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="length of each run (default 10)")
    parser.add_argument(
        "--connections",
        type=_positive_integers,
        default=CONNECTIONS,
        help=f"numbers of connections (default {CONNECTIONS})",
    )
    defaults = ",".join(DEFAULT_OPERATIONS)
    choices_help = f"any of {', '.join(OPERATIONS)}, separated by commas (default {defaults})"
    parser.add_argument("--operations", type=_operations, default=defaults, help=choices_help)
    parser.add_argument("--items", type=int, default=10_000, help="number of items (default 10000)")
    parser.add_argument(
        "--generator", choices=("auto", "own", "wrk"), default="auto", help="auto uses wrk if it is on the PATH"
    )
    parser.add_argument("--durability", choices=("sync", "os"), default="sync", help="the cluster's durability setting")
    add_folder_option(parser)
    parser.add_argument("--endpoint", help="use a running cluster, such as http://127.0.0.1:8000")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results to this file")
    options = parser.parse_args(arguments)
    if options.seconds <= 0 or options.items < 1:
        parser.error("--seconds and --items must be above zero")
    return options


def choose_generator(requested: str) -> Generator:
    """Prefer wrk, which uses less CPU. Raises CommandError if wrk was requested and is missing."""
    program = shutil.which("wrk")
    if requested == "own" or (requested == "auto" and program is None):
        return OwnGenerator()
    if program is None:
        raise CommandError("wrk is not on PATH", hint="--generator own", exit_code=EXIT_USAGE)
    return WrkGenerator(program)


def heading(names: list[str]) -> str:
    columns = (
        f"{'operation':<{TITLE_WIDTH}}{'connections':>12}{'operations/s':>14}{'p50 ms':>9}{'p99 ms':>9}{'errors':>8}"
    )
    return columns + "   CPU %:" + "".join(f"{name:>7}" for name in names)


def row(measured: Measurement, names: list[str]) -> str:
    title = OPERATIONS[measured.operation].title
    cpu = (measured.cpu_percent.get(name) for name in names)
    return (
        f"{title:<{TITLE_WIDTH}}{measured.connections:>12}{measured.operations_per_s:>14,.0f}"
        f"{measured.p50_ms:>9.2f}{measured.p99_ms:>9.2f}{measured.errors:>8}   {'':6}"
        + "".join(f"{'-' if percent is None else f'{percent:.0f}':>7}" for percent in cpu)
    )


def transaction_lines(results: Sequence[Measurement]) -> list[str]:
    """Lines that compare each measured transaction of two items with the same operation on one item."""
    by_run = {(result.operation, result.connections): result for result in results}
    text = []
    for name, single in TRANSACTIONS.items():
        title, ratios = OPERATIONS[name].title, []
        for (operation, connections), result in by_run.items():
            single_result = by_run.get((single, connections))
            if operation == name and single_result is not None and single_result.operations_per_s and connections > 1:
                share = result.operations_per_s / single_result.operations_per_s
                ratios.append(f"{share:.2f} at {connections} connections")
        if ratios:
            text.append(f"{title}: of the rate of {OPERATIONS[single].title} {', '.join(ratios)}")
        if (name, 1) in by_run:
            text.append(f"{title}: p50 with a single client {by_run[name, 1].p50_ms:.2f} ms")
    return text


class Bench:
    """The measurements on one target."""

    def __init__(self, options: argparse.Namespace, target: Target, generator: Generator, stops: StopRequests) -> None:
        self._options = options
        self._target = target
        self._generator = generator
        self._stops = stops
        self._meter = CpuMeter(target.processes)
        self.results: list[Measurement] = []

    @contextmanager
    def tables(self) -> Iterator[None]:
        """Create and fill the tables that the operations need."""
        needed = {OPERATIONS[name].table for name in self._options.operations}
        tables = Tables(self._target, self._stops, echo)
        with ExitStack() as stack:
            for table, fill in ((TABLE, tables.fill), (QUERY_TABLE, tables.fill_query)):
                if table in needed:
                    stack.enter_context(tables.created(table))
                    fill(self._options.items)
            yield

    def measure(self) -> None:
        """Run every operation at every number of connections, and print each row as soon as it is measured."""
        names = self._meter.names
        echo("")
        echo(heading(names))
        warm_up_connections = min(WARM_UP_CONNECTIONS_MAX, max(self._options.connections))
        for name in self._options.operations:
            self._run(name, warm_up_connections, warm_up_s(self._options.seconds))
            for connections in self._options.connections:
                measured = self._run(name, connections, self._options.seconds)
                self.results.append(measured)
                echo(row(measured, names))
                if measured.errors:
                    echo(f"    first error: {measured.first_error.splitlines()[-1]}")

    def print_transaction_lines(self) -> None:
        for text in transaction_lines(self.results):
            echo(text)

    def _run(self, name: str, connections: int, seconds: float) -> Measurement:
        operation = OPERATIONS[name]
        load = Load(self._target.host, self._target.port, operation, connections, self._options.items, seconds)
        return self._generator.run(load, self._meter, self._stops)


def environment(options: argparse.Namespace, target: Target, generator: Generator) -> dict[str, Any]:
    """The conditions of the measurement."""
    return {
        **target.environment,
        **machine(generator),
        "seconds": options.seconds,
        "items": options.items,
        "value_bytes": VALUE_CHARACTERS,
    }


def write_json(path: Path, conditions: dict[str, Any], results: list[Measurement]) -> None:
    """Write the results so far."""
    rows = [{**asdict(result), "operations_per_s": result.operations_per_s} for result in results]
    path.write_text(json.dumps({"environment": conditions, "results": rows}, indent=2) + "\n", encoding="utf-8")


def bench(options: argparse.Namespace, target: Target, stops: StopRequests) -> int:
    """Measure the target, and return the exit status."""
    generator = choose_generator(options.generator)
    conditions = environment(options, target, generator)
    echo_conditions(conditions)
    if conditions.get("file_system") == "tmpfs" and conditions.get("durability") == "sync":
        echo(TMPFS_WARNING)
    run = Bench(options, target, generator, stops)
    try:
        with run.tables():
            run.measure()
        run.print_transaction_lines()
    finally:
        if options.json is not None:
            write_json(options.json, conditions, run.results)
    return EXIT_FAILED if any(result.errors for result in run.results) else 0


def main(arguments: Sequence[str]) -> int:
    options = parse(arguments)

    def program(stops: StopRequests) -> int:
        if options.endpoint:
            return bench(options, endpoint_target(options.endpoint), stops)
        choose_generator(options.generator)
        with temporary_cluster(options.folder, options.durability, stops, echo) as target:
            return bench(options, target, stops)

    return run_program(program)
