"""The command behind `make sim`: runs many seeds on all cores, or replays one seed and prints its trace.

The exit status is 0 if every seed passed, 1 after a violation, an undecided history or too few seeds, 2 for invalid
arguments and 130 after Ctrl-C. A failure prints the command that reproduces it.
"""

import argparse
import itertools
import sys
from collections import Counter

from rich.console import Console

from local.base.processes import usable_cores
from runtime import compiled, logs
from runtime.clock import SystemClock
from runtime.plurals import counted
from simulation.base.situations import NAMES, describe_counts
from simulation.base.trace import Trace
from simulation.batch.kinds import ALL, CORE, MIXED, ORDINARY, ROTATION, SHARES_OF_ALL, SHARES_OF_SOAK, SPECIAL, kind_of
from simulation.batch.outcome import Totals, describe, outcome_of
from simulation.batch.pool import Pool
from simulation.batch.progress import Bar, Lines, ProgressDisplay
from simulation.report import Report
from simulation.run import run_seed

EXIT_FAILURE = 1
EXIT_INTERRUPTED = 130


def _repeat_with(seed: int, only: str, splits: str) -> str:
    options = (f" {only.upper()}=1" if only else "") + (f" SPLITS={splits}" if splits else "")
    return f"repeat with: make sim SEED={seed}{options}"


def explain(
    report: Report, *, group: int | None = None, key: str | None = None, only: str = "", splits: str = ""
) -> str:
    lines = report.trace.filter(group=group, key=key) if report.trace is not None else []
    trace = "\n".join(map(str, lines))
    return f"{trace}\n{report.knobs}\n{report.violation or 'no violation'}\n{_repeat_with(report.seed, only, splits)}"


