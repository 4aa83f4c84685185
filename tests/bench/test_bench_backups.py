"""`make bench-backups` runs; the parts that need minutes are left to people."""

from __future__ import annotations

from pathlib import Path

import pytest
from backups import main

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench", separate=True)]


def test_a_short_run(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--parts=bytes", "--changes=200", "--ship-interval-ms=100", "--folder", str(tmp_path)]) == 0
    assert capsys.readouterr().out.count("stored for each ") == 3


def test_two_clusters_serve_in_time_slices(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--parts=recovery", "--rounds=1", "--seconds=1", "--connections=8", "--folder", str(tmp_path)]) == 0
    assert "PutItem x8 with recovery: " in capsys.readouterr().out
    assert not list(tmp_path.iterdir())
