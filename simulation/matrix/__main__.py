"""The command behind `make matrix` and `make pairs`: runs the cases on all cores, and prints how to replay failures.

A run without filters also rewrites its table in the manual. The exit status is 1 if any run failed.
"""

import argparse
import sys
from pathlib import Path

from local.base.processes import usable_cores
from runtime import logs
from runtime.plurals import counted
from simulation.__main__ import EXIT_FAILURE, EXIT_INTERRUPTED, write
from simulation.base.trace import Trace
from simulation.batch.kinds import MATRIX, PAIRS
from simulation.batch.outcome import SeedOutcome
from simulation.batch.pool import Pool
from simulation.matrix.activities import ACTIVITIES
from simulation.matrix.cases import DAX, Case, cases, pair_cases
from simulation.matrix.faults import FAULTS
from simulation.matrix.run import run_case
from simulation.matrix.tables import matrix_table, pairs_table, with_table

PAGE = Path(__file__).resolve().parents[2] / "docs" / "chaos" / "operating_under_fault.md"


def _describe(case: Case, outcome: SeedOutcome) -> str:
    options = " ".join(f"{name.upper()}={value}" for name, value in _filters(case).items())
    command = "pairs" if len(case.faults) > 1 else "matrix"
    return f"FAILED: {outcome.violation}\nrepeat with: make {command} {options} SEED={case.seed} TRACE=1"


def _filters(case: Case) -> dict[str, str]:
    """Return the value of each option that selects the case."""
    names, victims, delays_ms = zip(*case.faults, strict=True)
    return {
        "activity": case.activity,
        "fault": "+".join(names),
        "victim": "+".join(map(",".join, victims)),
        "delay": "+".join(map(str, delays_ms)),
        "start": str(case.start),
    }


def main(arguments: list[str], page: Path = PAGE) -> int:
    """Run the selected cases, and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m simulation.matrix", description="Run faults against activities.")
    parser.add_argument("--activity", choices=(*ACTIVITIES, DAX), help="run only this activity")
    parser.add_argument("--pairs", action="store_true", help="inject two faults; join their filters with +")
    parser.add_argument("--fault", help=f"run only this fault: {', '.join(FAULTS)}")
    parser.add_argument("--victim", help="run only this victim, such as n1 or n1,n2")
    parser.add_argument("--delay", help="run only this delay in milliseconds, which is 0 unless the fault is slow")
    parser.add_argument("--start", help="run only this start, a percentage of the activity's steps")
    parser.add_argument("--seed", type=int, default=1, help="seed, which also shifts the faults' starts (default 1)")
    parser.add_argument("--trace", action="store_true", help="run in this process, and print the event traces")
    options = parser.parse_args(arguments)
    everything, table = (
        (pair_cases(options.seed), pairs_table) if options.pairs else (cases(options.seed), matrix_table)
    )
    selected = {
        options.seed * len(everything) + index: case
        for index, case in enumerate(everything)
        if all(getattr(options, name) in (None, value, *value.split("+")) for name, value in _filters(case).items())
    }
    if not selected:
        parser.error("no run matches these filters")
    outcomes: dict[Case, SeedOutcome] = {}
    with Pool(0 if options.trace else min(usable_cores(), len(selected)), [PAIRS if options.pairs else MATRIX]) as pool:
        results = map(_replay, selected.values()) if options.trace else pool.run(iter(selected), lambda: True)
        for case, outcome in zip(selected.values(), results, strict=True):
            if not outcomes or case.activity != next(reversed(outcomes)).activity:
                write(f"--- {case.activity}")
            outcomes[case] = outcome
            if outcome.violation:
                write(_describe(case, outcome))
    failed = sum(bool(one.violation) for one in outcomes.values())
    write(f"{table(outcomes)}{counted(len(outcomes), 'run')}: {failed} failed")
    if len(selected) == len(everything):
        page.write_text(with_table(page.read_text(encoding="utf-8"), table(outcomes)), encoding="utf-8")
    return EXIT_FAILURE if failed else 0


def _replay(case: Case) -> SeedOutcome:
    outcome = run_case(case, trace := Trace())
    write("\n".join(map(str, trace.lines)))
    return outcome


if __name__ == "__main__":
    # The trace already contains the nodes' log events.
    logs.configure(component="simulation", level="critical")
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(EXIT_INTERRUPTED)
