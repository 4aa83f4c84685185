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
LARGE = "| The same ratio with two million items of 1 KB |"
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
        # The ratios are relative to it, and its version is not pinned.
        titles[names.index("etcd")] += f" {report['peers']['etcd']['version']}"
    text = [_row("Operations/s", *titles, "Ratio to etcd"), "|---" * (len(names) + 2) + "|"]
    for operation in WITH_TRANSACTIONS:
        if (operation, OURS) not in rates:
            continue
        figures = [f"{rates[operation, name]:,.0f}" if (operation, name) in rates else UNKNOWN for name in names]
        times = report["ratios"].get("etcd", {}).get(operation)
        text.append(_row(OPERATIONS[operation].title, *figures, f"{times:.1f}" if times else UNKNOWN))
    return text


def _other_figures(report: Mapping[str, Any]) -> list[str]:
    """What was measured for the goals, without targets or verdicts. The table of rates has the ratios to etcd."""
    text = ["| Measurement | Result |", "|---|---|"]
    for goal in report["goals"]:
        if goal["group"] != "etcd" and (figure := goal["figure"]) is not None:
            shown = f"{figure:.3g}" if figure < 100 else f"{figure:,.0f}"
            text.append(_row(goal["title"], f"{shown} {goal['unit']}".removesuffix(" times")))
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
    return "\n".join([method, *cut_short, "", *_rates(report), "", *_other_figures(report), "", ""])


def _columns(page: str, first_title: str) -> dict[str, list[str]]:
    """The cells of the table whose first column has this title, by the titles of their columns."""
    table = page[page.index(f"| {first_title} |") :].partition("\n\n")[0]
    head, _, *rows = ([cell.strip() for cell in line.strip("| ").split("|")] for line in table.splitlines())
    return dict(zip(head, map(list, zip(*rows, strict=True)), strict=True))


def _ratios(names: list[str], ratios: list[str]) -> str:
    return ", ".join(f"{name} {ratio}" for name, ratio in zip(names, ratios, strict=True) if ratio != UNKNOWN)


def repeated(page: str) -> list[str]:
    """The rows of README.md that repeat figures of docs/performance.md, from its text. They have every ratio."""
    rates, large = _columns(page, "Operations/s"), _columns(page, "Phase")
    *first, last = rates["Trizone"][: len(COMPARED)]
    etcd = next(title for title in rates if title.startswith("etcd"))
    operations = [re.sub(" 2(.*)", r" (2\1 items)", name) for name in rates["Operations/s"]]
    phases = [re.sub(r"(.+), (.+)", r"\1 (\2)", phase[0].lower() + phase[1:]) for phase in large["Phase"]]
    return [
        f"{RATES} {', '.join(first)} and {last} per second ([method](docs/performance.md#figures)) |",
        f"{AGAINST} {_ratios(operations, rates['Ratio to etcd'])} ({etcd} = 1) |",
        f"{LARGE} {_ratios(phases, large['Ratio to etcd'])} |",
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
