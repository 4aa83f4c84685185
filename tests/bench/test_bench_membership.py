"""The `membership` benchmark runs, and computes its ratios correctly."""

from pathlib import Path

import pytest

from benchmarks.commands.membership import Rebuild, latency_line, main, rebuild_lines
from benchmarks.load.generators import Measurement


def window(p99_ms: float, errors: int = 0) -> Measurement:
    return Measurement("put", 64, 2500, 5.0, 1.0, p99_ms, 99.0, errors, "", {})


@pytest.mark.unit
def test_latency_report_compares_the_median_p99_before_and_during_a_membership_change() -> None:
    line = latency_line(500, [window(9), window(10), window(50)], [window(11), window(13), window(80, errors=2)])
    assert "p99 13.0 ms, 10.0 ms before, +30%" in line
    assert "worst of 3 windows 80.0 ms; errors: 2" in line
    assert "not measured" in latency_line(500, [window(9)], [])


@pytest.mark.unit
def test_rebuild_report_shows_seconds_per_gb_and_memory_growth() -> None:
    small, large = Rebuild(125, 10.0, 90 << 20, 100 << 20, 80 << 20), Rebuild(500, 40.0, 99 << 20, 110 << 20, 160 << 20)
    *_, speed, memory = rebuild_lines(small, large)
    assert speed.startswith("rebuild per GB: 80 s")
    assert "x4 the data: sender x1.10, receiver x2.00" in memory


@pytest.mark.rotating("benchmarks")
@pytest.mark.cluster
def test_short_benchmark_run_measures_how_long_a_node_takes_to_join(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["--parts=join", "--folder", str(tmp_path)]) == 0
    assert "join: first replica served after " in capsys.readouterr().out
    assert not list(tmp_path.iterdir())
