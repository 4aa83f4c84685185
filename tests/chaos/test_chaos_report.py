"""The HTML report of a chaos run: its content, its charts, and its escaping of hostile text."""

import importlib.resources
import itertools
import json
import re
from collections.abc import Sequence
from dataclasses import replace
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import plotly.graph_objects
import pytest
from in_process_cli import run_trizone

from chaos.report import application, figures, render
from chaos.report.page import gap_rows, status_of
from chaos.result import (
    FORMAT,
    ApplicationRequests,
    Cluster,
    Event,
    Expectation,
    FailedRequest,
    FaultSpan,
    Gap,
    LeaderChange,
    Move,
    RunResult,
    Sample,
    Split,
    Staleness,
    Total,
    Verdict,
    load,
    to_json,
)
from scripts.generate_chaos_page import picture, row, with_rows
from testbed.reports.charts import logarithmic
from testbed.reports.machine_load import MachineLoad
from testbed.reports.page import LIBRARY
from testbed.reports.timeline import LABEL_LETTER_SHARE

pytestmark = pytest.mark.unit

HOSTILE = "</script><script>alert(1)</script><img src=x onerror=alert(2)>&\"'"


def sample(at_s: float, kind: str, ok: int = 100, failed: int = 0, unknown: int = 0) -> Sample:
    p50, p99, slowest = (5.0, 20.0, 40.0) if ok else (0.0, 0.0, 0.0)
    return Sample(
        at_s=at_s, width_s=0.5, kind=kind, ok=ok, failed=failed, unknown=unknown, p50_ms=p50, p99_ms=p99, max_ms=slowest
    )


RESULT = RunResult(
    format=FORMAT,
    scenario="kill-leader",
    about="The leader is killed.",
    seed=7,
    command="trizone chaos run kill-leader --seed 7",
    began_at="2026-11-28T01:00:00+00:00",
    seconds=10.0,
    cluster=Cluster(
        against="local",
        nodes={"n1": "az-a", "n2": "az-b"},
        routers={"r1": "az-a"},
        partitions=2,
        machine="2 cores",
        version="0.1.0",
    ),
    passed=True,
    verdicts=(Verdict(name="linearizable", held=True, detail="8,007 calls on 18 keys"),),
    expectations=(Expectation(name="write_gap_ms", wanted="p99 at most 1000 ms", measured="640 ms", held=True),),
    totals=(Total(kind="write", ok=13960, failed=3, unknown=21, p50_ms=16.0, p99_ms=106.56, max_ms=309.55),),
    errors={"write 500 InternalServerError": 21},
    faults=(FaultSpan(name="kill", victim="n1 (az-a)", began_s=3.0, ended_s=5.0, detail="-9"),),
    gaps=tuple(Gap(kind="write", partition=1, fault=0, ms=float(ms), led_by_victim=True) for ms in range(1, 101)),
    samples=(
        *(sample(at / 2, kind) for at in range(-2, 20) for kind in ("write", "eventual")),
        sample(10.0, "write", ok=0, failed=3, unknown=5),
    ),
    leaders=(
        LeaderChange(at_s=-4.0, partition=1, leader="n1", term=1),
        LeaderChange(at_s=3.0, partition=1, leader="", term=1),
        LeaderChange(at_s=3.6, partition=1, leader="n2", term=2),
        LeaderChange(at_s=-4.0, partition=0, leader="n2", term=1),
    ),
    staleness=(
        Staleness(
            az="az-a",
            reads=1000,
            stale=12,
            went_back=1,
            p50_ms=4.0,
            p99_ms=80.0,
            max_ms=90.0,
            histogram=((5.0, 8), (100.0, 4), (-1.0, 0)),
            served_by={"n1": 990, "n2": 10},
        ),
    ),
    events=(Event(at_s=3.0, kind="fault", text="kill n1"),),
    history_file="history.jsonl",
)


class Page(HTMLParser):
    """What a browser would see: tags, and text outside of scripts and styles."""

    def __init__(self, html: str) -> None:
        super().__init__()
        self.tags: list[tuple[str, dict[str, str | None]]] = []
        self.texts: list[str] = []
        self.open: list[str] = []
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.append((tag, dict(attrs)))
        if tag in ("script", "style"):
            self.open.append(tag)

    def handle_endtag(self, tag: str) -> None:
        if tag in ("script", "style"):
            self.open.pop()

    def handle_data(self, data: str) -> None:
        if not self.open:
            self.texts.append(data)

    @property
    def text(self) -> str:
        return re.sub(r"\s+", " ", " ".join(self.texts))


