"""`make bench-streams` measures puts that make records, and says all its figures."""

from __future__ import annotations

from pathlib import Path

import pytest
from streams import main

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench")]


def test_a_short_run(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    short = ["--rounds=1", "--seconds=1", "--latency-seconds=2", "--items=100", "--connections=4"]
    assert main([*short, "--folder", str(tmp_path)]) == 0
    said = capsys.readouterr().out
    assert all(figure in said for figure in ("with a stream: ", "and a reader: ", "p99", "records/s"))
    assert float(said.rpartition("records per put: ")[2]) > 0.7
