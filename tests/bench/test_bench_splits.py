"""The `splits` benchmark runs, and takes the slowest probe of each split as its pause."""

from pathlib import Path

import pytest

from benchmarks.commands.splits import Window, main, result_lines


@pytest.mark.unit
def test_split_pause_is_measured_as_the_latency_of_the_slowest_request() -> None:
    splits = [Window([1.0, 2.0], [1.0, 30.0], errors=0), Window([1.0, None], [2.0, 50.0], errors=2), None]
    counted, moving, staying, _, failed = result_lines([Window([1.0], [1.0], errors=0)], splits)
    assert counted.startswith("splits: 2 measured, 1 left out")
    assert moving.startswith("moving half: pause p50 30.0 ms, p99 50.0 ms, max 50.0 ms; latency p50 2.0 ms")
    assert staying.startswith("staying half: pause p50 1.0 ms, p99 2.0 ms")
    assert failed == "failed requests: 3"


@pytest.mark.rotating("benchmarks")
@pytest.mark.cluster
def test_split_benchmark_runs_and_reports_the_pause_caused_by_a_split(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["--clusters=1", "--partitions=1", "--seconds=1", "--folder", str(tmp_path)]) == 0
    assert "moving half: pause p50 " in capsys.readouterr().out
    assert not list(tmp_path.iterdir())
