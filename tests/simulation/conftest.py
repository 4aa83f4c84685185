"""Fixtures for the simulation's tests. It also makes the helper modules of this directory importable."""

import logging
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import structlog

from simulation.base import sampling

sys.path.insert(0, str(Path(__file__).parent))

from scripted_cluster import ScriptedCluster, StartCluster


@pytest.fixture(autouse=True)
def _silence_logs() -> Iterator[None]:
    """Logging is slow, and the trace already contains the nodes' events."""
    before = structlog.get_config()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    yield
    structlog.configure(**before)


@pytest.fixture
def fixed_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Turn off node changes, splits and extra workloads, for tests that rely on the events of a particular seed."""
    monkeypatch.setattr(sampling, "_NODE_CHANGES_PROBABILITY", 0.0)
    monkeypatch.setattr(sampling, "_SPLITS_PROBABILITY", 0.0)
    monkeypatch.setattr(sampling, "_EXTRA_LOADS_PROBABILITY", 0.0)
    monkeypatch.setattr(sampling, "_VECTOR_REMAINDERS", ())


@pytest.fixture
def start_cluster(request: pytest.FixtureRequest) -> StartCluster:
    """Starts a ScriptedCluster with the given knobs, and waits until it has settled."""

    def start(**overrides: Any) -> ScriptedCluster:
        cluster = ScriptedCluster(**overrides)
        request.addfinalizer(cluster.end)
        cluster.start()
        cluster.settle()
        return cluster

    return start


@pytest.fixture
def digest_in_another_process() -> Callable[..., str]:
    """Runs `python -m simulation` with the given options and a different hash seed, and returns the digest."""

    def digest(*options: str) -> str:
        command, environment = [sys.executable, "-m", "simulation", *options], {**os.environ, "PYTHONHASHSEED": "4242"}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout.split()[-1]

    return digest
