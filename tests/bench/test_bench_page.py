"""The `page` subcommand turns reports into tables, and the README shows the same figures as the performance page."""

import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from benchmarks.commands import page
from benchmarks.commands.page import PAGE, README, readme_rows, tables, write
from benchmarks.load.requests import OPERATIONS
from benchmarks.peers.goals import verdict
from benchmarks.peers.results import COMPARED

pytestmark = pytest.mark.unit


def test_readme_shows_the_same_throughput_as_the_performance_page() -> None:
    rows = README.read_text(encoding="utf-8").splitlines()
    expected = readme_rows(PAGE.read_text(encoding="utf-8")).values()
    assert [row for row in expected if row not in rows] == [], "run `make bench-page`"


def test_readme_shows_the_same_etcd_throughput_ratios_as_the_performance_page() -> None:
    last_cell = re.compile(r"\| (\d\.\d+(?:–\d\.\d+)?) \|$", re.MULTILINE)
    ratios = last_cell.findall(PAGE.read_text(encoding="utf-8").partition("| Operations/s |")[2].partition("\n\n")[0])
    shown = last_cell.findall(README.read_text(encoding="utf-8"))
    assert min(float(ratio.partition("–")[0]) for ratio in ratios) < 1
    assert [ratio for ratio in ratios if ratio not in shown] == []


def test_performance_page_does_not_mention_goals_or_verdicts() -> None:
    assert re.findall(r"(?i)\bgoals?\b|verdict|\| reached|missed|BASE=", PAGE.read_text(encoding="utf-8")) == []


def report_of_run(*, our_rate: float, etcd_rounds: int = 3, without_ratio: str = "") -> dict[str, Any]:
    etcd_rate = 2000.0
    return {
        "environment": {
            "cores": 2,
            "processor": "Some CPU at 3 GHz",
            "python": "3.11",
            "form": "compiled",
            "file_system": "ext4",
            "connections": 64,
            "items": 10_000,
            "value_bytes": 100,
            "rounds": 3,
            "seconds": 5.0,
            "overwrites": 100_000,
        },
        "peers": {
            "trizone": {"title": "Trizone, three nodes", "missing": ""},
            "etcd": {"title": "etcd, three nodes", "version": "3.5.16", "missing": "failed in its last visit"},
            "moto": {"title": "moto server", "missing": "could not be installed"},
        },
        "medians": [
            {"operation": operation, "peer": peer, "operations_per_s": rate, "rounds": rounds}
            for peer, rate, rounds in (("trizone", our_rate, 3), ("etcd", etcd_rate, etcd_rounds))
            for operation in COMPARED
        ],
        "ratios": {"etcd": {name: None if name == without_ratio else our_rate / etcd_rate for name in COMPARED}},
        "goals": [
            verdict(name, figure).to_json()
            for name, figure in {"etcd-put": 2.0, "update": 0.6891, "batch": 41_687.2, "start": None}.items()
        ],
    }


def test_benchmark_report_is_rendered_as_performance_page_and_readme_tables() -> None:
    text = tables([report_of_run(our_rate=4000.4, etcd_rounds=2, without_ratio="eventual")])
    assert f"| {OPERATIONS['put'].title} | 4,000 | 2,000 | 2.00 |" in text
    assert "| Trizone | etcd 3.5.16 | Ratio to etcd |" in text
    assert "moto" not in text
    assert "2 cores of Some CPU at 3 GHz" in text
    assert "3 rounds of 5 s." in text
    assert "In run 1, etcd failed after round 2.\n\n" in text
    assert text.strip().splitlines()[-3:] == [
        "|---|---|",
        "| Conditional UpdateItem relative to PutItem | 0.689 |",
        "| BatchWriteItem of 25 items | 41,687 items/s |",
    ]
    figures = [row.partition(" | ")[2] for row in readme_rows(text).values()]
    assert figures[:4] == ["4,000 | 2.00 |", "4,000 | 2.00 |", "4,000 | – |", "– | – |"]


def test_page_shows_the_median_throughput_of_several_benchmark_runs(tmp_path, monkeypatch) -> None:
    for name, path in (("PAGE", PAGE), ("README", README)):
        monkeypatch.setattr(page, name, Path(shutil.copy(path, tmp_path)))
    write([report_of_run(our_rate=rate) for rate in (2800, 3600, 2700)])
    text = page.PAGE.read_text(encoding="utf-8")
    assert "| PutItem | 2,800 | 2,000 | 1.35–1.80 |" in text
    assert "100,000 overwriting puts" in text
    assert "3 separate runs" in text
    assert "\n| PutItem | 2,800 | 1.35–1.80 |\n" in page.README.read_text(encoding="utf-8")


def test_page_shows_a_dash_instead_of_the_etcd_ratio_if_a_run_did_not_measure_it() -> None:
    text = tables([report_of_run(our_rate=3000), report_of_run(our_rate=4000, without_ratio="put")])
    assert "| PutItem | 3,500 | 2,000 | – |" in text


def test_results_table_includes_a_database_measured_only_in_an_earlier_run() -> None:
    first = report_of_run(our_rate=3000)
    first["medians"].append({"operation": "put", "peer": "moto", "operations_per_s": 200.0, "rounds": 3})
    assert "| PutItem | 3,500 | 2,000 | 200 | 1.50–2.00 |" in tables([first, report_of_run(our_rate=4000)])
