"""No test asserts an upper bound on real time: such a test fails on a busy machine, and benchmarks measure speed.

Assert the cause instead, count the work, or use a virtual clock. Print real durations with the `measured` fixture.
This check sees only the plain form, in which one function reads a real clock and bounds the difference.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

TESTS = Path(__file__).parents[1]
# The current time of a real clock minus something.
ELAPSED = re.compile(r"(?<![\w.])(time\.time|(time\.|SystemClock\.)?(monotonic|perf_counter|process_time))(_ns)?\(\) -")


def smaller_sides(condition: ast.expr) -> Iterator[ast.expr]:
    """The operands that the comparisons in `condition` bound from above."""
    for node in ast.walk(condition):
        if isinstance(node, ast.Compare):
            for left, operator, right in zip([node.left, *node.comparators], node.ops, node.comparators, strict=False):
                if isinstance(operator, ast.Lt | ast.LtE):
                    yield left
                elif isinstance(operator, ast.Gt | ast.GtE):
                    yield right


def upper_bounds(source: str) -> set[int]:
    """The line numbers of the assertions that bound elapsed time from above."""
    lines = set()
    for function in ast.parse(source).body:
        nodes = list(ast.walk(function))
        assignments = [node for node in nodes if isinstance(node, ast.Assign)]
        durations = {ast.unparse(node.targets[0]) for node in assignments if ELAPSED.search(ast.unparse(node.value))}
        for node in nodes:
            sides = map(ast.unparse, smaller_sides(node.test)) if isinstance(node, ast.Assert) else ()
            if any(side in durations or ELAPSED.search(side) for side in sides):
                lines.add(node.lineno)
    return lines


def test_no_test_asserts_a_maximum_wall_clock_duration() -> None:
    sources = {path: path.read_text(encoding="utf-8") for path in sorted(TESTS.rglob("test_*.py"))}
    timed = {path: source for path, source in sources.items() if ELAPSED.search(source)}
    assert [f"{path}:{line}" for path, source in timed.items() for line in sorted(upper_bounds(source))] == []


@pytest.mark.parametrize(
    ("body", "is_bound"),
    [
        ("assert time.monotonic() - began < 2", True),
        ("assert 1 < SystemClock.monotonic() - began <= 2", True),
        ("assert 2 > process_time() - began", True),
        ("took_s = time.perf_counter() - began; assert took_s < 2", True),
        pytest.param("assert time.monotonic() - began > 2", False, id="a lower bound"),
        pytest.param("assert clock.monotonic() - began < 2", False, id="a virtual clock"),
        pytest.param("assert time.monotonic() < deadline", False, id="a guard against hanging"),
    ],
)
def test_checker_flags_upper_bounds_on_real_time_but_not_other_time_assertions(body: str, is_bound: bool) -> None:
    assert upper_bounds(f"def test():\n    {body}") == ({2} if is_bound else set())
