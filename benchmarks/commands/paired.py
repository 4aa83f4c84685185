"""Compare this tree with another commit, in alternating runs under the same load.

With --encrypted, both clusters run this tree, and the second one encrypts every table. With --security, the second one
checks signatures and policies, or runs with `--secure`. With --throttled, this tree enforces capacity limits.

The speed of a shared machine changes within seconds, so only consecutive runs are comparable. Invariant: every figure
is a median over such pairs of runs, and the clusters take turns to run first.
"""

import argparse
import shutil
import statistics
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml

from benchmarks.harness.checkout import checkout
from benchmarks.harness.cluster import CONFIG, Target, encrypting_all
from benchmarks.harness.disk import disk_ratios
from benchmarks.harness.program import add_folder_option, argument_parser, echo, echo_conditions, machine, run_program
from benchmarks.harness.security import LEVELS, open_and_secured
from benchmarks.harness.tables import Tables
from benchmarks.harness.up import TRIZONE_COMMAND, running_up
from benchmarks.load.generators import CpuMeter, Generator, Load, Measurement, OwnGenerator, WrkGenerator
from benchmarks.load.requests import OPERATIONS, QUERY_TABLE, TABLE
from local.base.errors import EXIT_FAILED, CommandError
from local.base.signals import StopRequests

CHOICES = ("put", "strong", "eventual", "query", "update", "batch", "transact", "transact-local", "transact-get")
WARM_UP_S = 1
# DynamoDB's default quota for one table.
THROTTLED_UNITS = 40_000


@contextmanager
def encrypted_config(config: Path) -> Iterator[Path]:
    """A temporary copy of the settings with `security.encryption: all`."""
    with (
        tempfile.TemporaryDirectory(prefix="trizone-bench-") as keys,
        changed_config(config, "security", encrypting_all(Path(keys)).model_dump()) as copy,
    ):
        yield copy


@contextmanager
def changed_config(config: Path, section: str, changes: Mapping[str, object]) -> Iterator[Path]:
    """A temporary copy of the settings with changes in one section."""
    with tempfile.TemporaryDirectory(prefix="trizone-bench-") as folder:
        document = yaml.safe_load(config.read_bytes())
        document[section] = {**(document.get(section) or {}), **changes}
        copy = Path(folder, config.name)
        copy.write_text(yaml.safe_dump(document), encoding="utf-8")
        yield copy


def throttled_at(units: int) -> dict[str, object]:
    """The `capacity` settings that limit each table to `units` read units and `units` write units per second."""
    limits = ("on_demand_read_units", "on_demand_write_units", "table_quota_units")
    return {"throttling": True, **dict.fromkeys(limits, units)}


def cpu_us(run: Measurement) -> dict[str, float]:
    """The CPU time per operation of each of the cluster's processes."""
    return {
        name: (percent or 0.0) * 1e4 / run.operations_per_s
        for name, percent in sorted(run.cpu_percent.items())
        if name not in (CpuMeter.LOAD, CpuMeter.OTHERS)
    }


def summary(base: Sequence[Measurement], new: Sequence[Measurement]) -> list[str]:
    """The median ratios of the new tree to the base over the pairs, and the medians of each side."""
    pairs = list(zip(base, new, strict=True))
    low, rate, high = statistics.quantiles(
        [after.operations_per_s / before.operations_per_s for before, after in pairs], method="inclusive"
    )
    p50 = statistics.median(after.p50_ms / before.p50_ms for before, after in pairs)
    cpu = statistics.median(sum(cpu_us(after).values()) / sum(cpu_us(before).values()) for before, after in pairs)
    title = f"{new[0].operation} x{new[0].connections}"
    lines = [f"{title}: rate {rate:.2f} (quartiles {low:.2f} to {high:.2f}), p50 {p50:.2f}, CPU {cpu:.2f}"]
    for side, runs in (("base", base), ("new", new)):
        by_process = " ".join(
            f"{name} {statistics.median(cpu_us(run)[name] for run in runs):.0f}" for name in cpu_us(runs[0])
        )
        per_s = statistics.median(run.operations_per_s for run in runs)
        p50_ms = statistics.median(run.p50_ms for run in runs)
        generator_us = statistics.median(
            (run.cpu_percent[CpuMeter.LOAD] or 0.0) * 1e4 / run.operations_per_s for run in runs
        )
        lines.append(
            f"{side:>8} {per_s:8,.0f}/s  p50 {p50_ms:.2f} ms  CPU us: {by_process} (generator {generator_us:.0f})"
        )
    return lines