def charts_of(html: str) -> dict[str, Any]:
    found = re.search(r'<script type="application/json" id="charts">(.*?)</script>', html, re.DOTALL)
    assert found is not None
    return json.loads(found.group(1))


def test_report_shows_verdict_rerun_command_request_totals_checks_and_faults() -> None:
    text = Page(render(RESULT)).text
    for expected in (
        "✓ PASSED · kill-leader",
        "trizone chaos run kill-leader --seed 7",
        "The leader is killed.",
        "13,960",
        "2 nodes, 1 router, 2 partitions",
        "linearizable",
        "8,007 calls on 18 keys",
        "time without a successful write: at most 1000 ms in 99% of cases",
        "640 ms",
        "n1 (az-a)",
        "12 (1.2 %)",
        "Clients in az-a were served by n1 (az-a): 990, n2 (az-b): 10",
        "write: 500 InternalServerError",
        "kill n1",
        "trizone history check history.jsonl",
    ):
        assert expected in text, expected


def test_report_is_self_contained_and_embeds_plotly_once() -> None:
    html = render(RESULT)
    page = Page(html)
    assert html.count("* plotly.js") == 1
    assert not [attrs for tag, attrs in page.tags if "src" in attrs or tag == "link"]
    assert html.count("<script") - html.count("<script type") >= 3
    assert len(html) < 1_300_000


def test_html_in_report_text_is_escaped() -> None:
    result = replace(
        RESULT,
        scenario=HOSTILE,
        about=HOSTILE,
        command=HOSTILE,
        broke=HOSTILE,
        cluster=replace(RESULT.cluster, nodes={HOSTILE: HOSTILE}, machine=HOSTILE),
        verdicts=(Verdict(name=HOSTILE, held=False, detail=HOSTILE, violations=(HOSTILE,)),),
        expectations=(Expectation(name=HOSTILE, wanted=HOSTILE, measured=HOSTILE, held=False),),
        totals=(replace(RESULT.totals[0], kind=HOSTILE),),
        errors={HOSTILE: 1},
        faults=(replace(RESULT.faults[0], name=HOSTILE, victim=HOSTILE, detail=HOSTILE),),
        gaps=(replace(RESULT.gaps[0], kind=HOSTILE),),
        samples=(sample(0, HOSTILE),),
        leaders=(LeaderChange(at_s=0, partition=1, leader=HOSTILE, term=1),),
        staleness=(replace(RESULT.staleness[0], az=HOSTILE, served_by={HOSTILE: 1}),),
        events=(Event(at_s=0, kind=HOSTILE, text=HOSTILE),),
    )
    html = render(result)
    plain = Page(render(RESULT))
    page = Page(html)
    assert "<img" not in html.replace(figures.escape(HOSTILE), "").split("* plotly.js")[0]
    assert sum(tag == "script" for tag, _ in page.tags) == sum(tag == "script" for tag, _ in plain.tags)
    assert not [tag for tag, attrs in page.tags if tag == "img" or "onerror" in attrs]
    # Plotly interprets tags in trace names, so they must be escaped too.
    assert "<" not in "".join(trace["name"] for trace in charts_of(html)["timeline"]["data"])


@pytest.mark.parametrize("name", ["timeline", "staleness", "gaps"])
def test_chart_is_a_valid_plotly_figure(name: str) -> None:
    figure = charts_of(render(RESULT))[name]
    # Raises for any property or value that the library does not have.
    plotly.graph_objects.Figure(figure)


