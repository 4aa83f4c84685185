"""Scenarios with regions: what is refused, what is measured, what is found, and a short run that loses a region."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from in_process_cli import run_trizone

from chaos import result as results
from chaos import scenario
from chaos.region_lag import Beat, Outage, behind_ms, check_outages, still_behind
from chaos.report import render
from chaos.result import RegionLag
from chaos.workloads.regions import differences
from testbed.harness.cluster import processes_below

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.rotating("chaos", "cli/chaos", "testbed/histories", separate=True),
]

SHORT = """\
name: short
about: One of two regions dies and comes back.
seconds: 2
settings: {partitions: {count: 1}}
workload:
  regions: {names: [eu-west-1, us-west-1], clients: 1, delay_ms: 50}
faults:
  - {fault: kill_region, region: us-west-1, at: 1, for: 4}
"""
BEATS = [Beat(1, 0.9, 1.0), Beat(2, 2.9, 3.0), Beat(4, 3.9, 4.0)]


def look(source: str, target: str, seen: int, *, is_answered: bool = True) -> RegionLag:
    return RegionLag(at_s=5, source=source, target=target, behind_ms=behind_ms(BEATS, seen, 5), is_answered=is_answered)


@pytest.mark.parametrize(
    ("right", "wrong", "reason"),
    [
        ("region: us-west-1", "region: mars", "short:8: .*'mars' is not listed"),
        ("eu-west-1, ", "", "short:6: .*2 to 8 distinct"),
        ("eu-west-1", "us-west-1", "2 to 8 distinct"),
        ("eu-west-1", "a/b", "1 to 32 characters"),
        ("workload:", "workload:\n  streams: {}", "remove one of the two"),
    ],
)
def test_what_cannot_run_is_refused(right: str, wrong: str, reason: str) -> None:
    with pytest.raises(scenario.ScenarioError, match=reason):
        scenario.load(SHORT.replace(right, wrong), "short")


def test_a_region_is_behind_since_the_first_acknowledged_write_that_it_lacks() -> None:
    assert [behind_ms(BEATS, seen, 3.5) for seen in range(6)] == [2500, 500, 0, 0, 0, 0]
    assert still_behind([look("a", "b", 1), look("a", "b", 2)], 3.5) == ""
    assert still_behind([look("a", "b", 1)], 3.5) == "b is behind a"
    assert still_behind([look("a", "b", 4, is_answered=False)], 3.5) == "b is behind a"


@pytest.mark.parametrize(
    ("beats", "seen", "violations"),
    [
        (BEATS, 2, ()),
        (BEATS[:1], 1, ("a accepted no writes while c was down",)),
        (BEATS, 1, ("b received no writes from a while c was down",)),
    ],
)
def test_the_others_must_write_and_hear_each_other(beats: list[Beat], seen: int, violations: tuple[str, ...]) -> None:
    looks = [look("a", "b", seen), look("b", "a", 4)]
    assert check_outages([Outage("c", 2, 6)], {"a": beats, "b": BEATS, "c": []}, looks).violations == violations


def test_an_item_that_one_region_alone_has_is_a_difference() -> None:
    assert differences({"a": {"x": {}}, "b": {"x": {}, "y": {"v": 1}}}) == ["y: a has nothing, b has {'v': 1}"]


def test_a_region_is_lost_and_catches_up(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    file, saved = tmp_path / "short.yaml", tmp_path / "result.json"
    file.write_text(SHORT)
    ended = run_trizone("chaos", "run", file, "--seed", 1, "--report", tmp_path)
    assert ended.code == 0, ended.out + ended.err
    found = results.load(saved)
    assert {one.name for one in found.verdicts} >= {"regions are equal", "last writer wins", "other regions went on"}
    assert any(one.target == "us-west-1" and one.behind_ms and not one.is_answered for one in found.region_lags)
    assert 'id="chart-regions"' in (tmp_path / "report.html").read_text()
    assert not processes_below(tmp_path)

    # As a version without regions has saved it.
    saved.write_text(
        json.dumps({key: one for key, one in json.loads(saved.read_text()).items() if key != "region_lags"})
    )
    assert 'id="chart-regions"' not in render(results.load(saved))
