"""Short runs of benchmarks that start their own clusters. The parts that take minutes are not tested."""

from pathlib import Path

import pytest

from benchmarks.commands import backups, streams, vectors
from benchmarks.harness.cluster import CONFIG
from benchmarks.harness.up import TRIZONE_COMMAND, running_up
from local.base.signals import StopRequests

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("benchmarks", separate=True)]


def test_backups_benchmark_reports_the_stored_bytes(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert backups.main(["--parts=bytes", "--changes=200", "--ship-interval-ms=100", "--folder", str(tmp_path)]) == 0
    assert capsys.readouterr().out.count("stored for each ") == 3


def test_backups_benchmark_measures_put_item_with_point_in_time_recovery(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    short = ["--parts=recovery", "--rounds=1", "--seconds=1", "--connections=8"]
    assert backups.main([*short, "--folder", str(tmp_path)]) == 0
    assert "PutItem x8 with recovery: " in capsys.readouterr().out
    assert not list(tmp_path.iterdir())


def test_streams_benchmark_prints_every_measurement(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    short = ["--rounds=1", "--seconds=1", "--latency-seconds=2", "--items=100", "--connections=4"]
    assert streams.main([*short, "--folder", str(tmp_path)]) == 0
    output = capsys.readouterr().out
    assert all(figure in output for figure in ("with a stream: ", "and a reader: ", "p99", "records/s"))
    assert float(output.rpartition("records per put: ")[2]) > 0.7


def test_vector_search_benchmark_completes_and_prints_its_comparisons(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert vectors.main(["--sizes=60", "--rounds=1", "--folder", str(tmp_path)]) == 0
    assert capsys.readouterr().out.count(", ratio ") == 3
    assert not list(tmp_path.iterdir())


def test_benchmark_discovers_all_node_and_router_processes(tmp_path: Path) -> None:
    with StopRequests() as stops, running_up(TRIZONE_COMMAND, CONFIG, tmp_path, stops) as target:
        assert sorted(target.processes) == ["n1", "n2", "n3", "r1"]
