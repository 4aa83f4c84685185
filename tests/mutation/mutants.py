"""Mutation testing: changes one condition of the replication code at a time, and reports which check catches it.

`make mutants` runs it in a separate environment, which has cosmic-ray. Each mutant is made in an uncompiled copy of the
last commit, and is checked with core seeds and then with the unit tests. The exit status is 1 if a mutant survives.
"""

import argparse
import difflib
import os
import random
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from threading import Timer

from cosmic_ray.ast import ast_nodes, get_ast_from_path
from cosmic_ray.mutating import mutate_code
from cosmic_ray.plugins import get_operator

ROOT = Path(__file__).parents[2]
SOURCES = ("replication/**/*.py", "node/hosting/placement.py", "node/machine/splits.py", "node/storage/shared_*.py")
COMPARISONS = ("Eq_NotEq", "NotEq_Eq", "Lt_LtE", "LtE_Lt", "Gt_GtE", "GtE_Gt", "Is_IsNot", "IsNot_Is")
OPERATORS = (
    *("ReplaceAndWithOr", "ReplaceOrWithAnd", "ReplaceUnaryOperator_Delete_Not"),
    *(f"ReplaceComparisonOperator_{change}" for change in COMPARISONS),
)
NODE_TESTS = ("moves", "lost_writes", "replicas", "splits", "shared_rows", "heartbeats", "strong_reads")
TESTS = ("tests/replication", *(f"tests/node/test_node_{part}.py" for part in NODE_TESTS))
# A check that takes longer is in an endless loop.
TIMEOUT_S = 600


def all_mutants():
    for path in sorted(path for pattern in SOURCES for path in ROOT.glob(pattern)):
        nodes = list(ast_nodes(get_ast_from_path(path)))
        for name in OPERATORS:
            operator = get_operator(f"core/{name}")()
            places = sum(len(list(operator.mutation_positions(node))) for node in nodes)
            yield from ((path.relative_to(ROOT), operator, occurrence) for occurrence in range(places))


def fails(python, copy, *arguments):
    """Run a module in the copy, and kill it at its first violation."""
    environment = {**os.environ, "PYTHONPATH": str(copy), "PYTHONDONTWRITEBYTECODE": ""}
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with subprocess.Popen([python, "-m", *arguments], cwd=copy, env=environment, process_group=0, **output) as process:
        stop = partial(os.killpg, process.pid, signal.SIGKILL)
        timer = Timer(TIMEOUT_S, stop)
        timer.start()
        if any("VIOLATION" in line for line in process.stdout):
            stop()
        timer.cancel()
    return process.returncode != 0


def check_mutant(options, mutant):
    """Print and return the outcome for a mutant. With `mutant=None`, the unchanged code is checked."""
    with tempfile.TemporaryDirectory() as copy:
        subprocess.run(["git", "clone", "--quiet", "--shared", ROOT, copy], check=True)
        change = "the unchanged code"
        if mutant is not None:
            path, operator, occurrence = mutant
            original = Path(copy, path).read_text()
            Path(copy, path).write_text(mutated := mutate_code(original, operator, occurrence))
            lines = difflib.unified_diff(original.splitlines(), mutated.splitlines(), n=0, lineterm="")
            change = "\n    ".join((str(path), *list(lines)[2:]))
        seeds = ("--core", "--seeds", str(options.seeds), "--first", str(options.first), "--processes", "1")
        if fails(options.python, copy, "simulation", *seeds):
            outcome = "caught by a seed"
        elif fails(options.python, copy, "pytest", "-xq", "-m", "not slow and not cluster", *TESTS):
            outcome = "caught by a test"
        else:
            outcome = "survived"
    print(f"{outcome}: {change}", flush=True)
    return outcome


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--python", required=True, help="the Python that runs the checks")
    parser.add_argument("--count", type=int, default=100, help="number of mutants (default 100)")
    parser.add_argument("--seeds", type=int, default=50, help="number of core seeds for each (default 50)")
    parser.add_argument("--first", type=int, default=1, help="first seed, which also picks the mutants (default 1)")
    options = parser.parse_args()
    mutants = list(all_mutants())
    sample = random.Random(options.first).sample(mutants, min(options.count, len(mutants)))
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        outcomes = pool.map(partial(check_mutant, options), [None, *sample])
        if next(outcomes) != "survived":
            pool.shutdown(cancel_futures=True)
            sys.exit("the checks fail even without a mutant")
        counts = Counter(outcomes)
    print(f"{len(sample)} of {len(mutants)} mutants:", ", ".join(f"{count} {what}" for what, count in counts.items()))
    sys.exit(1 if counts["survived"] else 0)


if __name__ == "__main__":
    main()
