"""Compare Trizone with etcd, dynalite, DynamoDB Local and moto, and evaluate its performance goals.

Installs and starts the peers, measures them in turn for several rounds with the same load, and prints medians and
ratios. It then measures the goals on separate clusters. Invariants: a peer must store what it acknowledges, and nothing
remains afterwards except the cache of installed peers.

The exit status is 0 if Trizone was measured without a failed operation, even if a goal is missed or a peer is missing.
It is 1 after a failure or Ctrl-C, and 2 for invalid arguments.
"""

import argparse
import json
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path
from typing import Any

import psutil

from benchmarks.harness.cluster import Target, file_system_of
from benchmarks.harness.program import (
    TMPFS_WARNING,
    add_folder_option,
    argument_parser,
    echo,
    echo_conditions,
    machine,
    run_program,
)
from benchmarks.harness.steady_state import overwrite
from benchmarks.load.generators import CpuMeter, Generator, Load, Measurement, OwnGenerator, WrkGenerator, warm_up_s
from benchmarks.load.requests import OPERATIONS, VALUE_CHARACTERS
from benchmarks.peers.clusters import Etcd, Trizone
from benchmarks.peers.goal_runs import GoalRuns, Plan
from benchmarks.peers.goals import GROUPS, Verdict, against_etcd, report
from benchmarks.peers.install import Cache, default_cache
from benchmarks.peers.peer import Peer, empty_folder
from benchmarks.peers.results import TRIZONE, Sample, lines, ratios, summary, table
from benchmarks.peers.servers import Dynalite, DynamoDbLocal, Moto
from local.base.errors import EXIT_FAILED, CommandError
from local.base.signals import StopRequests

PEERS: dict[str, type[Peer]] = {kind.name: kind for kind in (Trizone, Etcd, Dynalite, DynamoDbLocal, Moto)}
OTHERS = [name for name in PEERS if name != TRIZONE]


def _names(text: str, known: Sequence[str]) -> list[str]:
    if text in ("all", "none"):
        return list(known) if text == "all" else []
    names = text.split(",")
    if not set(names) <= set(known):
        raise argparse.ArgumentTypeError(f"{text!r}: known are all, none, {', '.join(known)}")
    return names


def parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argument_parser(__name__, __doc__)
    peers_help, goals_help = (
        f"all (default), none, or any of {', '.join(names)}, separated by commas" for names in (OTHERS, GROUPS)
    )
    parser.add_argument("--peers", type=lambda text: _names(text, OTHERS), default="all", help=peers_help)
    parser.add_argument("--goals", type=lambda text: _names(text, GROUPS), default="all", help=goals_help)
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each peer (default 3)")
    parser.add_argument("--seconds", type=float, default=5.0, help="length of each run (default 5)")
    parser.add_argument("--connections", type=int, default=64, help="default 64")
    parser.add_argument("--items", type=int, default=10_000, help="number of items (default 10000)")
    parser.add_argument(
        "--many-items", type=int, default=1_000_000, help="items for the goal `million` (default 1000000)"
    )
    parser.add_argument(
        "--overwrites", type=int, default=0, help="puts that Trizone and etcd get before they are measured (default 0)"
    )
    parser.add_argument(
        "--apart", action="store_true", help="start each peer afresh for its measurement, and run it alone"
    )
    parser.add_argument(
        "--generator", choices=("wrk", "own"), default="wrk", help="own uses much more CPU than wrk (the default)"
    )
    parser.add_argument(
        "--cache", type=Path, default=default_cache(), help="where the peers are installed (default %(default)s)"
    )
    add_folder_option(parser)
    parser.add_argument("--json", type=Path, metavar="FILE", help="also write the results to this file")
    options = parser.parse_args(arguments)
    if min(options.rounds, options.seconds, options.connections, options.items, options.many_items) <= 0:
        parser.error("rounds, seconds, connections and items must be above zero")
    if options.overwrites < 0:
        parser.error("overwrites must not be negative")
    return options


def memory_bytes(target: Target) -> int:
    """The resident memory of all of a peer's processes. Raises CommandError if one has exited."""
    try:
        return sum(process.memory_info().rss for process in target.processes.values())
    except psutil.Error as error:
        raise CommandError(f"a process has ended: {error}") from error


