"""Update the table in docs/chaos/operating_under_fault.md, and the README's chart and outage table, from chaos runs.

Run by `make chaos-page` with the runs' directories. All values come from result.json. The rows of other scenarios are
left unchanged.
"""

import re
import sys
from collections.abc import Iterable
from html import escape
from pathlib import Path

from chaos.expect import worst_gaps
from chaos.report.figures import FAILED_COLOR, KIND_COLORS
from chaos.report.page import status_of
from chaos.result import FaultSpan, RunResult, load
from testbed.histories.percentiles import percentile

ROOT = Path(__file__).resolve().parents[1]
PAGE, PICTURE = ROOT / "docs" / "chaos" / "operating_under_fault.md", ROOT / "docs" / "images" / "az_lost.svg"
README = ROOT / "README.md"
# The scenarios whose longest write outage the README repeats, with the first cell of their rows there.
README_LABELS = {"failover-killed-50": "50 AZ crashes", "failover-silent-50": "50 AZ network partitions"}
# The table column with the longest period without a successful write.
WRITE_GAP_COLUMN = 6
PICTURE_SCENARIO = "az-lost-and-back"
HEADING = "Client requests per second while an availability zone fails and recovers"
TITLES = {"write": "writes", "read": "strong reads", "eventual": "eventual reads"}
_WIDTH, _HEIGHT, _LEFT, _RIGHT, _TOP, _BOTTOM = 860, 300, 48, 16, 64, 40
_STEP_S = 1.0


def row(result: RunResult) -> str:
    ok, refused, not_sent, unknown = (
        sum(getattr(total, name) for total in result.totals) for name in ("ok", "failed", "not_sent", "unknown")
    )
    writes, reads = (worst_gaps([gap for gap in result.gaps if gap.kind == kind]) for kind in ("write", "eventual"))
    status = status_of(result)
    verdict = "" if status == "passed" else f" ({status})"
    cells = [f"`{result.scenario}`{verdict}", f"{ok:,}", f"{refused + not_sent:,}", f"{unknown:,}"]
    cells += [f"{percentile(writes, 0.5):,.0f}" if writes else "–"]
    cells += [f"{found[-1]:,.0f}" if found else "–" for found in (writes, reads)]
    return f"| {' | '.join(cells)} |"


def with_rows(page: str, results: Iterable[RunResult]) -> str:
    """Return the page with the rows of these runs replaced."""
    for result in results:
        line = row(result)
        found = re.compile(rf"^\| `{re.escape(result.scenario)}` .*$", re.MULTILINE)
        page, count = found.subn(line.replace("\\", r"\\"), page)
        if not count:
            raise ValueError(f"{PAGE} has no table row for {result.scenario}")
    return page


def readme_rows(page: str) -> dict[str, str]:
    """Build the README's rows from the table in `page`, and return them by their labels."""
    rows = {line.split("`")[1]: line.split("|") for line in page.splitlines() if line.startswith("| `")}
    return {label: f"| {label} | {rows[name][WRITE_GAP_COLUMN].strip()} ms |" for name, label in README_LABELS.items()}


def picture(result: RunResult) -> str:
    """Return an SVG chart of responses per second. It has its own background, to suit both light and dark pages."""
    ends = result.seconds
    counts: dict[str, list[float]] = {kind: [0.0] * (int(ends / _STEP_S) + 1) for kind in (*TITLES, "errors")}
    for sample in result.samples:
        if 0 <= sample.at_s < ends:
            place = int(sample.at_s / _STEP_S)
            counts[sample.kind][place] += sample.ok / _STEP_S
            counts["errors"][place] += (sample.failed + sample.unknown + sample.not_sent) / _STEP_S
    # Ignore the last interval, which is incomplete.
    most = max(max(values[:-1]) for values in counts.values()) * 1.05
    scale_x, scale_y = (_WIDTH - _LEFT - _RIGHT) / ends, (_HEIGHT - _TOP - _BOTTOM) / most

    def x(at_s: float) -> float:
        return round(_LEFT + at_s * scale_x, 1)

    def y(rate: float) -> float:
        return round(_HEIGHT - _BOTTOM - rate * scale_y, 1)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {_WIDTH} {_HEIGHT}" font-family="sans-serif" '
        f'font-size="12" fill="#24292f"><title>{escape(result.about)}</title>',
        f'<rect width="{_WIDTH}" height="{_HEIGHT}" rx="8" fill="#ffffff"/>',
        f'<text x="{_LEFT}" y="22" font-size="14" font-weight="bold">{HEADING}</text>',
    ]
    for fault in result.faults:
        begin, end = x(fault.began_s), x(fault.ended_s)
        parts.append(
            f'<rect x="{begin}" y="{_TOP}" width="{round(end - begin, 1)}" height="{_HEIGHT - _TOP - _BOTTOM}" '
            f'fill="#d55e00" fill-opacity="0.13"/><text x="{begin}" y="{_TOP - 5}" fill="#a04000">'
            f"{escape(_fault_label(result, fault))}</text>"
        )
    for rate in range(0, int(most) + 1, _grid(most)):
        parts.append(
            f'<path d="M{_LEFT} {y(rate)}H{_WIDTH - _RIGHT}" stroke="#d0d7de" stroke-width="0.6"/>'
            f'<text x="{_LEFT - 6}" y="{y(rate) + 4}" text-anchor="end">{rate:,}</text>'
        )
    for second in range(0, int(ends) + 1, 10):
        parts.append(f'<text x="{x(second)}" y="{_HEIGHT - _BOTTOM + 17}" text-anchor="middle">{second} s</text>')
    legend = _LEFT
    for kind, title in (*TITLES.items(), ("errors", "errors")):
        color = KIND_COLORS.get(kind, FAILED_COLOR)
        points = " ".join(f"{x((n + 0.5) * _STEP_S)},{y(rate)}" for n, rate in enumerate(counts[kind][:-1]))
        parts.append(f'<polyline points="{points}" fill="none" stroke="{color}" stroke-width="1.8"/>')
        parts.append(f'<path d="M{legend} {_HEIGHT - 10}h18" stroke="{color}" stroke-width="3"/>')
        parts.append(f'<text x="{legend + 23}" y="{_HEIGHT - 6}">{title}</text>')
        legend += 45 + 7 * len(title)
    return "\n".join([*parts, "</svg>"]) + "\n"


def _fault_label(result: RunResult, fault: FaultSpan) -> str:
    """Return a label such as `az-c is down (n3, r3)`."""
    zones = result.node_zones | result.cluster.routers
    hit = sorted({zones[victim] for victim in fault.victims if victim in zones})
    return f"{' and '.join(hit)} is down ({', '.join(fault.victims)})"


def _grid(most: float) -> int:
    """Return a round spacing for grid lines that divides `most` into two to five intervals."""
    steps = (factor * 10**power for power in range(9) for factor in (1, 2, 5))
    return next(int(step) for step in steps if most / step <= 5)


def main(folders: list[str]) -> None:
    results = [load(Path(folder) / "result.json") for folder in folders]
    page = with_rows(PAGE.read_text(encoding="utf-8"), results)
    PAGE.write_text(page, encoding="utf-8")
    lines = README.read_text(encoding="utf-8").split("\n")
    for label, new_row in readme_rows(page).items():
        lines = [new_row if line.startswith(f"| {label} |") else line for line in lines]
    README.write_text("\n".join(lines), encoding="utf-8")
    for result in results:
        if result.scenario == PICTURE_SCENARIO:
            PICTURE.write_text(picture(result), encoding="utf-8")


if __name__ == "__main__":
    main(sys.argv[1:])
