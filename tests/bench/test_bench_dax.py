"""`make bench-dax` runs, and its own checks of hits and misses pass."""

from __future__ import annotations

import argparse

import dax_cache
import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench")]


def test_every_row_of_the_speed_part_is_measured(dax_cluster: LocalCluster, capsys: pytest.CaptureFixture[str]) -> None:
    dax_cache.speed(dax_cache.Bench(dax_cluster), argparse.Namespace(keys=50, rounds=2, seconds=0.02))
    rows = capsys.readouterr().out.splitlines()[1:]
    assert [row.split()[0].rstrip(",") for row in rows] == ["hits", "hits", "misses", "misses", "writes", "writes"]