def test_timeline_shows_faults_errors_and_leaders() -> None:
    chart = charts_of(render(RESULT))["timeline"]
    assert [(shape["x0"], shape["x1"]) for shape in chart["layout"]["shapes"]] == [(3.0, 5.0)]
    traces = {trace["name"]: trace for trace in chart["data"]}
    # Without a success, the latency is missing rather than zero, which a logarithmic axis cannot show.
    assert traces["write p99"]["y"][-1] is None
    assert traces["refused"]["y"][-1] == 6
    assert traces["unknown"]["y"][-1] == 10
    n1, n2 = traces["n1"], traces["n2"]
    assert (n1["base"], n1["x"], n1["y"]) == ([-1.0], [4.0], ["p1"])
    assert dict(zip(n2["y"], n2["base"], strict=True)) == {"catalog": -1.0, "p1": 3.6}


def labels_of(faults: Sequence[FaultSpan]) -> list[dict[str, Any]]:
    layout = figures.timeline(replace(RESULT, faults=tuple(faults)))["layout"]
    assert len(layout["shapes"]) == len(faults)
    return [label for label in layout["annotations"] if label["xref"] == "x"]


def kill(began_s: float, victim: str = "n1") -> FaultSpan:
    return FaultSpan(name="kill", victim=victim, began_s=began_s, ended_s=began_s + 0.5)


def test_requests_that_never_succeeded_have_no_latency() -> None:
    failed = replace(RESULT.totals[0], kind="total", ok=0, p50_ms=0, p99_ms=0, max_ms=0)
    page = render(replace(RESULT, totals=(failed,)))
    assert "transactional read: successful</span><b>0</b><span>p50&nbsp;–," in page


def test_run_without_faults_still_has_a_timeline() -> None:
    assert labels_of([]) == []
    assert "chart-timeline" in render(replace(RESULT, faults=(), gaps=()))


def test_fault_labels_do_not_overlap() -> None:
    start, end = figures.timeline(RESULT)["layout"]["xaxis"]["range"]
    second = (end - start) / 100
    few = labels_of([kill(start + at * second) for at in (10, 11, 12, 99)])
    assert [label["text"] for label in few] == ["1 kill n1", "2 kill n1", "3 kill n1", "4 kill n1"]
    assert len({label["yshift"] for label in few[:3]}) == 3
    assert few[3]["x"] < end - 5 * second, "the label must end inside the chart"
    assert [label["text"] for label in labels_of([kill(start + at * second) for at in range(0, 60, 3)])][1] == "2 kill"
    many = labels_of([kill(start + at * second / 10) for at in range(300)])
    assert 0 < len(many) < 100
    positions = sorted((label["yshift"], label["x"]) for label in many)
    gaps = [there - here for (line, here), (other, there) in itertools.pairwise(positions) if line == other]
    assert min(gaps) >= 2 * LABEL_LETTER_SHARE * (end - start) - 1e-9


@pytest.mark.parametrize(
    ("values", "ticks"),
    [
        pytest.param([2.5, 6], ["1", "2", "3", "5", "7", "10", "20", "30", "50", "70"], id="one decade"),
        pytest.param([0.2, 8, None], ["0.1", "0.2", "0.5", "1", "2", "5", "10", "20", "50"], id="two decades"),
        pytest.param([0.02, 8000], ["0.01", "0.1", "1", "10", "100", "1,000", "10,000"], id="six decades"),
        pytest.param([None], ["1", "2", "3", "5", "7", "10", "20", "30", "50", "70"], id="no values"),
    ],
)
def test_logarithmic_axis_has_round_tick_labels(values: list[float | None], ticks: list[str]) -> None:
    axis = logarithmic([{"y": values, "yaxis": "y2"}, {"y": [1e9]}], "y2")
    assert axis["ticktext"] == ticks
    assert [f"{value:,g}" if value < 1 else f"{value:,}" for value in axis["tickvals"]] == ticks


def test_bundled_plotly_js_matches_the_version_that_validates_the_charts() -> None:
    ours, theirs = (
        re.search(r"plotly\.js .*?v([0-9.]+)", importlib.resources.files(package).joinpath(name).read_text()[:200])
        for package, name in (("testbed.reports", LIBRARY), ("plotly", "package_data/plotly.min.js"))
    )
    assert ours is not None
    assert theirs is not None
    assert ours[1] == theirs[1]


