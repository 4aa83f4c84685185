"""The `throughput` benchmark and the example program run against a real cluster, and clean up afterwards."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from benchmarks.harness.cluster import temporary_cluster
from benchmarks.load.generators import CpuMeter, Load, OwnGenerator
from benchmarks.load.requests import OPERATIONS
from local.base.signals import StopRequests

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180), pytest.mark.rotating("benchmarks", separate=True)]

ROOT = Path(__file__).parents[2]


def test_every_operation_is_measured_without_errors(tmp_path: Path, data_directory: Path) -> None:
    report = tmp_path / "report.json"
    command = [sys.executable, "-m", "benchmarks", "throughput", "--seconds", "0.2", "--connections", "1,8"]
    command += ["--items", "200", "--operations", ",".join(OPERATIONS)]
    command += ["--generator", "own", "--folder", str(data_directory), "--json", str(report)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=150)
    assert done.returncode == 0, done.stdout + done.stderr
    results: list[dict[str, Any]] = json.loads(report.read_text())["results"]
    assert [(result["operation"], result["connections"]) for result in results] == [
        (operation, connections) for operation in OPERATIONS for connections in (1, 8)
    ]
    for result in results:
        assert result["operations"] > 0
        assert result["errors"] == 0
        assert 0 < result["p50_ms"] <= result["p99_ms"] <= result["max_ms"]
        assert {"n1", "n2", "n3", "r1", "load", "others"} == result["cpu_percent"].keys()


def test_load_generator_and_example_program_run_against_a_real_cluster(tmp_path: Path) -> None:
    with StopRequests() as stops, temporary_cluster(tmp_path, "sync", stops, print) as target:
        load = Load(target.host, target.port, OPERATIONS["strong"], connections=4, keys=10, seconds=0.3)
        measured = OwnGenerator().run(load, CpuMeter(target.processes), stops)
        assert measured.operations == 0
        assert measured.errors > 0
        assert "ResourceNotFoundException" in measured.first_error

        command = [sys.executable, str(ROOT / "examples" / "load_time_zones.py"), "--threads", "8"]
        command += ["--endpoint", f"http://{target.host}:{target.port}", "--items", "200"]
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=150)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "rejected; returned the item" in done.stdout
        assert "0 items differ from the file" in done.stdout
    assert list(tmp_path.iterdir()) == []
