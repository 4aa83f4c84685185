"""Scenarios with several regions: validation, replication lag, checks, and a short run that loses a region."""

import json
from pathlib import Path

import pytest
from in_process_cli import run_trizone

from chaos import result as results
from chaos import scenario_loader
from chaos.region_lag import Beat, Outage, behind_ms, check_outages, still_behind
from chaos.report import render
from chaos.result import RegionLag
from chaos.workloads.regions import differences
from testbed.harness.cluster import processes_below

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


def lag_sample(source: str, target: str, seen: int, *, is_answered: bool = True) -> RegionLag:
    return RegionLag(at_s=5, source=source, target=target, behind_ms=behind_ms(BEATS, seen, 5), is_answered=is_answered)


@pytest.mark.unit
@pytest.mark.parametrize(
    ("old", "new", "reason"),
    [
        ("region: us-west-1", "region: mars", "short:8: .*'mars' is not listed"),
        ("eu-west-1, ", "", "short:6: .*2 to 8 distinct"),
        ("eu-west-1", "us-west-1", "2 to 8 distinct"),
        ("eu-west-1", "a/b", "1 to 32 characters"),
        ("workload:", "workload:\n  streams: {}", "remove one of the two"),
    ],
)
def test_invalid_region_scenario_is_refused(old: str, new: str, reason: str) -> None:
    with pytest.raises(scenario_loader.ScenarioError, match=reason):
        scenario_loader.load(SHORT.replace(old, new), "short")


@pytest.mark.unit
def test_replication_lag_is_the_age_of_the_oldest_write_missing_from_a_region() -> None:
    assert [behind_ms(BEATS, seen, 3.5) for seen in range(6)] == [2500, 500, 0, 0, 0, 0]
    assert still_behind([lag_sample("a", "b", 1), lag_sample("a", "b", 2)], 3.5) == ""
    assert still_behind([lag_sample("a", "b", 1)], 3.5) == "b is behind a"
    assert still_behind([lag_sample("a", "b", 4, is_answered=False)], 3.5) == "b is behind a"


@pytest.mark.unit
@pytest.mark.parametrize(
    ("beats", "seen", "violations"),
    [
        (BEATS, 2, ()),
        (BEATS[:1], 1, ("a accepted no writes while c was down",)),
        (BEATS, 1, ("b received no writes from a while c was down",)),
    ],
)
def test_outage_check_fails_if_a_surviving_region_stops_writing_or_replicating(
    beats: list[Beat], seen: int, violations: tuple[str, ...]
) -> None:
    lags = [lag_sample("a", "b", seen), lag_sample("b", "a", 4)]
    assert check_outages([Outage("c", 2, 6)], {"a": beats, "b": BEATS, "c": []}, lags).violations == violations


@pytest.mark.unit
def test_item_missing_from_one_region_is_reported_as_a_difference() -> None:
    assert differences({"a": {"x": {}}, "b": {"x": {}, "y": {"v": 1}}}) == ["y: a has nothing, b has {'v': 1}"]


@pytest.mark.cluster
@pytest.mark.timeout(300)
@pytest.mark.rotating("chaos", "cli/chaos", "testbed/histories", separate=True)
def test_killed_region_catches_up_after_it_restarts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    file, saved = tmp_path / "short.yaml", tmp_path / "result.json"
    file.write_text(SHORT)
    ended = run_trizone("chaos", "run", file, "--seed", 1, "--report", tmp_path)
    assert ended.code == 0, ended.out + ended.err
    found = results.load(saved)
    checks = {verdict.name for verdict in found.verdicts}
    assert checks >= {"regions are equal", "last writer wins", "other regions went on"}
    assert any(lag.target == "us-west-1" and lag.behind_ms and not lag.is_answered for lag in found.region_lags)
    assert 'id="chart-regions"' in (tmp_path / "report.html").read_text()
    assert not processes_below(tmp_path)

    # Results saved by a version without regions lack this member.
    document = json.loads(saved.read_text())
    del document["region_lags"]
    saved.write_text(json.dumps(document))
    assert 'id="chart-regions"' not in render(results.load(saved))