class Comparison:
    """Runs a comparison, and collects its measurements, verdicts and failed peers."""

    def __init__(self, options: argparse.Namespace, folder: Path, generator: Generator, stops: StopRequests) -> None:
        self._options = options
        self._folder = folder
        self._generator = generator
        self._stops = stops
        self._peers = {name: PEERS[name](stops, echo) for name in (TRIZONE, *options.peers)}
        # For each peer that is measured, the stack that stops it.
        self._running: dict[str, ExitStack] = {}
        self.samples: list[Sample] = []
        self.missing: dict[str, str] = {}
        self.verdicts: list[Verdict] = []

    @property
    def titles(self) -> dict[str, str]:
        return {name: peer.title for name, peer in self._peers.items()}

    def describe_peers(self) -> dict[str, dict[str, str]]:
        """The peers' descriptions for the JSON report."""
        return {
            name: {
                "title": peer.title,
                "version": peer.version,
                "keeps": peer.durability,
                "missing": self.missing.get(name, ""),
            }
            for name, peer in self._peers.items()
        }

    def install(self, cache: Cache) -> None:
        """Install the peers, and leave out those that fail."""
        for name, peer in self._peers.items():
            try:
                peer.install(cache)
            except CommandError as error:
                self._leave_out(name, f"could not be installed: {error}")

    def _leave_out(self, name: str, reason: str) -> None:
        self.missing[name] = reason
        echo(f"{name}: {reason}")

    def run(self) -> None:
        """Run all rounds, and stop every peer."""
        with ExitStack() as all_peers:
            installed = [name for name in self._peers if name not in self.missing]
            for name in installed:
                self._running[name] = all_peers.enter_context(ExitStack())
                if not self._options.apart:
                    self._try_round(name, 0)
            for number in range(1, self._options.rounds + 1):
                # Start each round with a different peer, so that a drift in the machine's speed affects all alike.
                shift = (number - 1) % len(installed)
                for name in installed[shift:] + installed[:shift]:
                    if name not in self.missing:
                        self._try_round(name, number)

    def _try_round(self, name: str, number: int) -> None:
        """Start the peer in round 0, and measure it in later rounds. After an error, it is left out."""
        running = self._running[name]
        try:
            if number == 0 or self._options.apart:
                self._start(self._peers[name], running)
            if number:
                self._measure(self._peers[name], number)
            if self._options.apart:
                running.close()
        except CommandError as error:
            self._leave_out(name, f"{'failed' if number else 'did not start'}: {error}")
            running.close()

    def _start(self, peer: Peer, running: ExitStack) -> None:
        echo(f"starting {peer.title}")
        # Register this first, because a peer that fails to start may already have processes.
        running.callback(peer.stop)
        peer.start(empty_folder(self._folder, peer.name))
        items, puts = self._options.items, self._options.overwrites
        peer.load(items)
        # The other peers would need many minutes for these puts.
        if puts and peer.name in (TRIZONE, "etcd"):
            echo(f"{peer.name}: overwriting the items with {puts:,} puts")
            generator = peer.generator or self._generator
            overwrite(peer.target(), generator, self._stops, puts=puts, items=items, dialect=peer.dialect)

    def _measure(self, peer: Peer, number: int) -> None:
        peer.verify()
        for name in peer.operations:
            target = peer.target()
            self._load(peer, target, name, warm_up_s(self._options.seconds), CpuMeter({}))
            meter = CpuMeter(target.processes)
            measured = self._load(peer, target, name, self._options.seconds, meter)
            self.samples.append(Sample(peer.name, number, measured, memory_bytes(peer.target())))
            failed = f", {measured.errors} errors: {measured.first_error}" if measured.errors else ""
            title = OPERATIONS[name].title
            echo(f"round {number}, {peer.name}: {title} {measured.operations_per_s:,.0f}/s{failed}")
        peer.verify()

    def _load(self, peer: Peer, target: Target, name: str, seconds: float, meter: CpuMeter) -> Measurement:
        options = self._options
        operation = OPERATIONS[name]
        load = Load(
            target.host, target.port, operation, options.connections, options.items, seconds, dialect=peer.dialect
        )
        return (peer.generator or self._generator).run(load, meter, self._stops)

    def measure_goals(self) -> None:
        """Measure the selected goals."""
        options, results = self._options, lines(self.samples)
        if "etcd" in options.goals:
            reason = self.missing.get("etcd", "" if "etcd" in options.peers else "etcd was left out")
            self.verdicts += against_etcd(results, reason)
        rest = [group for group in options.goals if group != "etcd"]
        peaks = {
            name: {line.operation: line.operations_per_s for line in results if line.peer == name and line.is_valid}
            for name in (TRIZONE, "etcd")
        }
        plan = Plan(
            folder=self._folder,
            seconds=options.seconds,
            rounds=options.rounds,
            connections=options.connections,
            items=options.items,
            many_items=options.many_items,
            overwrites=options.overwrites,
            peaks=peaks[TRIZONE],
            etcd_peaks=peaks["etcd"],
        )
        if rest:
            self.verdicts += GoalRuns(plan, self._generator, self._stops, echo, self._peers.get("etcd")).measure(rest)

    def print_results(self) -> None:
        """Print the table and the verdicts of everything that has been measured."""
        if self.samples or self.missing:
            echo("")
            for peer in self._peers.values():
                if peer.name not in self.missing:
                    echo(f"{f'{peer.title} {peer.version}'.strip()}: an acknowledged write has {peer.durability}")
            for text in table(lines(self.samples), self.titles, self.missing):
                echo(text)
            for text in summary(lines(self.samples), "etcd"):
                echo(text)
        if self.verdicts:
            echo("")
            for text in report(self.verdicts):
                echo(text)

    def exit_status(self) -> int:
        """0 if Trizone completed all rounds without an error."""
        ours = [sample.measured for sample in self.samples if sample.peer == TRIZONE]
        is_complete = (
            len(ours) == self._options.rounds * len(self._peers[TRIZONE].operations) and TRIZONE not in self.missing
        )
        return 0 if is_complete and not any(result.errors for result in ours) else EXIT_FAILED


