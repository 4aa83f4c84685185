"""Compare Trizone with etcd under sustained load, with more data than their caches hold.

Each system runs alone: it is loaded in batches, and then read and written with uniform and Zipfian choices of items.
The same generator sends the same keys and values to both. Invariant: an error or a wrong item ends the run, and never
becomes a figure.
"""

import argparse
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from benchmarks.harness.cluster import Client, file_system_of
from benchmarks.harness.program import (
    TMPFS_WARNING,
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    run_program,
)
from benchmarks.harness.tables import FILL_TIMEOUT_S, sample_numbers
from benchmarks.load.generators import CpuMeter, Load, Measurement, OwnGenerator
from benchmarks.load.large_requests import VALUE_BYTES_MAX, value_of
from benchmarks.load.requests import ETCD_GRPC, OPERATIONS, TABLE, key_name
from benchmarks.peers.clusters import Etcd, Trizone
from benchmarks.peers.install import Cache, default_cache
from benchmarks.peers.peer import Peer, empty_folder
from local.base.errors import CommandError
from local.base.signals import StopRequests

LOAD, UNIFORM_READS, SMALL_READS = "Batch load", "Strong reads, uniform", "Strong reads of the small table"
# The title, the operation, and whether its items are chosen by a Zipfian distribution.
PHASES = (
    (UNIFORM_READS, "strong", False),
    ("Strong reads, Zipfian", "strong", True),
    ("Writes, uniform", "put", False),
    ("Writes, Zipfian", "put", True),
)
SMALL_TABLE_ITEMS = 10_000
SLOWEST_LOAD_PER_S = 500
MB = 1e6


class LargeEtcd(Etcd):
    """By default, etcd refuses more than 2 GB, and version 3.5 would keep the whole load in memory as its log."""

    flags = (f"--quota-backend-bytes={16 << 30}", "--snapshot-count=10000")


SYSTEMS: dict[str, type[Peer]] = {"trizone": Trizone, "etcd": LargeEtcd}


@dataclass(frozen=True, slots=True)
class Phase:
    """One line of the results. Rates count items. Memory and disk are those of all processes at the end."""

    items_per_s: float
    p99_ms: float
    worst_second: int | None
    memory_bytes: int
    disk_bytes: int


class Table:
    """A running system that is filled with `items` items."""

    def __init__(self, peer: Peer, folder: Path, items: int, options: argparse.Namespace) -> None:
        self._peer = peer
        self._folder = folder
        self._items = items
        self._options = options

    def fill(self) -> Phase:
        """Write every item once, and check a sample."""
        if not isinstance(self._peer, Etcd):
            Client(self._peer.target(), self._peer.stops).create_table(TABLE)
        load = self._load("batch", FILL_TIMEOUT_S + self._items / SLOWEST_LOAD_PER_S)
        phase = self._phase(OwnGenerator().fill(load, CpuMeter({}), self._peer.stops))
        for number in sample_numbers(self._items):
            if self._peer.read_one(key_name(number), strong=True) != value_of(number, load.value_bytes).decode():
                raise CommandError(f"{self._peer.name} does not have the value that was loaded for {key_name(number)}")
        return phase

    def run(self, operation: str, seconds: float, *, is_zipfian: bool = False) -> Phase:
        load = self._load(operation, seconds, is_zipfian=is_zipfian)
        return self._phase(OwnGenerator().run(load, CpuMeter({}), self._peer.stops))

    def _load(self, operation: str, seconds: float, *, is_zipfian: bool = False) -> Load:
        target = self._peer.target()
        return Load(
            target.host,
            target.port,
            OPERATIONS[operation],
            self._options.connections,
            self._items,
            seconds,
            dialect=ETCD_GRPC if isinstance(self._peer, Etcd) else "dynamodb",
            value_bytes=self._options.value_bytes,
            is_zipfian=is_zipfian,
        )

    def _phase(self, run: Measurement) -> Phase:
        if run.errors or not run.operations:
            raise CommandError(f"{self._peer.name}: {run.errors} requests failed: {run.first_error}")
        items = OPERATIONS[run.operation].items
        worst = None if run.worst_second is None else run.worst_second * items
        return Phase(run.operations_per_s * items, run.p99_ms, worst, self._memory_bytes(), _disk_bytes(self._folder))

    def _memory_bytes(self) -> int:
        """Without mapped files: etcd maps its database, while Trizone reads its files through the same page cache."""
        try:
            sizes = [process.memory_info() for process in self._peer.target().processes.values()]
        except psutil.Error as error:
            raise CommandError(f"a process of {self._peer.name} has ended") from error
        return sum(size.rss - getattr(size, "shared", 0) for size in sizes)


