"""Search the model: `python -m simulation.model [PAIR...]`.

Called by `make model`. Exit status: 0 all properties hold, 1 a violation or an incomplete search, 2 wrong arguments.
"""

import argparse
import gc
import sys
from collections.abc import Sequence

from runtime import logs
from runtime.clock import SystemClock
from simulation.model.rules import Rules
from simulation.model.search import PAIRS, STATES_MAX, search


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m simulation.model", description="Search the model of replication.")
    parser.add_argument("pairs", nargs="*", metavar="PAIR", help=f"default: all of {', '.join(PAIRS)}")
    parser.add_argument("--states-max", type=int, default=STATES_MAX, metavar="N", help="fail after N states")
    options = parser.parse_args(arguments)
    if unknown := [pair for pair in options.pairs if pair not in PAIRS]:
        parser.error(f"unknown pair {', '.join(map(repr, unknown))}; choose from {', '.join(PAIRS)}")
    clock, status = SystemClock(), 0
    for pair in options.pairs or PAIRS:
        started = clock.monotonic()
        results = [search(bounds, Rules(), options.states_max) for bounds in PAIRS[pair]]
        failure = next((result.failure for result in results if result.failure), None)
        states, summary = sum(result.states for result in results), f"FAILED: {failure}" if failure else "ok"
        sys.stdout.write(f"{pair:12} {states:8,} states {clock.monotonic() - started:5.1f} s  {summary}\n")
        sys.stdout.flush()
        status |= failure is not None
    return status


if __name__ == "__main__":
    logs.configure(component="model", level="critical")
    gc.disable()  # a search keeps nearly every object that it allocates
    sys.exit(main(sys.argv[1:]))