def environment(options: argparse.Namespace, generator: Generator) -> dict[str, Any]:
    """The conditions of the measurement."""
    return {
        **machine(generator),
        "file_system": file_system_of(options.folder),
        "side_by_side": not options.apart,
        "rounds": options.rounds,
        "seconds": options.seconds,
        "connections": options.connections,
        "items": options.items,
        "overwrites": options.overwrites,
        "value_bytes": VALUE_CHARACTERS,
    }


def write_json(path: Path, conditions: dict[str, Any], run: Comparison) -> None:
    """Write the results so far."""
    results = lines(run.samples)
    everything = {
        "environment": conditions,
        "peers": run.describe_peers(),
        "medians": [asdict(result) for result in results],
        "ratios": ratios(results),
        "goals": [result.to_json() for result in run.verdicts],
        "visits": [sample.to_json() for sample in run.samples],
    }
    path.write_text(json.dumps(everything, indent=2) + "\n", encoding="utf-8")


def compare(options: argparse.Namespace, folder: Path, stops: StopRequests) -> int:
    """Run the comparison and the goals, and return the exit status."""
    cache = Cache(options.cache, stops, echo)
    with cache.lock():
        generator = (
            WrkGenerator(cache.load_generator("wrk"), threads=1) if options.generator == "wrk" else OwnGenerator()
        )
        conditions = environment(options, generator)
        echo_conditions(conditions)
        if conditions["file_system"] == "tmpfs":
            echo(TMPFS_WARNING)
        run = Comparison(options, folder, generator, stops)
        try:
            run.install(cache)
            run.run()
            run.measure_goals()
        finally:
            run.print_results()
            if options.json is not None:
                write_json(options.json, conditions, run)
    return run.exit_status()


def main(arguments: Sequence[str]) -> int:
    options = parse(arguments)

    def program(stops: StopRequests) -> int:
        options.folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="trizone-peers-", dir=options.folder) as folder:
            return compare(options, Path(folder), stops)

    return run_program(program)
