"""What the documents name exists: files, links, make targets, metrics, functions and classes."""

from __future__ import annotations

import re
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest

pytestmark = pytest.mark.unit

ROOT = Path(__file__).parents[2]
PACKAGES = (
    *("access", "dynamo", "node", "replication", "router", "runtime", "server", "services", "topology", "wire"),
    *("chaos", "cli", "dax", "deploy", "local", "scripts", "simulation", "testbed"),
)
DOCUMENTS = sorted(
    [ROOT / "README.md", ROOT / "CHANGELOG.md"]
    + list((ROOT / "docs").rglob("*.md"))
    + [path for package in PACKAGES for path in (ROOT / package).rglob("OVERVIEW.md")]
)
LINK = re.compile(r"\]\(([^)#\s]+)(?:#[^)\s]*)?(?: \"[^\"]*\")?\)")
FILE = re.compile(r"`([\w/.-]+\.(?:py|md|yaml|proto|lua|csv|toml))`")
FOLDER = re.compile(r"`([\w/-]+/)`")
MEMBER = re.compile(r"`([A-Z]\w*[a-z]\w*)\.(_?\w+)`")
TARGET = re.compile(r"`make ([a-z-]+)")
METRIC = re.compile(r"`(trizone_\w+)")
# Not of the repository: what lies in a cluster's data folder (`DIR/logs/NAME.log`) or among the results of a run, what
# every package has, addresses of the console, and modules of other projects.
ELSEWHERE = re.compile(
    r"DIR/|NAME|^OVERVIEW\.md$|^node\.py$|^(chaos|load)-reports(/|$)|^result\.csv$|^(logs|data)/?$|^/api/?$"
)
# The first line of a file that the document tells its reader to save.
SAVED = re.compile(r"^```\w+\n# (\S+\.\w+)$", re.MULTILINE)


@cache
def sources() -> str:
    """All program text."""
    return "\n".join(path.read_text() for package in PACKAGES for path in (ROOT / package).rglob("*.py"))


@cache
def plugin_names() -> frozenset[str]:
    """The pytest plugin's fixture and options, which look like metrics."""
    text = "\n".join(path.read_text() for path in (ROOT / "plugins" / "pytest").rglob("*.py"))
    return frozenset(re.findall(r"\btrizone_\w+", text))


@cache
def quoted_words() -> frozenset[str]:
    """Every word that stands alone between double quotes in the program text."""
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
    """The files and folders of all packages."""
    found = defaultdict(list)
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*"):
            found[path.name].append(path)
    return dict(found)


@cache
def class_bodies(name: str) -> str:
    """The text of every class called `name`, its bases' included."""
    found = []
    for rest in classes().get(name, ()):
        found.append(f"class {name}{rest}")
        bases = re.match(r"\(([\w., ]*)\)", rest)
        for base in re.findall(r"\w+", bases.group(1)) if bases else ():
            found.append(class_bodies(base) if base != name else "")
    return "\n".join(found)


def exists(document: Path, name: str) -> bool:
    """Is there such a file, seen from the root, the document's folder, or as the name of a module of its package?"""
    if ELSEWHERE.search(name) or (ROOT / name).exists() or (document.parent / name).exists():
        return True
    return any(path.match(name) for path in paths_by_name().get(Path(name).name, ()))


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: str(path.relative_to(ROOT)))
def test_what_a_document_names_exists(document: Path) -> None:
    text = document.read_text()
    missing = [link for link in LINK.findall(text) if "://" not in link and not (document.parent / link).exists()]
    saved = SAVED.findall(text)
    missing += [name for name in FILE.findall(text) if name not in saved and not exists(document, name)]
    missing += [name for name in FOLDER.findall(text) if not exists(document, name.rstrip("/"))]
    for owner, member in MEMBER.findall(text):
        body = class_bodies(owner)
        known = re.search(rf"\bdef {member}\b|\b{member}\b\s*[:=]|\.{member}\b\s*[:=]", body)
        if not known and not re.search(rf"^(message|service) {owner} ", protocol(), re.M):
            missing.append(f"{owner}.{member}")
    makefile = (ROOT / "Makefile").read_text()
    missing += [target for target in TARGET.findall(text) if not re.search(rf"^{target}:", makefile, re.M)]
    for metric in sorted(set(METRIC.findall(text)) - plugin_names()):
        bare = re.sub(r"_(total|bucket|sum|count)$", "", metric)
        # `trizone_rocksdb_` stands for all that begin so.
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


def test_decision_records_have_a_number_each() -> None:
    # Numbers are given out when work begins, so that there may be gaps until it has ended.
    numbers = [int(path.name[:4]) for path in (ROOT / "docs" / "decisions").glob("*.md")]
    assert len(set(numbers)) == len(numbers)
