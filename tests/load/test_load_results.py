"""Load test results: saving and loading, comparison of two runs, and the HTML report."""

import json
import re
from dataclasses import replace
from pathlib import Path
from random import Random

import plotly.graph_objects
import pytest

from cli.load.display import show_result
from load import saved
from load.compare import compare, differ
from load.recorder import Recorder
from load.report import figures, render, render_comparison
from load.result import NO_CLIENT, LoadResult, Verification, load, to_csv, to_json
from load.steps import Steps
from load.totals import Totals
from testbed.reports.machine_load import MachineLoad
from testbed.reports.results import ResultUnreadable

pytestmark = pytest.mark.unit

HOSTILE = "</script><script>alert(1)</script><img src=x onerror=alert(2)>&\"'"


def measured(seed: int, *, rate: float = 100.0, slower: float = 1.0, seconds: int = 20) -> LoadResult:
    """A run with random latencies and rates. As in a real run, adjacent seconds are correlated."""
    random, recorder, level = Random(seed), Recorder(0.0), 1.0
    for second in range(-2, seconds):
        level = 0.6 * level + 0.4 * random.uniform(0.8, 1.2)
        for _ in range(int(rate * level)):
            took_s = random.lognormvariate(-6, 0.4) * slower * level
            recorder.done("read", second + 0.5, second + 0.5 + took_s)
        recorder.failed("update", second + 0.2, "ThrottlingException")
    totals = Totals()
    for event in recorder.take(float("inf")):
        totals.add(event)
    return LoadResult(
        workload="mine",
        about="Reads.",
        command="trizone load run mine.yaml --seed 7",
        began_at="2026-12-17T20:00:00+00:00",
        seconds=float(seconds),
        warmup_s=2.0,
        interrupted=False,
        via="http",
        endpoints=("http://127.0.0.1:8000",),
        machine="2 cores",
        version="0.1.0",
        workers=1,
        clients=8,
        rate=None,
        seed=seed,
        records=100,
        distribution="uniform",
        totals=totals.summary(float(seconds)),
        series=totals.series(),
        messages={"ThrottlingException": "Rate exceeded"},
    )


def verified(**found: int) -> Verification:
    counts = dict.fromkeys(("missing_items", "missing_updates", "wrong", "unread"), 0) | found
    return Verification(items=100, acknowledged=300, unknown=1, seconds=0.5, examples=("item 7",), **counts)


def test_saved_result_loads_unchanged_and_an_invalid_one_is_refused(tmp_path: Path) -> None:
    result = replace(measured(1, seconds=3), verification=verified())
    saved.save(tmp_path, result)
    assert load(tmp_path / saved.RESULT) == result
    assert (tmp_path / saved.REPORT).exists()
    lines = to_csv(result).splitlines()
    assert lines[0] == "second,kind,done,failed,p50_ms,p99_ms,max_ms,throttled,retried,not_sent,unknown"
    assert len(lines) == 1 + 5 * 3
    document = json.loads((tmp_path / saved.RESULT).read_text())
    for change, reason in (({"format": 2}, "expected format 1"), ({"seed": "x"}, "seed: "), ({"totals": []}, "format")):
        (tmp_path / "other.json").write_text(json.dumps(document | change))
        with pytest.raises(ResultUnreadable, match=reason):
            load(tmp_path / "other.json")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_result_loads_after_an_editor_saved_it_with_a_byte_order_mark(tmp_path: Path, encoding: str) -> None:
    result = replace(measured(1, seconds=3), about="Am Café")
    path = tmp_path / "result.json"
    path.write_bytes(to_json(result).decode().replace("\n", "\r\n").encode(encoding))
    assert load(path) == result
    path.write_bytes(to_json(result).decode().encode("cp1252"))
    with pytest.raises(ResultUnreadable, match=r"line \d+: not valid UTF-8"):
        load(path)


def test_comparison_distinguishes_a_slower_run_from_noise() -> None:
    same = [compare(measured(seed), measured(seed + 100)) for seed in range(6)]
    false_positives = [row for found in same for row in found.differences if row.is_real]
    assert len(false_positives) <= 2, "at most 2 of the 36 comparisons may mistake noise for a difference"
    slower = compare(measured(1), measured(2, slower=1.5))
    real = {(row.kind, row.figure): row.is_real for row in slower.differences}
    assert real["read", "p50 ms"]
    assert real["read", "p99 ms"]
    assert not real["read", "per s"]
    ratio = next(row.ratio for row in slower.differences if row.figure == "p50 ms")
    assert ratio == pytest.approx(1.5, rel=0.1)


def test_comparing_very_short_load_tests_is_inconclusive() -> None:
    found = compare(measured(1, seconds=4), replace(measured(2, seconds=4), clients=99))
    assert {row.is_real for row in found.differences} == {None}
    assert found.unlike == ("clients: 8 and 99",)
    idle, busy = (MachineLoad(cpu_percent=used, other_cpu_percent=None, longest_stall_ms=0) for used in (40, 100))
    runs = (replace(measured(1, seconds=1), machine_load=machine) for machine in (idle, busy))
    assert compare(*runs).unlike == ("the machine was overloaded only in the second run",)
    assert differ([5.0] * 10, [5.0] * 10) is False
    assert differ([5.0] * 10, [6.0] * 10) is True


@pytest.mark.parametrize(
    ("change", "heading"),
    [
        ({}, "MEASURED"),
        ({"verification": verified()}, "NOTHING MISSING"),
        ({"verification": verified(missing_updates=1)}, "WRITES MISSING"),
        ({"verification": verified(unread=5)}, "INCOMPLETE"),
        ({"interrupted": True}, "INCOMPLETE"),
    ],
)
def test_report_heading_shows_the_outcome_of_the_run(change: dict[str, object], heading: str) -> None:
    page = render(replace(measured(1, seconds=3), **change))  # type: ignore[arg-type]
    assert heading in page[page.index("<h1>") : page.index("</h1>")]


