"""The benchmarks find the processes of `trizone up`, whose CPU time they report."""

from __future__ import annotations

from pathlib import Path

import pytest
from bench_cluster import CONFIG
from bench_up import THIS_PROGRAM, served

from local.base.signals import StopRequests

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench")]


def test_every_forked_node_and_router_is_found(tmp_path: Path) -> None:
    with StopRequests() as stops, served(THIS_PROGRAM, CONFIG, tmp_path, stops) as target:
        assert sorted(target.processes) == ["n1", "n2", "n3", "r1"]