def _disk_bytes(folder: Path) -> int:
    total = 0
    for path in folder.rglob("*"):
        # A compaction may have deleted it.
        with suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


@contextmanager
def started(peer: Peer, folder: Path, items: int, options: argparse.Namespace) -> Iterator[Table]:
    with ExitStack() as running:
        running.callback(peer.stop)
        peer.start(folder)
        yield Table(peer, folder, items, options)


def measure(large: Table, small: Table, seconds: float) -> Iterator[tuple[str, Phase]]:
    """The phases in order. The small table is read right after the large one, because the machine's speed varies."""
    small.fill()
    yield LOAD, large.fill()
    for title, operation, is_zipfian in PHASES:
        yield title, large.run(operation, seconds, is_zipfian=is_zipfian)
        if title == UNIFORM_READS:
            yield SMALL_READS, small.run(operation, seconds / 3)


def result_lines(results: Mapping[str, Mapping[str, Phase]]) -> list[str]:
    """A Markdown table of the phases by system, and how much of its read rate each keeps with the large table."""
    lines = ["| Phase | System | Items/s | Worst second | p99 (ms) | Memory (MB) | Disk (MB) | Ratio to etcd |"]
    lines.append("|---" * 8 + "|")
    etcd = results.get("etcd", {})
    for title in (LOAD, *(title for title, _, _ in PHASES)):
        for name, phases in results.items():
            phase = phases[title]
            worst = "–" if phase.worst_second is None else f"{phase.worst_second:,}"
            ratio = f"{phase.items_per_s / etcd[title].items_per_s:.2f}" if etcd and name != "etcd" else "–"
            sizes = f"{phase.memory_bytes / MB:,.0f} | {phase.disk_bytes / MB:,.0f}"
            lines.append(
                f"| {title} | {name} | {phase.items_per_s:,.0f} | {worst} | {phase.p99_ms:.1f} | {sizes} | {ratio} |"
            )
    for name, phases in results.items():
        large, small = phases[UNIFORM_READS].items_per_s, phases[SMALL_READS].items_per_s
        lines.append(f"{name}: uniform reads run at {large / small:.2f} of the {small:,.0f}/s of the small table")
    return lines


def compare(options: argparse.Namespace, stops: StopRequests) -> int:
    """Measure each system in turn, and print the results."""
    cache = Cache(options.cache, stops, echo)
    results: dict[str, dict[str, Phase]] = {}
    peers = {name: (SYSTEMS[name](stops, echo), SYSTEMS[name](stops, echo)) for name in options.systems}
    with cache.lock():
        for peer in (peer for pair in peers.values() for peer in pair):
            peer.install(cache)
    sizes = {name: getattr(options, name) for name in ("items", "value_bytes", "connections", "seconds")}
    echo_conditions(
        machine(OwnGenerator())
        | sizes
        | {name: large_peer.version for name, (large_peer, _) in peers.items() if large_peer.version}
    )
    if file_system_of(options.folder) == "tmpfs":
        echo(TMPFS_WARNING)
    for name, (large_peer, small_peer) in peers.items():
        with (
            tempfile.TemporaryDirectory(prefix="trizone-sustained-", dir=options.folder) as folder,
            started(large_peer, empty_folder(Path(folder), "large"), options.items, options) as large,
            started(
                small_peer, empty_folder(Path(folder), "small"), min(SMALL_TABLE_ITEMS, options.items), options
            ) as small,
        ):
            for title, phase in measure(large, small, options.seconds):
                echo(f"{name}: {title}: {phase.items_per_s:,.0f} items/s")
                results.setdefault(name, {})[title] = phase
    echo("\n".join(["", *result_lines(results)]))
    return 0


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    parser.add_argument("--items", type=int, default=2_000_000, help="default %(default)s")
    parser.add_argument("--value-bytes", type=int, default=1000, help="default %(default)s")
    parser.add_argument("--seconds", type=float, default=60, help="length of each phase (default %(default)s)")
    parser.add_argument("--connections", type=int, default=64, help="default %(default)s")
    parser.add_argument("--cache", type=Path, default=default_cache(), help="where etcd is installed")
    add_folder_option(parser)
    options = parser.parse_args(arguments)
    if min(options.items, options.seconds, options.connections) <= 0:
        parser.error("--items, --seconds and --connections must be above zero")
    if not 0 < options.value_bytes <= VALUE_BYTES_MAX:
        parser.error(f"--value-bytes must be between 1 and {VALUE_BYTES_MAX}")
    if not options.folder.is_dir():
        parser.error(f"--folder: {options.folder} is not a directory")
    return run_program(lambda stops: compare(options, stops))
