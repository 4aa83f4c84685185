"""Write the figures of docs/chaos/performance.md and the README from the JSON reports of `peers`.

`make bench-page` passes one report for each run. The first report supplies the method and the goals. Invariant: the
README's figures are taken from the page, so the two never contradict each other. A test compares them.
"""

import json
import re
import statistics
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from benchmarks.harness.program import argument_parser
from benchmarks.load.requests import OPERATIONS
from benchmarks.peers.results import TRIZONE, WITH_TRANSACTIONS

ROOT = Path(__file__).resolve().parents[2]
PAGE, README = ROOT / "docs" / "chaos" / "performance.md", ROOT / "README.md"
BEGIN, END = "<!-- written by `make bench-page` -->", "<!-- until here -->"
GENERATED = re.compile(rf"(?<={re.escape(BEGIN)}\n).*?(?={re.escape(END)})", re.DOTALL)
# The first cell of each operation's row in README.md.
README_LABELS = {
    "put": "PutItem",
    "strong": "Strongly consistent GetItem",
    "eventual": "Eventually consistent GetItem",
    "transact-local": "TransactWriteItems, two items in one partition",
    "transact": "TransactWriteItems, two partitions",
    "transact-get": "TransactGetItems, two partitions",
}
UNKNOWN = "–"

Report = Mapping[str, Any]


def _row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def _median_rates(reports: Sequence[Report]) -> dict[tuple[str, str], float]:
    """By operation and peer, the median over the runs that measured it."""
    rates: dict[tuple[str, str], list[float]] = {}
    for report in reports:
        for line in report["medians"]:
            rates.setdefault((line["operation"], line["peer"]), []).append(line["operations_per_s"])
    return {key: statistics.median(of_runs) for key, of_runs in rates.items()}


def _ratio_range(reports: Sequence[Report], operation: str) -> str:
    """The lowest and the highest ratio to etcd. A range over only some of the runs would look too narrow."""
    ratios = [report["ratios"].get("etcd", {}).get(operation) for report in reports]
    if None in ratios:
        return UNKNOWN
    lowest, highest = f"{min(ratios):.2f}", f"{max(ratios):.2f}"
    return lowest if lowest == highest else f"{lowest}–{highest}"


def _rates(reports: Sequence[Report]) -> list[str]:
    """The table of operations per second and ratios to etcd."""
    peers, rates = reports[0]["peers"], _median_rates(reports)
    # A peer that failed in a later round keeps its earlier results.
    names = [name for name in peers if any(peer == name for _, peer in rates)]
    # Shorten titles such as "etcd, three nodes" and "dynalite on disk".
    titles = [re.split(r",| on | server", peers[name]["title"])[0] for name in names]
    if "etcd" in names:
        # The ratios are relative to it, and its version is not pinned.
        titles[names.index("etcd")] += f" {peers['etcd']['version']}"
    text = [_row("Operations/s", *titles, "Ratio to etcd"), "|---" * (len(names) + 2) + "|"]
    for operation in WITH_TRANSACTIONS:
        if (operation, TRIZONE) not in rates:
            continue
        figures = [f"{rates[operation, name]:,.0f}" if (operation, name) in rates else UNKNOWN for name in names]
        text.append(_row(OPERATIONS[operation].title, *figures, _ratio_range(reports, operation)))
    return text


def _other_figures(report: Report) -> list[str]:
    """What was measured for the goals, without targets or verdicts. The table of rates has the ratios to etcd."""
    text = ["| Measurement | Result |", "|---|---|"]
    for goal in report["goals"]:
        if goal["group"] != "etcd" and (figure := goal["figure"]) is not None:
            shown = f"{figure:.3g}" if figure < 100 else f"{figure:,.0f}"
            text.append(_row(goal["title"], f"{shown} {goal['unit']}".removesuffix(" times")))
    return text


def _method(reports: Sequence[Report]) -> list[str]:
    conditions = reports[0]["environment"]
    text = [
        f"Machine: {conditions['cores']} cores of {conditions['processor']}, {conditions['file_system']},"
        f" Python {conditions['python']}, {conditions['form']}.",
        f"Workload: {conditions['connections']} connections, {conditions['items']:,} items of"
        f" {conditions['value_bytes']} bytes."
        f" A run takes the median of {conditions['rounds']} rounds of {conditions['seconds']:g} s.",
    ]
    if puts := conditions.get("overwrites"):
        text.append(f"To reach a steady state, Trizone and etcd each get {puts:,} overwriting puts first.")
    if len(reports) > 1:
        text += [
            f"Their rates are medians of {len(reports)} separate runs on new clusters, and each ratio to etcd in the"
            " first table is the range over these runs.",
            "All other figures are from the first run.",
        ]
    for number, report in enumerate(reports, 1):
        rounds = {line["peer"]: line["rounds"] for line in report["medians"] if line["rounds"] < conditions["rounds"]}
        text += [f"In run {number}, {peer} failed after round {count}." for peer, count in rounds.items()]
    return text


def tables(reports: Sequence[Report]) -> str:
    """The text between the markers in docs/chaos/performance.md."""
    return "\n".join([*_method(reports), "", *_rates(reports), "", *_other_figures(reports[0]), "", ""])


def _columns(page: str, first_title: str) -> dict[str, list[str]]:
    """The cells of the table whose first column has this title, by the titles of their columns."""
    table = page[page.index(f"| {first_title} |") :].partition("\n\n")[0]
    head, _, *rows = ([cell.strip() for cell in line.strip("| ").split("|")] for line in table.splitlines())
    return dict(zip(head, map(list, zip(*rows, strict=True)), strict=True))


def readme_rows(page: str) -> dict[str, str]:
    """The rows of the README's table by their labels, built from the text of docs/chaos/performance.md."""
    columns = _columns(page, "Operations/s")
    figures = zip(columns["Trizone"], columns["Ratio to etcd"], strict=True)
    by_title = dict(zip(columns["Operations/s"], figures, strict=True))
    return {
        label: _row(label, *by_title.get(OPERATIONS[operation].title, (UNKNOWN, UNKNOWN)))
        for operation, label in README_LABELS.items()
    }


def write(reports: Sequence[Report]) -> None:
    """Update the page and the README."""
    page = GENERATED.sub(lambda _: tables(reports), PAGE.read_text(encoding="utf-8"))
    PAGE.write_text(page, encoding="utf-8")
    lines = README.read_text(encoding="utf-8").split("\n")
    for label, row in readme_rows(page).items():
        lines = [row if line.startswith(_row(label)) else line for line in lines]
    README.write_text("\n".join(lines), encoding="utf-8")


def main(arguments: Sequence[str]) -> int:
    parser = argument_parser(__name__, __doc__)
    parser.add_argument("reports", nargs="+", type=Path, metavar="REPORT", help="a file that `peers --json` wrote")
    reports = []
    for path in parser.parse_args(arguments).reports:
        try:
            reports.append(json.loads(path.read_text(encoding="utf-8")))
        except (OSError, ValueError) as error:
            parser.error(f"cannot read {path}: {error}")
    write(reports)
    return 0