def start_clusters(options: argparse.Namespace, running: ExitStack, stops: StopRequests) -> tuple[str, list[Target]]:
    """The name of the base, and the two clusters with the base first."""
    if options.security:
        pair = open_and_secured(options.security, options.config, options.folder, stops)
        return "this tree without security", running.enter_context(pair)
    programs: list[tuple[Sequence[str], Path]]
    if options.encrypted:
        encrypted = running.enter_context(encrypted_config(options.config))
        name, programs = (
            "this tree without encryption",
            [(TRIZONE_COMMAND, options.config), (TRIZONE_COMMAND, encrypted)],
        )
    else:
        base = running.enter_context(checkout(options.base))
        name, config = options.base, options.config
        if options.throttled:
            name += " without throttling"
            config = running.enter_context(changed_config(config, "capacity", throttled_at(options.throttled)))
        programs = [([str(base / ".venv/bin/trizone")], base / CONFIG.name), (TRIZONE_COMMAND, config)]
    return name, [running.enter_context(running_up(*program, options.folder, stops)) for program in programs]


def compare(options: argparse.Namespace, stops: StopRequests) -> int:
    """Start both clusters, measure them alternately and print the results."""
    # wrk would count its TLS handshakes as part of each run.
    uses_wrk = shutil.which("wrk") and not options.security
    generator: Generator = WrkGenerator("wrk", threads=1) if uses_wrk else OwnGenerator()

    def measure(target: Target, operation: str, connections: int, seconds: int) -> Measurement:
        load = Load(
            target.host, target.port, OPERATIONS[operation], connections, options.items, seconds, access=target.access
        )
        run = generator.run(load, CpuMeter(target.processes), stops)
        if run.errors or not run.operations:
            raise CommandError(f"{operation}: {run.errors} errors: {run.first_error}", exit_code=EXIT_FAILED)
        return run

    with ExitStack() as running:
        base_name, targets = start_clusters(options, running, stops)
        echo_conditions(machine(generator) | {"base": base_name, "pairs": options.pairs, "seconds": options.seconds})
        for target in targets:
            tables = Tables(target, stops, lambda _: None)
            with tables.created(TABLE):
                tables.fill(options.items)
            if "query" in options.operations:
                with tables.created(QUERY_TABLE):
                    tables.fill_query(options.items)
        for connections in options.connections:
            for operation in options.operations:
                for target in targets:
                    measure(target, operation, connections, WARM_UP_S)
                runs: tuple[list[Measurement], list[Measurement]] = ([], [])
                for pair in range(options.pairs):
                    for side in (1, 0) if pair % 2 else (0, 1):
                        runs[side].append(measure(targets[side], operation, connections, options.seconds))
                echo("\n".join(summary(*runs)))
    if options.encrypted:
        echo("\n".join(disk_ratios(options.items, options.folder, stops)))
    return 0


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("base", help="a commit, or the directory of a clone after `make setup`")
    costs = parser.add_mutually_exclusive_group()
    costs.add_argument("--encrypted", action="store_true", help="measure the cost of encryption; ignores the base")
    costs.add_argument("--security", choices=LEVELS, help="measure the cost of access control; ignores the base")
    costs.add_argument(
        "--throttled",
        nargs="?",
        type=int,
        const=THROTTLED_UNITS,
        metavar="UNITS",
        help="throttle this tree's tables at UNITS per second (default %(const)s); the base may be `.`",
    )
    parser.add_argument("--operations", nargs="+", choices=CHOICES, help="default: put strong eventual")
    parser.add_argument(
        "--connections", nargs="+", type=int, default=[64, 1], help="numbers of connections (default 64 1)"
    )
    parser.add_argument("--pairs", type=int, default=8, help="pairs of runs (default %(default)s)")
    parser.add_argument("--seconds", type=int, default=2, help="length of each run (default %(default)s)")
    parser.add_argument("--items", type=int, default=10_000, help="number of items (default %(default)s)")
    parser.add_argument("--config", type=Path, default=CONFIG, help="this tree's settings; the base has its own")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    options.operations = options.operations or CHOICES[: 4 if options.encrypted else 3]
    if options.pairs < 2 or min(options.seconds, options.items, *options.connections) < 1:
        parser.error("--pairs must be at least 2; --seconds, --items and --connections at least 1")
    if options.throttled is not None and options.throttled < 1:
        parser.error("--throttled must be at least 1")
    return run_program(lambda stops: compare(options, stops))