def write(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def replay(seed: int, group: int | None, key: str | None, only: str, splits: str) -> int:
    """Run one seed in this process and print its trace. Returns the exit status."""
    # The trace already contains the nodes' log events.
    logs.configure(component="simulation", level="critical")
    report = run_seed(seed, Trace(), only=only, splits=bool(int(splits)) if splits else None)
    write(explain(report, group=group, key=key, only=only, splits=splits))
    outcome = outcome_of(report)
    write(describe(outcome))
    return 0 if outcome.is_good else EXIT_FAILURE


def run_many(options: argparse.Namespace) -> int:
    """Run the requested batches of seeds in worker processes. Returns the exit status."""
    situations = Counter[str]()
    failures: list[str] = []
    if options.only != ALL:
        return _run_batch(options, options.only, options.seconds, situations, failures)
    statuses = []
    for only, share in (SHARES_OF_SOAK if options.soak else SHARES_OF_ALL).items():
        write(f"--- {only} runs")
        statuses.append(_run_batch(options, only, options.seconds and share * options.seconds, situations, failures))
    write(f"--- seeds in which a rare situation occurred\n{describe_counts(situations)}")
    if failures:
        write("\n".join([f"--- {counted(len(failures), 'failed seed')}", *failures]))
    if options.soak and (missing := [name for name in NAMES if not situations[name]]):
        write(f"never occurred: {', '.join(missing)}")
        return EXIT_FAILURE
    return max(statuses)


def _run_batch(
    options: argparse.Namespace, only: str, seconds: float | None, situations: Counter[str], failures: list[str]
) -> int:
    """Run one batch of seeds, adding to `situations` and `failures`. Returns the exit status."""
    count: int = options.seeds if options.seeds is not None else (sys.maxsize if seconds else 100)
    first: int = options.first
    monotonic = SystemClock.monotonic
    console = Console()
    display: ProgressDisplay = Bar(console, count, seconds) if console.is_terminal else Lines(write)
    totals = Totals()
    last = first
    started_at = monotonic()

    # A mixed batch covers every kind of run once, however slow the machine is.
    seeds_min = len(ROTATION) if only == MIXED else 0
    begun = itertools.count()

    def may_begin() -> bool:
        return next(begun) < seeds_min or seconds is None or monotonic() - started_at < seconds

    with Pool(options.processes, [only, options.splits]) as pool, display:
        for outcome in pool.run(iter(range(first, first + count)), may_begin):
            totals.add(outcome)
            last = outcome.seed
            if not outcome.is_good:
                why = outcome.violation or "a history was too large to check"
                kind = kind_of(outcome.seed, only)
                failures.append(f"{why}\n{_repeat_with(outcome.seed, kind, options.splits)}")
                display.print(f"{describe(outcome)}\n{failures[-1]}")
            display.advance(totals.seeds, totals.violations, monotonic() - started_at)
    elapsed_s = monotonic() - started_at
    situations.update(totals.situations)
    if only == MIXED:
        kinds = Counter(kind_of(seed, MIXED) for seed in range(first, first + totals.seeds))
        write("seeds by kind: " + ", ".join(f"{kinds[kind]} {kind or 'ordinary'}" for kind in (ORDINARY, *SPECIAL)))
    left_out = f" of {count} (time limit reached)" if seconds and options.seeds and totals.seeds < count else ""
    write(
        f"{counted(totals.seeds, 'seed')}{left_out} ({first} to {last}), {counted(totals.violations, 'violation')}, "
        f"{elapsed_s:.1f} s on {counted(options.processes, 'process', 'processes')}, "
        f"{totals.seeds / elapsed_s:.2f} seeds/s: {totals}; "
        f"{compiled.form_of_children()}, digest {totals.digest}"
    )
    # A batch that skipped a kind of run, or ran no seed at all, must not pass.
    if totals.seeds < seeds_min:
        write(f"too few seeds: at least {seeds_min} are needed to cover every kind of run")
        return EXIT_FAILURE
    return 0 if totals.seeds and totals.good == totals.seeds else EXIT_FAILURE


def parse(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line. Exits with status 2 if the arguments are invalid."""
    parser = argparse.ArgumentParser(
        prog="python -m simulation", description="Run seeded simulations of a cluster in virtual time."
    )
    parser.add_argument("--seed", type=int, help="single seed to run in this process, printing its event trace")
    parser.add_argument("--key", help="key to limit the trace to (requires --seed)")
    parser.add_argument("--group", type=int, help="Raft group to limit the trace to (requires --seed)")
    parser.add_argument("--seeds", type=int, help="number of seeds (default 100, or unlimited with --seconds)")
    parser.add_argument("--first", type=int, default=1, help="first seed (default 1)")
    parser.add_argument("--seconds", type=float, help="seconds after which no new seed starts (default: no limit)")
    only = parser.add_mutually_exclusive_group()
    batches = {
        MIXED: "alternate between ordinary runs and all the kinds above",
        CORE: "simulate only nodes, in very short runs",
        ALL: "run --core and then --mixed, and count rare situations",
    }
    for name, about in (SPECIAL | batches).items():
        only.add_argument(f"--{name}", dest="only", action="store_const", const=name, default="", help=about)
    parser.add_argument(
        "--splits", choices=("0", "1"), default="", help="1 splits partitions in every seed, 0 in none (default: half)"
    )
    parser.add_argument("--soak", action="store_true", help="fail if a rare situation never occurs (requires --all)")
    parser.add_argument(
        "--processes", type=int, default=usable_cores(), help="number of worker processes (default: one per core)"
    )
    options = parser.parse_args(arguments)
    if options.seed is None and (options.key is not None or options.group is not None):
        parser.error("--key and --group require --seed")
    if options.soak and options.only != ALL:
        parser.error("--soak requires --all")
    if options.seed is not None and options.only == ALL:
        parser.error("--seed needs one kind of run; a violation prints the command that repeats it")
    if options.processes < 1:
        parser.error("--processes must be at least 1")
    if options.seeds is not None and options.seeds < 1:
        parser.error("--seeds must be at least 1")
    if options.seconds is not None and not options.seconds > 0:
        parser.error("--seconds must be greater than 0")
    return options


def main(arguments: list[str]) -> int:
    options = parse(arguments)
    try:
        if options.seed is not None:
            return replay(options.seed, options.group, options.key, kind_of(options.seed, options.only), options.splits)
        return run_many(options)
    except KeyboardInterrupt:
        write("stopped")
        return EXIT_INTERRUPTED


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