LATE = replace(RESULT.expectations[0], held=False)
CRASHED = Expectation(name="ends", wanted="no process exits on its own", measured="n1 with status 1", held=False)
HARMLESS = Expectation(name="write_gap_ms", wanted="at least 500 ms each time (dark)", measured="9 ms", held=False)
LOST = Verdict(name="sets", held=False, detail="an element is lost")
OVERLOADED = MachineLoad(cpu_percent=99, other_cpu_percent=62, longest_stall_ms=20)
STATES = [
    pytest.param({}, "passed", id="all checks passed"),
    pytest.param({"passed": False, "broke": "no cluster"}, "failed", id="the run aborted"),
    pytest.param(
        {"passed": False, "verdicts": (Verdict(name="x", held=False, detail="", decided=False),)},
        "undecided",
        id="a checker gave up",
    ),
    pytest.param(
        {"passed": False, "verdicts": (Verdict(name="x", held=False, detail="", decided=False),), "broke": "y"},
        "failed",
        id="a checker gave up and the run aborted",
    ),
    pytest.param({"passed": False, "expectations": (LATE,)}, "slow", id="too slow"),
    pytest.param({"passed": False, "expectations": (LATE, CRASHED)}, "failed", id="too slow, and a node crashed"),
    pytest.param({"passed": False, "expectations": (LATE,), "verdicts": (LOST,)}, "failed", id="slow and incorrect"),
    pytest.param({"passed": False, "expectations": (HARMLESS,)}, "undecided", id="a fault had no effect"),
]


@pytest.mark.parametrize(("changes", "status"), STATES)
def test_banner_shows_the_status_of_the_run(changes: dict[str, Any], status: str) -> None:
    result = replace(RESULT, **changes)
    assert status_of(result) == status
    assert f"banner {status}" in render(result)


UNTOUCHED = ApplicationRequests(
    count=90,
    during_faults=0,
    slowest_during_faults_ms=0,
    failed=0,
    failed_by_faults=0,
    retried_by_sdk=0,
    retried_by_application=0,
    risky=0,
    risky_retries=(),
    other_failures=(),
)


def printed_and_rendered(result: RunResult, directory: Path) -> list[str]:
    (directory / "result.json").write_bytes(to_json(result))
    printed = run_trizone("chaos", "report", directory / "result.json").out
    return [" ".join(printed.split()), Page((directory / "report.html").read_text()).text]


def test_failed_application_comes_first_and_is_not_a_correctness_failure(tmp_path: Path) -> None:
    lost = FailedRequest(
        at_s=3.5, ended_s=4, operation="UpdateItem", tables="<b>[/x]\x1b", outcome="unknown", error="lost", faults=(0,)
    )
    twice = replace(lost, retried_by="sdk", retried_at_s=4.1, risk="applied twice")
    requests = replace(
        UNTOUCHED, failed=30, failed_by_faults=30, risky=1, risky_retries=(twice,), other_failures=(lost,)
    )
    verdicts = (Verdict(name="application", held=False, detail="exit status 1"), *RESULT.verdicts)
    result = replace(RESULT, passed=False, application=requests, verdicts=verdicts)
    for text in printed_and_rendered(result, tmp_path):
        assert re.search("APPLICATION FAILED.*application:? failed.*correctness:? passed", text, re.IGNORECASE)
        assert re.search(r"UpdateItem.*<b>\[/x]\\x1b.*kill n1.*applied twice.* 28 more.*linearizable", text)
        assert "not tested" not in text


@pytest.mark.parametrize(("by_sdk", "warning"), [(2, "its SDK retried 2 writes"), (0, "it repeated 2 writes")])
def test_identical_request_is_not_reported_as_a_certain_retry(by_sdk: int, warning: str) -> None:
    requests = replace(UNTOUCHED, failed=2, failed_by_faults=2, risky=2, risky_by_sdk=by_sdk)
    (found,) = application.warnings(requests)
    assert found.startswith(warning)


def test_report_says_if_no_fault_touched_the_application(tmp_path: Path) -> None:
    verdicts = (Verdict(name="application", held=True, detail="exit status 0"), *RESULT.verdicts)
    for text in printed_and_rendered(replace(RESULT, application=UNTOUCHED, verdicts=verdicts), tmp_path):
        assert "no fault made any of its requests fail" in text
        assert "No fault was active during any of its requests" in text


