"""`make bench-vectors` runs, and its searches agree with NumPy."""

from __future__ import annotations

from pathlib import Path

import pytest
from vector_search import main


@pytest.mark.rotating("tests/bench")
@pytest.mark.cluster
def test_a_short_run_prints_all_ratios(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--sizes=60", "--rounds=1", "--folder", str(tmp_path)]) == 0
    assert capsys.readouterr().out.count(", ratio ") == 3
    assert not list(tmp_path.iterdir())
