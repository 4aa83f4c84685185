"""docs/reference/divergence.md names a test for every difference, and the test exists."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
DOCUMENT = ROOT / "docs" / "reference" / "divergence.md"
# A link in the last column of a table: [test](../path "function").
REFERENCE = re.compile(r'\[test\]\(\.\./\.\./(tests/[\w/]+\.py) "(\w+)"\)')


def rows() -> list[str]:
    """The rows of all tables, without their headers and separator lines."""
    lines = [line for line in DOCUMENT.read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    return [line for line in lines if not re.match(r"\|(-|\s|\|)+$", line) and not line.endswith("| Test |")]


@cache
def functions_in(path: Path) -> set[str]:
    nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    return {node.name for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)}


@pytest.mark.parametrize("row", rows(), ids=[row.split("|")[1].strip()[:60] for row in rows()])
def test_each_documented_difference_links_to_an_existing_test(row: str) -> None:
    found = REFERENCE.findall(row.rstrip("| ").rpartition("|")[2])
    assert found, f"no test is named: {row}"
    for path, name in found:
        assert name in functions_in(ROOT / path), f"{path}::{name}"


def test_every_divergence_test_is_linked_from_the_document() -> None:
    known = functions_in(Path(__file__).with_name("test_divergence_known.py"))
    pinned = {name for name in known if name.startswith("test_")}
    assert pinned <= {name for _, name in REFERENCE.findall(DOCUMENT.read_text(encoding="utf-8"))}


def test_features_that_are_merely_off_by_default_are_not_listed_as_unsupported() -> None:
    section = DOCUMENT.read_text(encoding="utf-8").partition("\n## Not supported\n")[2].partition("\n## ")[0]
    assert REFERENCE.search(section)
    assert re.findall(r"by_default|secure|turn it on", section) == []


def aws_checks() -> list[list[str]]:
    lines = Path(__file__).with_name("aws_checks.tsv").read_text(encoding="utf-8").splitlines()
    return [line.split("\t") for line in lines if not line.startswith("#")]


def test_comparison_gives_the_counts_of_the_aws_checks() -> None:
    results = [result for _, result, *_ in aws_checks()]
    agreeing, runnable = results.count("agrees"), len(results) - results.count("needs another service")
    text = " ".join((DOCUMENT.parents[1] / "comparison.md").read_text(encoding="utf-8").split())
    assert f"{len(results):,} DynamoDB checks" in text
    assert f"{agreeing:,} of the other {runnable:,} ({agreeing / runnable:.1%})" in text


def test_each_aws_check_that_differs_names_a_documented_difference() -> None:
    checks = aws_checks()
    assert len({name for name, *_ in checks}) == len(checks)
    assert {result for _, result, *_ in checks} == {"agrees", "differs", "needs another service"}
    documented = {name for _, name in REFERENCE.findall(DOCUMENT.read_text(encoding="utf-8"))}
    assert {row[2] for row in checks if row[1] == "differs"} <= documented