def test_correct_but_slow_run_is_not_reported_as_failed(tmp_path: Path) -> None:
    totals = (replace(RESULT.totals[0], not_sent=777),)
    slow = replace(RESULT, passed=False, expectations=(LATE,), totals=totals, machine_load=OVERLOADED)
    (tmp_path / "result.json").write_bytes(to_json(slow))
    ended = run_trizone("chaos", "report", tmp_path / "result.json")
    assert ended.code == 1
    for text in (" ".join(ended.out.split()), Page((tmp_path / "report.html").read_text()).text):
        assert "CORRECT BUT SLOW" in text
        assert re.search("correctness:? passed.* timing:? missed.* successful write.* overloaded", text, re.IGNORECASE)
        assert "99% busy (other programs used 62%)" in text
        assert re.search("not sent.* 777", text)
        assert not re.search("FAILED|✗", text)
    saved = json.loads(to_json(slow))
    assert (saved["passed"], saved["correctness"], saved["timing"]) == (False, "passed", "missed")
    assert saved["machine_load"]["overloaded"]
    assert saved["expectations"][0]["category"] == "timing"


@pytest.mark.parametrize(
    ("cpu_percent", "stall_ms", "has_warning"), [(60, 20, False), (95, 20, True), (30, 2000, True)], ids=str
)
def test_report_warns_when_the_machine_was_overloaded(cpu_percent: int, stall_ms: int, has_warning: bool) -> None:
    machine = replace(OVERLOADED, cpu_percent=cpu_percent, longest_stall_ms=stall_ms)
    assert ("overloaded" in Page(render(replace(RESULT, machine_load=machine))).text) is has_warning


def test_result_file_in_an_older_format_can_still_be_loaded(tmp_path: Path) -> None:
    saved = json.loads(to_json(replace(RESULT, passed=False, expectations=(LATE,))))
    del saved["correctness"], saved["timing"], saved["machine_load"], saved["expectations"][0]["category"]
    del saved["totals"][0]["not_sent"]
    (tmp_path / "result.json").write_text(json.dumps(saved))
    loaded = load(tmp_path / "result.json")
    assert (loaded.correctness, loaded.timing) == ("passed", "missed")


def test_report_has_no_charts_when_the_cluster_did_not_start() -> None:
    members = ("verdicts", "expectations", "totals", "faults", "gaps", "samples", "leaders", "staleness", "events")
    empty = replace(RESULT, passed=False, broke="the cluster did not start", errors={}, **dict.fromkeys(members, ()))
    html = render(empty)
    assert "the cluster did not start" in html
    assert "plotly.js v" not in html


def test_outage_table_shows_the_count_and_percentiles() -> None:
    (row,) = gap_rows(RESULT.gaps)
    assert (row["count"], row["p50"], row["p99"], row["max"]) == (100, 50, 99, 100)


def test_result_and_report_are_unchanged_by_saving_and_loading(tmp_path: Path) -> None:
    (tmp_path / "result.json").write_bytes(to_json(RESULT))
    loaded = load(tmp_path / "result.json")
    assert loaded == RESULT
    assert render(loaded) == render(RESULT)


def test_chaos_result_is_rendered_as_a_table_row_and_an_svg_for_the_docs() -> None:
    line = row(RESULT)
    assert line == "| `kill-leader` | 13,960 | 3 | 21 | 100 | 100 | – |"
    assert with_rows("a\n| `kill-leader` | old |\nb", [RESULT]) == f"a\n{line}\nb"
    failed = row(replace(RESULT, broke="a node exited"))
    assert failed.startswith("| `kill-leader` (failed) |")
    assert with_rows(failed, [RESULT]) == line
    with pytest.raises(ValueError, match="no table row for kill-leader"):
        with_rows("| `other` | old |", [RESULT])
    result = replace(RESULT, about=HOSTILE, faults=(replace(RESULT.faults[0], victims=("n1", "r1")),))
    svg = ElementTree.fromstring(picture(result))
    texts = ["".join(element.itertext()) for element in svg]
    assert "az-a is down (n1, r1)" in texts
    assert HOSTILE in texts


