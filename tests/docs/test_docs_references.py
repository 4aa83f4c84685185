"""The files, links, make targets, metrics, classes and methods that the documents mention exist."""

import re
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PACKAGES = (
    *("access", "dynamo", "node", "replication", "router", "runtime", "server", "services", "topology", "wire"),
    *("benchmarks", "chaos", "cli", "console", "dax", "deploy", "load", "local", "scripts", "simulation", "testbed"),
)
DOCUMENTS = sorted(
    [ROOT / name for name in ("README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")]
    + list((ROOT / "docs").rglob("*.md"))
    + [path for package in PACKAGES for path in (ROOT / package).rglob("OVERVIEW.md")]
)
LINK = re.compile(r"\]\(([^)#\s]+)(?:#[^)\s]*)?(?: \"[^\"]*\")?\)")
FILE = re.compile(r"`([\w/.-]+\.(?:py|md|yaml|proto|lua|csv|toml))`")
DIRECTORY = re.compile(r"`([\w/-]+/)`")
MEMBER = re.compile(r"`([A-Z]\w*[a-z]\w*)\.(_?\w+)`")
TARGET = re.compile(r"`make ([a-z-]+)")
METRIC = re.compile(r"`(trizone_\w+)")
# Paths that are not in the repository: files in a cluster's data directory (`DIR/logs/NAME.log`) or in a report, the
# generic name of package overviews, URL paths of the console, and modules of other projects.
ELSEWHERE = re.compile(
    r"DIR/|NAME|^OVERVIEW\.md$|^node\.py$|^(chaos|load)-reports(/|$)|^result\.csv$|^(logs|data)/?$|^/api/?$"
)
# The first line of a file that the document tells its reader to save.
SAVED = re.compile(r"^```\w+\n# (\S+\.\w+)$", re.MULTILINE)


@cache
def sources() -> str:
    """The source code of all packages."""
    return "\n".join(path.read_text() for package in PACKAGES for path in (ROOT / package).rglob("*.py"))


@cache
def plugin_names() -> frozenset[str]:
    """The pytest plugin's fixture and options, which look like metrics."""
    text = "\n".join(path.read_text() for path in (ROOT / "plugins" / "pytest").rglob("*.py"))
    return frozenset(re.findall(r"\btrizone_\w+", text))


@cache
def quoted_words() -> frozenset[str]:
    """Every string literal in the source code that is a single word."""
    return frozenset(re.findall(r'"(\w+)(?=")', sources()))


@cache
def classes() -> dict[str, list[str]]:
    """For each class name, the text that follows it in each of its definitions."""
    found = defaultdict(list)
    for name, rest in re.findall(r"^class (\w+)(.*?)(?=^\S|\Z)", sources(), re.M | re.S):
        found[name].append(rest)
    return dict(found)


@cache
def paths_by_name() -> dict[str, list[Path]]:
    """The files and directories of all packages."""
    found = defaultdict(list)
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*"):
            found[path.name].append(path)
    return dict(found)


@cache
def class_bodies(name: str) -> str:
    """The source of every class called `name`, including its base classes."""
    found = []
    for rest in classes().get(name, ()):
        found.append(f"class {name}{rest}")
        bases = re.match(r"\(([\w., ]*)\)", rest)
        for base in re.findall(r"\w+", bases.group(1)) if bases else ():
            found.append(class_bodies(base) if base != name else "")
    return "\n".join(found)


def exists(document: Path, name: str) -> bool:
    """Whether the path exists relative to the root, to the document, or to any directory in a package."""
    if ELSEWHERE.search(name) or (ROOT / name).exists() or (document.parent / name).exists():
        return True
    return any(path.match(name) for path in paths_by_name().get(Path(name).name, ()))


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_every_reference_in_the_document_resolves(document: Path) -> None:
    text = document.read_text()
    missing = [link for link in LINK.findall(text) if "://" not in link and not (document.parent / link).exists()]
    saved = SAVED.findall(text)
    missing += [name for name in FILE.findall(text) if name not in saved and not exists(document, name)]
    missing += [name for name in DIRECTORY.findall(text) if not exists(document, name.rstrip("/"))]
    for owner, member in MEMBER.findall(text):
        body = class_bodies(owner)
        known = re.search(rf"\bdef {member}\b|\b{member}\b\s*[:=]|\.{member}\b\s*[:=]", body)
        if not known and not re.search(rf"^(message|service) {owner} ", protocol(), re.M):
            missing.append(f"{owner}.{member}")
    makefile = (ROOT / "Makefile").read_text()
    missing += [target for target in TARGET.findall(text) if not re.search(rf"^{target}:", makefile, re.M)]
    for metric in sorted(set(METRIC.findall(text)) - plugin_names()):
        bare = re.sub(r"_(total|bucket|sum|count)$", "", metric)
        # `trizone_rocksdb_` stands for all metrics with that prefix.
        if bare.endswith("_") and f'"{bare}' in sources():
            continue
        if bare not in quoted_words() and bare.removeprefix("trizone_router_") not in quoted_words():
            missing.append(metric)
    assert missing == []


@cache
def protocol() -> str:
    """All message definitions."""
    return "\n".join(path.read_text() for path in (ROOT / "proto").glob("*.proto"))


def test_the_messages_of_the_troubleshooting_page_are_in_the_source() -> None:
    tables = re.findall(r"^\| Message \|.*?\n\n", (ROOT / "docs" / "troubleshooting.md").read_text(), re.M | re.S)
    cells = [row.split("|")[1] for table in tables for row in table.strip().splitlines()]
    parts = [part.strip() for cell in cells for quoted in re.findall("`(.+?)`", cell) for part in quoted.split("...")]
    assert parts
    assert [part for part in parts if part not in sources()] == []


def test_decision_records_have_unique_numbers() -> None:
    # A number is assigned when work on its record begins, so there may be gaps.
    numbers = [int(path.name[:4]) for path in (ROOT / "docs" / "decisions").glob("*.md")]
    assert len(set(numbers)) == len(numbers)
