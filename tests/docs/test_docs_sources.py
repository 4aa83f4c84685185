"""Comments, settings and pages cite only files, decision records and invariants that are in the repository."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
TEXTS = (".md", ".proto", ".py", ".sh", ".toml", ".yaml", ".yml", "Makefile", "Dockerfile")
DOCS_DIRECTORIES = (ROOT / "docs", *(ROOT / "docs").glob("*/"))
# Pages that tests create, and the generic name of package overviews.
MADE_UP = re.compile(r"^(a|page|OVERVIEW)\.md$")
PAGE = re.compile(r"(?<![\w/.:-])(?:[\w.-]+/)*[\w-]+\.md\b")
RECORD = re.compile(r"\bdecisions?[ /](\d{4})")
INVARIANT = re.compile(r"\binvariants? (\d+)", re.IGNORECASE)
# Planning documents and issues, which readers of the repository cannot see.
ELSEWHERE = re.compile(r"\bDESIGN\b|\bshared/reference\b|\b[Ii]ssue #?\d")


def texts() -> Iterator[tuple[str, str]]:
    """Every text file that git tracks, except this one. In a source archive, which has no git, every text file."""
    listed = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=False)
    names = listed.stdout.splitlines() or [
        str(path.relative_to(ROOT)) for path in ROOT.rglob("*") if not path.relative_to(ROOT).parts[0].startswith(".")
    ]
    for name in names:
        path = ROOT / name
        if name.endswith(TEXTS) and path.is_file() and path != Path(__file__):
            yield name, path.read_text(encoding="utf-8")


def page_exists(source: str, name: str) -> bool:
    """Whether the page exists relative to the root, to the file that cites it, or to a directory of docs/."""
    places = (ROOT, (ROOT / source).parent, *DOCS_DIRECTORIES)
    return bool(MADE_UP.match(name)) or any((place / name).exists() for place in places)


def lines_with(word: str, text: str) -> str:
    """The lines that contain `word` in any case. Searching only these is much faster than searching the whole text."""
    if word not in text.lower():
        return ""
    return "\n".join(line for line in text.splitlines() if word in line.lower())


def missing_in(source: str, text: str, invariants: set[str]) -> Iterator[str]:
    """The references in one file that do not resolve within the repository."""
    yield from (match.group() for match in ELSEWHERE.finditer(text))
    cited = INVARIANT.finditer(lines_with("invariant", text))
    yield from (match.group() for match in cited if match.group(1) not in invariants)
    yield from (name for name in PAGE.findall(lines_with(".md", text)) if not page_exists(source, name))
    for number in RECORD.findall(lines_with("decision", text)):
        if not list((ROOT / "docs" / "decisions").glob(f"{number}_*.md")):
            yield f"decision {number}"


def test_cited_doc_pages_decision_records_and_invariants_all_exist() -> None:
    architecture = (ROOT / "docs" / "development" / "architecture.md").read_text(encoding="utf-8")
    section = architecture.partition("\n## Invariants\n")[2].partition("\n## ")[0]
    invariants = set(re.findall(r"^(\d+)\. ", section, re.MULTILINE))
    assert invariants, "docs/development/architecture.md has the invariants that comments cite"
    found = [f"{name}: {missing}" for name, text in texts() for missing in missing_in(name, text, invariants)]
    assert found == []


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        ("invariant 2", []),
        ("Invariant 12", ["Invariant 12"]),
        ("docs/decisions/9999", ["decision 9999"]),
        ("see docs/nowhere.md", ["docs/nowhere.md"]),
        ("see docs/development/architecture.md", []),
        ("as DESIGN says", ["DESIGN"]),
        ("since issue 7", ["issue 7"]),
    ],
)
def test_reference_to_a_missing_document_is_detected(text: str, missing: list[str]) -> None:
    assert list(missing_in("node/hosting/host.py", text, {"1", "2"})) == missing
