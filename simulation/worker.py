"""The worker process of simulation.batch.pool. Reads seeds from standard input and writes one line of JSON for each.

It exits when its input ends, so it cannot outlive its parent. An exception in a run fails only that seed.
"""

import gc
import signal
import sys
import traceback

from runtime import logs
from simulation.batch.kinds import MATRIX, PAIRS, kind_of
from simulation.batch.outcome import SeedOutcome, outcome_of
from simulation.matrix.run import run_number
from simulation.run import run_seed


def run(seed: int, *, only: str = "", splits: bool | None = None) -> SeedOutcome:
    """Run one seed. An exception in the simulation itself is reported as a violation."""
    try:
        if only in (MATRIX, PAIRS):
            return run_number(seed, is_pair=only == PAIRS)
        return outcome_of(run_seed(seed, only=only, splits=splits))
    except Exception:
        return SeedOutcome(seed=seed, violation=f"the simulation crashed:\n{traceback.format_exc()}")


def main() -> None:
    """Serve until the input ends. The optional arguments are the kind of run and the value of --splits."""
    # Ctrl-C reaches the whole process group. Leave it to the parent to stop this worker.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # To see the nodes' log events, replay the seed with its trace.
    logs.configure(component="simulation", level="critical")
    # A run creates few reference cycles, so collect garbage once between runs instead of repeatedly during them.
    gc.freeze()
    gc.disable()
    only, splits = (*sys.argv[1:], "", "")[:2]
    for line in sys.stdin:
        seed = int(line)
        outcome = run(seed, only=kind_of(seed, only), splits=bool(int(splits)) if splits else None)
        sys.stdout.buffer.write(outcome.line())
        sys.stdout.buffer.flush()
        gc.collect()


if __name__ == "__main__":
    main()
