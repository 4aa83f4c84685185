"""Measure what backups and point-in-time recovery cost writers, and the time, memory and space that they use.

Invariants: every part and every size gets a new cluster. Ratios are medians over runs of two clusters in time slices,
which swap roles in each round. Items are random text, because compressible data would favour the archive.
"""

import argparse
import random
import shutil
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice

from benchmarks.harness.cluster import CONFIG, TABLE_TIMEOUT_S, Client, Target, file_system_of, pause, temporary_cluster
from benchmarks.harness.peak_memory import peak_memory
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
from benchmarks.harness.time_slices import rates_in_time_slices
from benchmarks.load.generators import Generator, Load, OwnGenerator, WrkGenerator
from benchmarks.load.requests import CHANGE_PLAIN, ITEMS_PER_BATCH, REGION
from cli.backup_lines import problem_lines
from cli.backups.admin import BackupOperator
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.settings.config_file import read_settings
from runtime.json_type import Json
from topology.settings.archive import ArchiveSettings

TABLE = CHANGE_PLAIN.table
# In base64, and with the key, version and attribute names, this makes an item of 1,000 bytes.
RANDOM_BYTES = 729
KEYS_PUT = 1000
WARM_UP_S = 1
LOADERS = 16
BATCHES_HELD_MAX = 400
POLL_INTERVAL_S = 0.25
WAIT_S_MAX = 3600.0
GENERATOR: Generator = WrkGenerator("wrk", threads=1) if shutil.which("wrk") else OwnGenerator()


def items(count: int, *, seed: int = 0, version: int = 0) -> Iterator[Json]:
    """Items of 1 KB, whose texts depend only on `seed`."""
    source = random.Random(seed)
    for number in range(count):
        text = b64encode(source.randbytes(RANDOM_BYTES)).decode()
        yield {"pk": {"S": f"item-{number:08d}"}, "version": {"N": str(version)}, "text": {"S": text}}


