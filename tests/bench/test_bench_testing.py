"""The `testing` benchmark measures a suite against Trizone, and reports medians with the right ratios."""

import sysconfig
from pathlib import Path

import pytest
from refusals import refused

from benchmarks.commands import testing
from benchmarks.commands.testing import BASE, FIRST_RESPONSE, FIXTURE, HELP, IDLE_MEMORY, MEMORY, RUN, UP, VERSION, WALL
from local.base.signals import StopRequests


@pytest.mark.unit
def test_report_shows_medians_and_the_ratio_of_trizone_to_each_baseline() -> None:
    compared = (FIRST_RESPONSE, FIXTURE, WALL, testing.OWN_TABLES, IDLE_MEMORY, MEMORY)
    samples = {row: {"Trizone": [1, 2, 9], "moto": [8]} for row in compared}
    samples |= {row: {"Trizone": [3], BASE: [4]} for row in (UP, HELP, VERSION)} | {RUN: {"Trizone": [5]}}
    lines = testing.report(samples, ["moto"])
    assert lines[0] == "| Measurement | Trizone | moto | Ratio to moto |"
    assert f"| {WALL} | 2 | 8 | 0.25 |" in lines
    assert "| `trizone up --temporary` (s) | 2 | 4 | 0.50 |" in lines
    assert f"| {UP} | 3 | 4 | 0.75 |" in lines
    assert f"| {RUN} | 5 | – | – |" in lines


@pytest.mark.rotating("benchmarks", separate=True)
@pytest.mark.cluster
@pytest.mark.skipif(not Path("/proc/self/status").exists(), reason="reads memory use from /proc")
def test_benchmark_measures_test_suite_duration_and_cluster_memory(tmp_path: Path) -> None:
    with StopRequests() as stops:
        figures = testing.run_suite(testing.Temporary(stops, testing.TRIZONE), tmp_path, ["-k", "1000"])
    assert 0 < figures[FIXTURE] / 1000 < figures[WALL]
    # Four servers need more than this, so they were found.
    assert figures[MEMORY] > 50


@pytest.mark.rotating("benchmarks", separate=True)
@pytest.mark.cluster
def test_suite_runs_on_moto_in_process_without_a_server(tmp_path: Path) -> None:
    with StopRequests() as stops:
        moto = testing.InProcessMoto(stops, print)
        moto.packages = Path(sysconfig.get_path("purelib"))
        assert testing.run_suite(moto, tmp_path, ["-k", "1000"]).keys() == {FIXTURE, WALL}


@pytest.mark.rotating("benchmarks", separate=True)
@pytest.mark.cluster
def test_timing_a_failing_command_raises_an_error_with_its_output() -> None:
    with StopRequests() as stops, refused(message_part="exited with status 3:\nbroken"):
        testing.run_timed(["sh", "-c", "echo broken; exit 3"], stops)
