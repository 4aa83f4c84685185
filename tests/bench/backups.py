"""`make bench-backups`: what backups and recovery cost writers, and their time, memory and bytes.

Invariants: every part and every size has a fresh cluster; ratios are medians over runs of two clusters in time slices,
which bear the burden in turn; items are random text, for what compresses to nothing would flatter the archive.
"""

from __future__ import annotations

import argparse
import random
import shutil
import sys
import tempfile
from base64 import b64encode
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice
from pathlib import Path

from bench_cluster import CONFIG, TABLE_TIMEOUT_S, Client, Target, file_system_of, own_cluster, pause
from bench_generators import Generator, Load, OwnGenerator, WrkGenerator
from bench_memory import peak_memory
from bench_program import machine, run_program, say, say_about
from bench_requests import CHANGE_PLAIN, ITEMS_OF_A_BATCH, REGION
from bench_time_slices import rates_in_time_slices
from streams import WARM_UP_S, now_s, ratio_line

from cli.backup_lines import problem_lines
from cli.backups.admin import BackupOperator
from local.base.errors import CommandError
from local.base.signals import StopRequests
from local.data_dir.folder import read_settings
from runtime.json_type import Json
from topology.settings.archive import ArchiveSettings

TABLE = CHANGE_PLAIN.table
# As base64 and with key, version and names, an item has 1,000 bytes.
RANDOM_BYTES = 729
KEYS_PUT = 1000
LOADERS = 16
BATCHES_HELD_MAX = 400
LOOK_INTERVAL_S = 0.25
WAIT_S_MAX = 3600.0
GENERATOR: Generator = WrkGenerator("wrk", threads=1) if shutil.which("wrk") else OwnGenerator()