class Bench:
    """One cluster with one table."""

    def __init__(self, target: Target, options: argparse.Namespace, stops: StopRequests) -> None:
        assert target.folder is not None, "a cluster of our own"
        self.target = target
        self._options = options
        self._stops = stops
        self._client = Client(target, stops)
        self._operator = BackupOperator(target.folder)
        self._client.create_table(TABLE)

    def call(self, operation: str, **request: object) -> Json:
        return self._operator.call(operation, REGION, **request)

    def rows(self, kind: str) -> list[Json]:
        rows: list[Json] = self._operator.report()[kind]
        return rows

    def wait(self, kind: str, condition: Callable[[Json], object]) -> Json:
        """Wait until the first row of this kind in the cluster's report meets the condition, and return it."""
        deadline_s = now_s() + WAIT_S_MAX
        reported: Sequence[Sequence[str]] = []
        while now_s() < deadline_s:
            report = self._operator.report()
            rows: list[Json] = report[kind]
            if rows and condition(rows[0]):
                return rows[0]
            if problem_lines(report) not in ([], reported):
                reported = problem_lines(report)
                echo(f"warning: {reported[0][0]}")
            pause(self._stops, POLL_INTERVAL_S)
        raise CommandError(f"still waiting after {WAIT_S_MAX:g} s: {self.rows(kind)}")

    def load(self, all_items: Iterable[Json]) -> None:
        puts = ({"PutRequest": {"Item": item}} for item in all_items)
        batches = iter(lambda: list(islice(puts, ITEMS_PER_BATCH)), [])
        with ThreadPoolExecutor(LOADERS) as threads:
            while list(threads.map(self._write, islice(batches, BATCHES_HELD_MAX))):
                pause(self._stops, 0)

    def _write(self, batch: list[Json]) -> None:
        unprocessed, deadline_s = {TABLE: batch}, now_s() + TABLE_TIMEOUT_S
        while unprocessed:
            status, response = self._client.call("BatchWriteItem", {"RequestItems": unprocessed})
            unprocessed = response.get("UnprocessedItems", {}) if status == 200 else unprocessed
            if unprocessed and now_s() > deadline_s:
                raise CommandError(f"BatchWriteItem is answered {status}: {str(response)[:200]}")

    def begin_backup(self) -> str:
        return str(self.call("CreateBackup", TableName=TABLE, BackupName="bench")["BackupDetails"]["BackupArn"])

    def finished_backup(self) -> Json:
        return self.wait("backups", lambda row: row["status"] == "AVAILABLE")

    @contextmanager
    def recovery(self) -> Iterator[Json]:
        """Enable point-in-time recovery for the block, which starts once the first copy of the table is complete."""
        switch = partial(self.call, "UpdateContinuousBackups", TableName=TABLE)
        switch(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
        yield self.wait("recoveries", lambda row: row["done"] >= 1)
        switch(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": False})

    @contextmanager
    def running_backup(self) -> Iterator[None]:
        """Run the block while a backup is copying the table."""
        arn = self.begin_backup()
        self.wait("backups", lambda row: row["done"] > 0)
        yield
        if self.rows("backups")[0]["status"] != "CREATING":
            echo("warning: the backup ended before the run, which flatters it: raise --backup-items")
        self.finished_backup()
        self.call("DeleteBackup", BackupArn=arn)

    def puts(self, seconds: int) -> tuple[Target, Load]:
        target = self.target
        return target, Load(target.host, target.port, CHANGE_PLAIN, self._options.connections, KEYS_PUT, seconds)


@dataclass(frozen=True, slots=True)
class Clusters:
    """Starts new clusters."""

    options: argparse.Namespace
    archive: ArchiveSettings
    stops: StopRequests

    @contextmanager
    def fresh(self, *, slowdown: int = 1, ship_interval_ms: int = 0) -> Iterator[Bench]:
        """With `slowdown`, the archive copies and ships that many times more slowly."""
        archive = {
            "ship_interval_ms": ship_interval_ms or self.archive.ship_interval_ms * slowdown,
            "copy_bytes_per_s": self.archive.copy_bytes_per_s // slowdown,
        }
        with temporary_cluster(self.options.folder, "sync", self.stops, lambda _: None, archive=archive) as target:
            yield Bench(target, self.options, self.stops)

    def paired(self, title: str, feature: Callable[[Bench], AbstractContextManager[object]], item_count: int) -> None:
        """Print the ratio of the PutItem rate with a feature in use to the rate without it."""
        plain, with_feature = [], []
        # Each cluster runs half of the time, so halve the archive's speed to keep its cost per operation the same.
        with self.fresh(slowdown=2) as first, self.fresh(slowdown=2) as second:
            for bench in (first, second):
                bench.load(items(item_count))
            for number in range(self.options.rounds):
                pair = (second, first) if number % 2 else (first, second)
                with feature(pair[1]):
                    # The warm-up also absorbs the previous round's cleanup, which would slow the plain run.
                    for seconds in (WARM_UP_S, self.options.seconds):
                        rates = rates_in_time_slices(GENERATOR, [bench.puts(seconds) for bench in pair], self.stops)
                plain.append(rates[0])
                with_feature.append(rates[1])
        echo(ratio_line(f"PutItem x{self.options.connections} {title}", plain, with_feature))


def with_recovery(clusters: Clusters, _options: argparse.Namespace) -> None:
    clusters.paired("with recovery", Bench.recovery, 0)


def during_backup(clusters: Clusters, options: argparse.Namespace) -> None:
    clusters.paired("during a backup", Bench.running_backup, options.backup_items)


def sizes(clusters: Clusters, options: argparse.Namespace) -> None:
    results = []
    for count in (max(1, options.items // 10), options.items):
        with clusters.fresh() as bench:
            results.append(_back_up_and_restore(bench, count))
    small, large = results
    for step, figures in large.items():
        ratios = (f"{name} x{value / small[step][name]:.2f}" for name, value in figures.items() if small[step][name])
        echo(f"{step} of ten times the items: {', '.join(ratios)}")


def _back_up_and_restore(bench: Bench, count: int) -> dict[str, dict[str, float]]:
    """Return the seconds and peak memory of loading, backup and restore. Loading is the baseline for memory."""
    results = {}

    @contextmanager
    def step(name: str) -> Iterator[None]:
        began_s = now_s()
        with peak_memory(bench.target) as peaks:
            yield
        took_s = now_s() - began_s
        results[name] = {"time": took_s, "worker's memory": peaks["worker"], "node's memory": peaks["node"]}
        memory = ", ".join(f"{kind} {size >> 20} MiB" for kind, size in peaks.items() if size)
        echo(f"{name} of {count:,} items: {took_s:.1f} s, {count / took_s:,.0f}/s; peak memory: {memory}")

    with step("loading"):
        bench.load(items(count))
    with step("backup"):
        arn = bench.begin_backup()
        backup = bench.finished_backup()
    with step("restore"):
        bench.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="restored")
        job = bench.wait("jobs", lambda row: not row["is_active"])
    if job["failure"] or not count == backup["items"] == job["items"]:
        raise CommandError(f"not all {count:,} items came back: {backup} {job}")
    stored = backup["stored_bytes"]
    echo(
        f"stored for each item of a backup: {stored / count:.0f} bytes, {stored / backup['size_bytes']:.2f} of its size"
    )
    return results


def stored_bytes(clusters: Clusters, options: argparse.Namespace) -> None:
    count, hot = options.changes, min(options.changes, 4 * ITEMS_PER_BATCH)
    versions = range(1, 1 + count // hot)
    cases = (
        ("that is all new", count, items(count, seed=1)),
        (
            f"of a number in one of {hot} items",
            hot * len(versions),
            (item for version in versions for item in items(hot, version=version)),
        ),
    )
    # Use a short interval, because each case waits for its last change to be shipped.
    with clusters.fresh(ship_interval_ms=options.ship_interval_ms or 2000) as bench:
        bench.load(items(count))
        with bench.recovery() as before:
            echo(f"stored for each item of recovery's copy: {before['stored_bytes'] / count:.0f} bytes")
            for title, changes, written in cases:
                bench.load(written)
                goal = _shipped(before) + changes
                after = bench.wait("recoveries", partial(_has_shipped, goal))
                grown_bytes = after["stored_bytes"] - before["stored_bytes"]
                echo(f"stored for each change {title}: {grown_bytes / changes:.0f} bytes")
                before = after


def _shipped(recovery: Json) -> int:
    return sum(changes for _, _, changes in recovery["activity"])


def _has_shipped(changes: int, recovery: Json) -> bool:
    return _shipped(recovery) >= changes


PARTS = {"recovery": with_recovery, "running": during_backup, "sizes": sizes, "bytes": stored_bytes}


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--rounds", type=int, default=14, help="recovery, running: pairs of runs")
    parser.add_argument("--seconds", type=int, default=20, help="recovery, running: length of each run")
    parser.add_argument("--connections", type=int, default=64, help="recovery, running: number of connections")
    parser.add_argument(
        "--backup-items", type=int, default=40_000, help="running: items in the table; the backup must outlast a run"
    )
    parser.add_argument(
        "--items", type=int, default=1_000_000, help="sizes: items in the larger table; the smaller has a tenth"
    )
    parser.add_argument("--changes", type=int, default=20_000, help="bytes: changes of each kind")
    parser.add_argument("--ship-interval-ms", type=int, help="overrides archive.ship_interval_ms")
    parser.add_argument("--copy-bytes-per-s", type=int, help="overrides archive.copy_bytes_per_s")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if any(value < 1 for value in vars(options).values() if isinstance(value, int)):
        parser.error("every number must be at least 1")
    archive = {name: value for name in ("ship_interval_ms", "copy_bytes_per_s") if (value := getattr(options, name))}

    def program(stops: StopRequests) -> int:
        clusters = Clusters(options, read_settings(CONFIG).archive.model_copy(update=archive), stops)
        echo_conditions(
            machine(GENERATOR) | archive | {"file_system": file_system_of(options.folder), "rounds": options.rounds}
        )
        for part in options.parts:
            PARTS[part](clusters, options)
        return 0

    return run_program(program)
