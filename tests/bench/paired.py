"""This tree beside another commit, under the same load in alternation: `make bench-paired BASE=469a5f8`.

With --encrypted, both clusters run this tree, and the second one encrypts every table. With --security, the second
one checks signatures and policies, or runs with `--secure`. With --throttled, this tree enforces capacity limits.

A shared machine changes its speed within seconds, so only runs that follow each other can be compared. Invariant: every
figure is a median over such pairs, and which cluster is visited first changes with each pair.
"""

from __future__ import annotations

import argparse
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml
from bench_cluster import CONFIG, Target, encrypting_all
from bench_disk import disk_ratios
from bench_generators import CpuMeter, Generator, Load, Measured, OwnGenerator, WrkGenerator
from bench_program import machine, run_program, say, say_about
from bench_requests import OPERATIONS, QUERY_TABLE, TABLE
from bench_security import LEVELS, open_and_secured
from bench_tables import Tables
from bench_up import THIS_PROGRAM, served

from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.signals import StopRequests
from runtime import compiled

CHOICES = ("put", "strong", "eventual", "query", "update", "batch", "transact", "transact-local", "transact-get")
WARM_UP_S = 1
# DynamoDB's default quota for one table.
THROTTLED_UNITS = 40_000


@contextmanager
def checkout(base: str) -> Iterator[Path]:
    """`base` if it is a folder that is set up, else that commit in a temporary one; compiled if this tree is."""
    if Path(base, ".venv/bin/trizone").exists():
        yield Path(base).resolve()
        return
    archive = subprocess.run(["git", "archive", "--end-of-options", base], cwd=CONFIG.parent, capture_output=True)
    if archive.returncode:
        raise CommandError(f"{base!r} is neither a commit nor a clone after `make setup`", exit_code=EXIT_USAGE)
    with tempfile.TemporaryDirectory(prefix="trizone-base-") as folder:
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
        compiles = compiled.form_of_children() == compiled.COMPILED and Path(folder, "runtime/compiled.py").exists()
        make = ["make", "-s", "VENV=.venv", f"PYTHON={sys.executable}", "compile" if compiles else "setup"]
        if subprocess.run(make, cwd=folder).returncode:
            raise CommandError(f"{base} could not be set up")
        yield Path(folder)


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


def cpu_us(run: Measured) -> dict[str, float]:
    """What each process of the cluster took for one operation."""
    return {
        name: (percent or 0.0) * 1e4 / run.operations_per_s
        for name, percent in sorted(run.cpu_percent.items())
        if name not in (CpuMeter.LOAD, CpuMeter.OTHERS)
    }


def summary(base: Sequence[Measured], new: Sequence[Measured]) -> list[str]:
    """Ratios of new to base, pair by pair, and the medians of each side."""
    pairs = list(zip(base, new, strict=True))
    low, rate, high = statistics.quantiles(
        [after.operations_per_s / before.operations_per_s for before, after in pairs], method="inclusive"
    )
    p50 = statistics.median(after.p50_ms / before.p50_ms for before, after in pairs)
    cpu = statistics.median(sum(cpu_us(after).values()) / sum(cpu_us(before).values()) for before, after in pairs)
    title = f"{new[0].operation} x{new[0].connections}"
    lines = [f"{title}: rate {rate:.2f} (quartiles {low:.2f} to {high:.2f}), p50 {p50:.2f}, CPU {cpu:.2f}"]
    for side, runs in (("base", base), ("new", new)):
        each = " ".join(
            f"{name} {statistics.median(cpu_us(run)[name] for run in runs):.0f}" for name in cpu_us(runs[0])
        )
        per_s = statistics.median(run.operations_per_s for run in runs)
        p50_ms = statistics.median(run.p50_ms for run in runs)
        own = statistics.median((run.cpu_percent[CpuMeter.LOAD] or 0.0) * 1e4 / run.operations_per_s for run in runs)
        lines.append(f"{side:>8} {per_s:8,.0f}/s  p50 {p50_ms:.2f} ms  CPU us: {each} (generator {own:.0f})")
    return lines


