"""Writes the figures of docs/performance.md, and those that README.md repeats, from what `make bench-peers` measured.

Run by people: `make bench-page`. Invariant: both pages say what one file says, so they never contradict each other; a
test compares them.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from bench_requests import OPERATIONS
from comparison import COMPARED, OURS, WITH_TRANSACTIONS

ROOT = Path(__file__).resolve().parents[2]
PAGE, README = ROOT / "docs" / "performance.md", ROOT / "README.md"
BEGIN, END = "<!-- written by `make bench-page` -->", "<!-- until here -->"
BETWEEN = re.compile(rf"(?<={re.escape(BEGIN)}\n).*?(?={re.escape(END)})", re.DOTALL)
# How the rows of README.md begin that repeat figures.
RATES = "| PutItem, strong GetItem and eventual GetItem at 64 connections |"
AGAINST = "| Throughput relative to a three-node etcd cluster |"
UNKNOWN = "–"


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _rates(report: Mapping[str, Any]) -> list[str]:
    """Operations a second, and how many times etcd's."""
    # Also a peer that failed in a late visit: what it did before is measured.
    names = [name for name in report["peers"] if any(one["peer"] == name for one in report["medians"])]
    rates = {(one["operation"], one["peer"]): one["operations_per_s"] for one in report["medians"]}
    # "etcd, three nodes", "dynalite on disk": how they run is said elsewhere.
    titles = [re.split(r",| on | server", report["peers"][name]["title"])[0] for name in names]
    if "etcd" in names:
        # The goals are about it, and its version is not pinned.
        titles[names.index("etcd")] += f" {report['peers']['etcd']['version']}"
    text = [_row("Operations/s", *titles, "Ratio to etcd"), "|---" * (len(names) + 2) + "|"]
    for operation in WITH_TRANSACTIONS:
        if (operation, OURS) not in rates:
            continue
        figures = [f"{rates[operation, name]:,.0f}" if (operation, name) in rates else UNKNOWN for name in names]
        times = report["ratios"].get("etcd", {}).get(operation)
        text.append(_row(OPERATIONS[operation].title, *figures, f"{times:.1f}" if times else UNKNOWN))
    return text


def _goals(report: Mapping[str, Any]) -> list[str]:
    text = ["| Goal | Target | Measured | Verdict |", "|---|---|---|---|"]
    for goal in report["goals"]:
        limit = f"{'at least' if goal['at_least'] else 'under'} {goal['limit']:,g} {goal['unit']}"
        figure = goal["figure"]
        shown = UNKNOWN if figure is None else f"{figure:.3g}" if figure < 100 else f"{figure:,.0f}"
        text.append(_row(goal["title"], limit, shown, goal["verdict"]))
    return text


def tables(report: Mapping[str, Any]) -> str:
    """What stands between the marks of docs/performance.md."""
    about = report["environment"]
    method = (
        f"Machine: {about['cores']} cores of {about['processor']}, {about['file_system']},"
        f" Python {about['python']}, {about['form']}.\n"
        f"Workload: {about['connections']} connections, {about['items']:,} items of {about['value_bytes']} bytes."
        f" Each figure is the median of {about['rounds']} rounds of {about['seconds']:g} s."
    )
    rounds = {one["peer"]: one["rounds"] for one in report["medians"] if one["rounds"] < about["rounds"]}
    cut_short = [f"{peer} failed after {count} of them." for peer, count in rounds.items()]
    return "\n".join([method, *cut_short, "", *_rates(report), "", *_goals(report), "", ""])


def _columns(page: str) -> dict[str, list[str]]:
    """The table of rates in the page's text: title -> cells."""
    found = [[cell.strip() for cell in line.strip("| ").split("|")] for line in page.splitlines() if line[:1] == "|"]
    head = next(row for row in found if row[0] == "Operations/s")
    first = found.index(head) + 2
    columns = zip(*found[first : first + len(COMPARED)], strict=True)
    return dict(zip(head, map(list, columns), strict=True))


def repeated(page: str) -> list[str]:
    """The rows of README.md that repeat figures of docs/performance.md, from its text."""
    columns = _columns(page)
    *first, last = columns["Trizone"]
    times = zip(columns["Operations/s"], columns["Ratio to etcd"], strict=True)
    shown = ", ".join(f"{operation} {figure}" for operation, figure in times if figure != UNKNOWN)
    etcd = next(title for title in columns if title.startswith("etcd"))
    return [
        f"{RATES} {', '.join(first)} and {last} per second ([method](docs/performance.md#figures)) |",
        f"{AGAINST} {shown} ({etcd} = 1) |",
    ]


def write(report: Mapping[str, Any]) -> None:
    """Both pages."""
    page = BETWEEN.sub(lambda _: tables(report), PAGE.read_text(encoding="utf-8"))
    PAGE.write_text(page, encoding="utf-8")
    readme = README.read_text(encoding="utf-8")
    for row in repeated(page):
        beginning = row[: row.index("|", 1) + 1]
        readme = "\n".join(row if line.startswith(beginning) else line for line in readme.split("\n"))
    README.write_text(readme, encoding="utf-8")


if __name__ == "__main__":
    write(json.loads(Path(sys.argv[1]).read_text(encoding="utf-8")))
