"""Measure the speed of the linearizability checkers.

Each case checks valid histories from a fixed seed, and then the same ones with an anomaly at the end, which forces a
search to try everything.
"""

import random
import time
from collections import Counter
from collections.abc import Sequence

from benchmarks.harness.program import argument_parser
from testbed.histories.linearizability import CheckResult, check_linearizability
from testbed.histories.records import Action, Call
from testbed.histories.search import search
from testbed.histories.single_copy import COUNTER, LIST, REGISTER_WITHOUT_DELETE, Shape, mutations, single_copy

SEED = 1
# For each case, the workload and a divisor for its number of calls.
CASES = {
    "registers, 8 clients, 1,000 calls a key": (Shape(calls=1000, unknown_share=0.02), 1),
    "one register, 32 clients, 5,000 calls a key": (Shape(clients=32, calls=5000), 1),
    "the same without deletions": (Shape(actions=REGISTER_WITHOUT_DELETE, clients=32, calls=5000), 1),
    "a counter, 32 clients, 5,000 calls a key": (Shape(actions=COUNTER, clients=32, calls=5000), 1),
    "a list, 32 clients, 1,000 calls a key": (Shape(actions=LIST, clients=32, calls=1000), 1),
    "search: 20 values written again, 4 clients": (
        Shape(actions=(Action.READ, Action.PUT, Action.SWAP_IF), clients=4, calls=200, values=20),
        10,
    ),
}


def measure(name: str, histories: list[list[Call]], *, by_search: bool = False) -> None:
    """Check all histories, and print the calls per second and the verdicts."""
    began = time.perf_counter()
    results: list[CheckResult] = [search(calls) if by_search else check_linearizability(calls) for calls in histories]
    seconds = time.perf_counter() - began
    calls = sum(map(len, histories))
    verdicts = Counter(result.verdict.name for result in results)
    print(f"{name:62} {calls:7} calls {seconds:7.2f} s {calls / seconds:9.0f} calls/s  {dict(verdicts)}", flush=True)


def main(arguments: Sequence[str]) -> int:
    """Judge about CALLS calls (100,000) of each case."""
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("calls", nargs="?", type=int, default=100_000, help="calls per case (default %(default)s)")
    total_calls = parser.parse_args(arguments).calls
    for name, (shape, divisor) in CASES.items():
        rng = random.Random(SEED)
        histories = [single_copy(rng, shape, f"k{key}") for key in range(max(1, total_calls // divisor // shape.calls))]
        measure(name, histories)
        measure("  with a lie at the end", [next(iter(mutations(rng, calls).values())) for calls in histories])
        if "8 clients" in name:
            measure("  by the search of Wing, Gong and Lowe", histories, by_search=True)
    return 0