def items(count: int, *, seed: int = 0, version: int = 0) -> Iterator[Json]:
    """Items of 1 KB, whose texts depend on `seed` alone."""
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
        return self._operator.report()[kind]

    def wait(self, kind: str, is_so: Callable[[Json], object]) -> Json:
        """The one row of this kind in the cluster's report, when it is so."""
        deadline_s, told = now_s() + WAIT_S_MAX, []
        while now_s() < deadline_s:
            report = self._operator.report()
            if report[kind] and is_so(report[kind][0]):
                return report[kind][0]
            if problem_lines(report) not in ([], told):
                told = problem_lines(report)
                say(f"warning: {told[0][0]}")
            pause(self._stops, LOOK_INTERVAL_S)
        raise CommandError(f"still waiting after {WAIT_S_MAX:g} s: {self.rows(kind)}")

    def load(self, all_items: Iterable[Json]) -> None:
        puts = ({"PutRequest": {"Item": item}} for item in all_items)
        batches = iter(lambda: list(islice(puts, ITEMS_OF_A_BATCH)), [])
        with ThreadPoolExecutor(LOADERS) as threads:
            while list(threads.map(self._write, islice(batches, BATCHES_HELD_MAX))):
                pause(self._stops, 0)

    def _write(self, batch: list[Json]) -> None:
        left, deadline_s = {TABLE: batch}, now_s() + TABLE_TIMEOUT_S
        while left:
            status, answer = self._client.call("BatchWriteItem", {"RequestItems": left})
            left = answer.get("UnprocessedItems") if status == 200 else left
            if left and now_s() > deadline_s:
                raise CommandError(f"BatchWriteItem is answered {status}: {str(answer)[:200]}")

    def begin_backup(self) -> str:
        return self.call("CreateBackup", TableName=TABLE, BackupName="bench")["BackupDetails"]["BackupArn"]

    def finished_backup(self) -> Json:
        return self.wait("backups", lambda one: one["status"] == "AVAILABLE")

    @contextmanager
    def recovery(self) -> Iterator[Json]:
        """Recovery is on and has its first copy of the table."""
        switch = partial(self.call, "UpdateContinuousBackups", TableName=TABLE)
        switch(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
        yield self.wait("recoveries", lambda one: one["done"] >= 1)
        switch(PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": False})

    @contextmanager
    def running_backup(self) -> Iterator[None]:
        """A backup has begun to copy."""
        arn = self.begin_backup()
        self.wait("backups", lambda one: one["done"] > 0)
        yield
        if self.rows("backups")[0]["status"] != "CREATING":
            say("warning: the backup ended before the run, which flatters it: raise --backup-items")
        self.finished_backup()
        self.call("DeleteBackup", BackupArn=arn)

    def puts(self, seconds: int) -> tuple[Target, Load]:
        target = self.target
        return target, Load(target.host, target.port, CHANGE_PLAIN, self._options.connections, KEYS_PUT, seconds)


@dataclass(frozen=True, slots=True)
class Clusters:
    """Makes fresh ones."""

    options: argparse.Namespace
    archive: ArchiveSettings
    stops: StopRequests

    @contextmanager
    def fresh(self, *, slowdown: int = 1, ship_interval_ms: int = 0) -> Iterator[Bench]:
        """With `slowdown` its archive works that much slower by the clock."""
        archive = {
            "ship_interval_ms": ship_interval_ms or self.archive.ship_interval_ms * slowdown,
            "copy_bytes_per_s": self.archive.copy_bytes_per_s // slowdown,
        }
        with own_cluster(self.options.folder, "sync", self.stops, lambda _: None, archive=archive) as target:
            yield Bench(target, self.options, self.stops)

    def paired(self, title: str, burden: Callable[[Bench], AbstractContextManager[object]], item_count: int) -> None:
        """Say the rate of puts under a burden as a part of that without."""
        plain, burdened = [], []
        # Each runs half of the time: an operation is to pay for as much copying and shipping as on its own machine.
        with self.fresh(slowdown=2) as one, self.fresh(slowdown=2) as other:
            for bench in (one, other):
                bench.load(items(item_count))
            for number in range(self.options.rounds):
                pair = (other, one) if number % 2 else (one, other)
                with burden(pair[1]):
                    # The first also takes the clearing up after a burden, which would else slow the run without.
                    for seconds in (WARM_UP_S, self.options.seconds):
                        rates = rates_in_time_slices(GENERATOR, [bench.puts(seconds) for bench in pair], self.stops)
                plain.append(rates[0])
                burdened.append(rates[1])
        say(ratio_line(f"PutItem x{self.options.connections} {title}", plain, burdened))


def with_recovery(clusters: Clusters, _options: argparse.Namespace) -> None:
    clusters.paired("with recovery", Bench.recovery, 0)


def during_backup(clusters: Clusters, options: argparse.Namespace) -> None:
    clusters.paired("during a backup", Bench.running_backup, options.backup_items)


def sizes(clusters: Clusters, options: argparse.Namespace) -> None:
    found = []
    for count in (max(1, options.items // 10), options.items):
        with clusters.fresh() as bench:
            found.append(_there_and_back(bench, count))
    small, large = found
    for step, figures in large.items():
        ratios = (f"{name} x{value / small[step][name]:.2f}" for name, value in figures.items() if small[step][name])
        say(f"{step} of ten times the items: {', '.join(ratios)}")


def _there_and_back(bench: Bench, count: int) -> dict[str, dict[str, float]]:
    """Seconds and peak bytes of each step. Loading shows what nodes take without any backup."""
    found = {}

    @contextmanager
    def step(name: str) -> Iterator[None]:
        began_s = now_s()
        with peak_memory(bench.target) as peaks:
            yield
        took_s = now_s() - began_s
        found[name] = {"time": took_s, "worker's memory": peaks["worker"], "node's memory": peaks["node"]}
        memory = ", ".join(f"{kind} {size >> 20} MiB" for kind, size in peaks.items() if size)
        say(f"{name} of {count:,} items: {took_s:.1f} s, {count / took_s:,.0f}/s; peak memory: {memory}")

    with step("loading"):
        bench.load(items(count))
    with step("backup"):
        arn = bench.begin_backup()
        backup = bench.finished_backup()
    with step("restore"):
        bench.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName="restored")
        job = bench.wait("jobs", lambda one: not one["is_active"])
    if job["failure"] or not count == backup["items"] == job["items"]:
        raise CommandError(f"not all {count:,} items came back: {backup} {job}")
    stored = backup["stored_bytes"]
    say(
        f"stored for each item of a backup: {stored / count:.0f} bytes, {stored / backup['size_bytes']:.2f} of its size"
    )
    return found


def stored_bytes(clusters: Clusters, options: argparse.Namespace) -> None:
    count, hot = options.changes, min(options.changes, 4 * ITEMS_OF_A_BATCH)
    versions = range(1, 1 + count // hot)
    cases = (
        ("that is all new", count, items(count, seed=1)),
        (
            f"of a number in one of {hot} items",
            hot * len(versions),
            (one for at in versions for one in items(hot, version=at)),
        ),
    )
    # It waits for the last change to be shipped.
    with clusters.fresh(ship_interval_ms=options.ship_interval_ms or 2000) as bench:
        bench.load(items(count))
        with bench.recovery() as before:
            say(f"stored for each item of recovery's copy: {before['stored_bytes'] / count:.0f} bytes")
            for title, changes, written in cases:
                bench.load(written)
                goal = _shipped(before) + changes
                after = bench.wait("recoveries", lambda one, goal=goal: _shipped(one) >= goal)
                grown_bytes = after["stored_bytes"] - before["stored_bytes"]
                say(f"stored for each change {title}: {grown_bytes / changes:.0f} bytes")
                before = after


def _shipped(recovery: Json) -> int:
    return sum(changes for _, _, changes in recovery["activity"])


PARTS = {"recovery": with_recovery, "running": during_backup, "sizes": sizes, "bytes": stored_bytes}


def main(arguments: list[str]) -> int:
    """Entry point; the exit status."""
    parser = argparse.ArgumentParser(prog="make bench-backups", description=__doc__.splitlines()[0])
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--rounds", type=int, default=14, help="recovery, running: pairs of runs")
    parser.add_argument("--seconds", type=int, default=20, help="recovery, running: of each run")
    parser.add_argument("--connections", type=int, default=64, help="recovery, running")
    parser.add_argument("--backup-items", type=int, default=40_000, help="running: enough to outlast a run")
    parser.add_argument("--items", type=int, default=1_000_000, help="sizes: so many, and a tenth of it")
    parser.add_argument("--changes", type=int, default=20_000, help="bytes: of each kind")
    parser.add_argument("--ship-interval-ms", type=int, help="in place of that setting of the archive")
    parser.add_argument("--copy-bytes-per-s", type=int, help="in place of that setting of the archive")
    parser.add_argument("--folder", type=Path, default=Path(tempfile.gettempdir()), help="where the data lies")
    options = parser.parse_args(arguments)
    if any(value < 1 for value in vars(options).values() if isinstance(value, int)):
        parser.error("every number must be at least 1")
    archive = {name: value for name in ("ship_interval_ms", "copy_bytes_per_s") if (value := getattr(options, name))}

    def program(stops: StopRequests) -> int:
        clusters = Clusters(options, read_settings(CONFIG).archive.model_copy(update=archive), stops)
        say_about(
            machine(GENERATOR) | archive | {"file_system": file_system_of(options.folder), "rounds": options.rounds}
        )
        for part in options.parts:
            PARTS[part](clusters, options)
        return 0

    return run_program(program)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