def test_replica_moves_are_shown_on_the_timeline_and_in_tables(tmp_path: Path) -> None:
    move = Move(partition=2, source=HOSTILE, destination="n4", began_s=3.5, ended_s=12.0, outcome="completed")
    moved = replace(RESULT, moves=(move,), added_nodes={"n4": "az-a"})
    chart = figures.timeline(moved)
    plotly.graph_objects.Figure(chart)
    (bars,) = (trace for trace in chart["data"] if trace["yaxis"] == "y5")
    assert (bars["base"], bars["x"], bars["y"]) == ([3.5], [8.5], ["p2"])
    assert bars["marker"]["color"] == [figures.timeline_of(moved).node_colors["n4"]]
    assert "<" not in bars["text"][0]
    assert chart["layout"]["xaxis"]["range"][1] == 12.0
    assert {HOSTILE, "completed", "n4 in az-a"} <= set(Page(render(moved)).texts)
    assert "yaxis5" not in figures.timeline(RESULT)["layout"]
    path = tmp_path / "result.json"
    path.write_bytes(to_json(moved))
    assert load(path) == moved
    shown = run_trizone("chaos", "report", path).out
    assert re.search(r"n4\W+3\.5\W+12\.0\W+completed", shown)
    assert "added     n4 in az-a" in shown


def test_report_shows_partition_splits_and_throttled_requests() -> None:
    split = Split(parent=1, child=7, reason="throttling", at_s=2.5, throttled_before=1234)
    result = replace(RESULT, samples=(replace(sample(1.0, "hot", failed=5), throttled=4),), splits=(split,))
    figure = figures.timeline(result)
    bars = {trace["name"]: trace["y"] for trace in figure["data"] if trace.get("yaxis") == "y3"}
    assert (bars["refused"], bars["throttled"]) == ([2.0], [8.0])
    assert [shape["x0"] for shape in figure["layout"]["shapes"] if shape["type"] == "line"] == [2.5]
    assert '<td>7</td><td>throttling</td><td class="n">2.5</td><td class="n">1,234</td>' in render(result)
    assert "Partition splits" not in render(RESULT)


def test_latency_chart_shows_gaps_for_intervals_without_samples() -> None:
    result = replace(RESULT, seconds=3.0, samples=(sample(0.0, "write"), sample(1.5, "write")))
    traces = {trace["name"]: trace for trace in figures.timeline(result)["data"]}
    assert traces["write"]["y"] == [200, 0, 0, 200, 0, 0]
    assert traces["write p99"]["y"] == [20, None, None, 20, None, None]
    assert traces["write p99"]["marker"]["size"][3] > 0, "a value without neighbours must stay visible"


def test_error_rate_chart_combines_samples_of_different_durations() -> None:
    samples = (sample(0.0, "write", failed=1), replace(sample(0.1, "load", failed=10), width_s=1.0))
    traces = {trace["name"]: trace for trace in figures.timeline(replace(RESULT, samples=samples))["data"]}
    assert (traces["refused"]["x"], traces["refused"]["y"]) == ([0.25, 0.75], [12, 10])


def test_longest_outage_is_shown_with_its_fault_and_raft_events() -> None:
    gaps, events = (replace(RESULT.gaps[-1], began_s=3.0),), (Event(at_s=3.05, kind="elected", text=HOSTILE),)
    page = Page(render(replace(RESULT, gaps=gaps, gap_events=events)))
    assert "partition 1 succeeded for 100 ms, from 3.00 s to 3.10 s, during “kill n1 (az-a)”" in page.text
    assert HOSTILE in page.texts
    assert "Longest gap" not in Page(render(RESULT)).text, "earlier versions did not save when a gap began"


def test_result_of_an_earlier_release_is_shown_with_the_current_names_of_its_faults(tmp_path: Path) -> None:
    path = Path(__file__).with_name("result_2b5cd3b2.json").copy_into(tmp_path)
    shown = json.loads(run_trizone("chaos", "report", path, "--json").out)
    names = ["delay", "slow-disk", "hang-reads", "isolate", "clock", "fail-sync", "full-disk"]
    assert [fault["name"] for fault in shown["faults"]] == names
    for kind in ("fault", "heal"):
        assert [event["text"].split()[0] for event in shown["events"] if event["kind"] == kind] == names
    page = Page((tmp_path / "report.html").read_text()).text
    assert "fail-sync" in page
    assert not re.search("slow_link|slow_sync|hung_reads|clock_skew|sync_failure|write.failure", page)