def test_report_is_self_contained_and_escapes_hostile_text() -> None:
    result = measured(1, seconds=3)
    hostile = replace(
        result,
        workload=HOSTILE,
        about=HOSTILE,
        command=HOSTILE,
        messages={"ThrottlingException": HOSTILE},
        series=tuple(replace(row, kind=HOSTILE) for row in result.series),
        verification=replace(verified(wrong=1), examples=(HOSTILE,)),
    )
    pages = [render(result), render(hostile)]
    assert pages[0].count("<script") == pages[1].count("<script")
    assert "<img" not in pages[1]
    assert not re.search(r"<(script|link|img)[^>]+(src|href)=", pages[0])


def test_charts_are_valid_plotly_figures() -> None:
    result = measured(1)
    for figure in (figures.timeline(result), figures.latency_curves(result)):
        plotly.graph_objects.Figure(figure)
        assert any(trace["x"] for trace in figure["data"])


def test_timeline_omits_the_error_chart_when_there_are_no_errors() -> None:
    result = measured(1, seconds=3)
    clean = replace(result, series=tuple(replace(row, failed=0) for row in result.series))
    for run, rows in ((result, 3), (clean, 2)):
        figure = figures.timeline(run)
        assert len({trace["yaxis"] for trace in figure["data"]}) == rows
        assert sum(name.startswith("yaxis") for name in figure["layout"]) == rows


def test_report_uses_the_singular_for_one_client_or_process() -> None:
    assert "8 clients in 1 process ·" in render(measured(1, seconds=1))
    assert "1 client in 2 processes ·" in render(replace(measured(1, seconds=1), clients=1, workers=2))


def test_unsent_requests_are_reported_separately_from_endpoint_errors(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    result = measured(1, seconds=3)
    errors = {"ThrottlingException": 3, NO_CLIENT: 40, "not sent: connect call failed": 2}
    result = replace(
        result,
        totals=(replace(result.all, errors=errors),),
        verification=verified(unread=5),
        machine_load=MachineLoad(cpu_percent=100, other_cpu_percent=None, longest_stall_ms=0),
    )
    page = render(result)
    assert "<span>errors</span><b>3</b>" in page
    assert "<span>not sent</span><b>42</b>" in page
    assert "machine was overloaded" in page
    show_result(result, tmp_path)
    shown = " ".join(capsys.readouterr().out.split())
    assert re.search("errors not sent .* 3 42 ", shown)
    assert "verified INCOMPLETE" in shown
    assert "overloaded: the CPUs were 100% busy." in shown


def contended() -> LoadResult:
    """A run with three fractions of hot items. At the smallest, half of the transfers are cancelled."""
    recorder, totals = Recorder(0.0), Totals(Steps((0.001, 0.01, 0.1), 6.0))
    for second, cancelled in enumerate((10, 10, 2, 2, 0, 0)):
        for number in range(20):
            at_s = second + number / 20
            if number < cancelled:
                recorder.failed("transfer", at_s, "TransactionCanceledException")
            else:
                recorder.done("transfer", at_s, at_s + 0.002)
    for event in recorder.take(float("inf")):
        totals.add(event)
    return replace(measured(1, seconds=6), contention=totals.contention())


def test_cancellations_are_reported_for_each_level_of_contention(tmp_path: Path) -> None:
    result = contended()
    found = [(step.hot_items, step.done, step.cancelled, step.seconds) for step in result.contention]
    assert found == [(0.001, 20, 20, 2), (0.01, 36, 4, 2), (0.1, 40, 0, 2)]
    plotly.graph_objects.Figure(figures.contention(result))
    assert figures.contention(result)["data"][0]["y"] == [50.0, 10.0, 0.0]
    assert figures.contention(result)["layout"]["xaxis"]["ticktext"] == ["0.1", "1", "10"]
    assert "Transaction cancellations under contention" in render(result)
    assert "Transaction cancellations" not in render(measured(1, seconds=3))
    saved.save(tmp_path, result)
    assert load(tmp_path / saved.RESULT) == result


def test_comparison_report_shows_the_curves_of_both_runs() -> None:
    first, second = measured(1), replace(measured(2, slower=1.5), about=HOSTILE, command=HOSTILE)
    page = render_comparison(first, second, compare(first, second))
    assert "<img" not in page
    assert "<b>yes</b>" in page
    for figure in (figures.rates_of_two(first, second), figures.curves_of_two(first, second)):
        plotly.graph_objects.Figure(figure)
        assert len(figure["data"]) == 2


def test_seconds_without_a_response_count_as_zero_in_charts_and_comparisons() -> None:
    steady = measured(1, rate=10, seconds=40)
    stalled = replace(steady, series=tuple(row for row in steady.series if row.second % 3 == 0))
    traces = {trace["name"]: trace["y"] for trace in figures.timeline(stalled)["data"]}
    assert (traces["read"][1:3], traces["read p99"][1:3]) == ([0, 0], [None, None])
    assert figures.rates_of_two(steady, stalled)["data"][1]["y"][1:3] == [0, 0]
    assert next(row.is_real for row in compare(steady, stalled).differences if row.figure == "per s")


def test_report_of_an_old_format_result_says_the_cluster_was_not_monitored(tmp_path: Path) -> None:
    document = json.loads(to_json(measured(1, seconds=1)))
    del document["cluster"], document["unwatched_reason"], document["faults"], document["leaders"]
    (tmp_path / "result.json").write_text(json.dumps(document))
    assert re.search("not watched.*earlier version", render(load(tmp_path / "result.json")))