def start_clusters(options: argparse.Namespace, running: ExitStack, stops: StopRequests) -> tuple[str, list[Target]]:
    """The name of the base, and the two clusters with the base first."""
    if options.security:
        pair = open_and_secured(options.security, options.config, options.folder, stops)
        return "this tree without security", running.enter_context(pair)
    if options.encrypted:
        encrypted = running.enter_context(encrypted_config(options.config))
        name, programs = "this tree without encryption", [(THIS_PROGRAM, options.config), (THIS_PROGRAM, encrypted)]
    else:
        base = running.enter_context(checkout(options.base))
        name, config = options.base, options.config
        if options.throttled:
            name += " without throttling"
            config = running.enter_context(changed_config(config, "capacity", throttled_at(options.throttled)))
        programs = [([str(base / ".venv/bin/trizone")], base / CONFIG.name), (THIS_PROGRAM, config)]
    return name, [running.enter_context(served(*program, options.folder, stops)) for program in programs]


def compare(options: argparse.Namespace, stops: StopRequests) -> int:
    """Start both clusters, visit them and say what was found."""
    # wrk would count its TLS handshakes as part of each run.
    uses_wrk = shutil.which("wrk") and not options.security
    generator: Generator = WrkGenerator("wrk", threads=1) if uses_wrk else OwnGenerator()

    def visit(target: Target, operation: str, connections: int, seconds: int) -> Measured:
        load = Load(
            target.host, target.port, OPERATIONS[operation], connections, options.items, seconds, access=target.access
        )
        run = generator.run(load, CpuMeter(target.processes), stops)
        if run.errors or not run.operations:
            raise CommandError(f"{operation}: {run.errors} errors: {run.first_error}", exit_code=EXIT_FAILED)
        return run

    with ExitStack() as running:
        base_name, targets = start_clusters(options, running, stops)
        say_about(machine(generator) | {"base": base_name, "pairs": options.pairs, "seconds": options.seconds})
        for target in targets:
            tables = Tables(target, stops, lambda _: None)
            with tables.made(TABLE):
                tables.fill(options.items)
            if "query" in options.operations:
                with tables.made(QUERY_TABLE):
                    tables.fill_query(options.items)
        for connections in options.connections:
            for operation in options.operations:
                for target in targets:
                    visit(target, operation, connections, WARM_UP_S)
                runs: tuple[list[Measured], list[Measured]] = ([], [])
                for pair in range(options.pairs):
                    for side in (1, 0) if pair % 2 else (0, 1):
                        runs[side].append(visit(targets[side], operation, connections, options.seconds))
                say("\n".join(summary(*runs)))
    if options.encrypted:
        say("\n".join(disk_ratios(options.items, options.folder, stops)))
    return 0


def main(arguments: list[str]) -> int:
    """Entry point; the exit status."""
    parser = argparse.ArgumentParser(prog="make bench-paired", description=__doc__.splitlines()[0])
    parser.add_argument("base", help="a commit, or the folder of a clone after `make setup`")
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
    parser.add_argument("--operations", nargs="+", choices=CHOICES)
    parser.add_argument("--connections", nargs="+", type=int, default=[64, 1])
    parser.add_argument("--pairs", type=int, default=8)
    parser.add_argument("--seconds", type=int, default=2, help="of each run")
    parser.add_argument("--items", type=int, default=10_000)
    parser.add_argument("--config", type=Path, default=CONFIG, help="this tree's settings; the base has its own")
    parser.add_argument("--folder", type=Path, default=Path(tempfile.gettempdir()), help="where the data lies")
    options = parser.parse_args(arguments)
    options.operations = options.operations or CHOICES[: 4 if options.encrypted else 3]
    if options.pairs < 2 or min(options.seconds, options.items, *options.connections) < 1:
        parser.error("--pairs must be at least 2; --seconds, --items and --connections at least 1")
    if options.throttled is not None and options.throttled < 1:
        parser.error("--throttled must be at least 1")
    return run_program(lambda stops: compare(options, stops))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
