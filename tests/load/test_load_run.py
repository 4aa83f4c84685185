"""`trizone load run` against a real cluster."""

import importlib.util
import json
import signal
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from load import result as results
from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("load", "cli/load")]

NEEDS_SDK = pytest.mark.skipif(importlib.util.find_spec("trizone") is None, reason="the SDK is not installed")


def command(cluster: LocalCluster, directory: Path, *arguments: str, workload: str = "mixed") -> list[str]:
    base = [
        sys.executable,
        "-m",
        "trizone_server",
        "load",
        "run",
        workload,
        "--data",
        str(cluster.data),
        "--report",
        str(directory),
    ]
    return [*base, "--records", "200", "--warmup", "0.2", "--clients", "6", "--workers", "2", *arguments]


@pytest.mark.parametrize(
    "options",
    [
        pytest.param(("--via", "http", "--rate", "150"), marks=pytest.mark.fast),
        pytest.param(("--via", "sdk"), marks=NEEDS_SDK),
    ],
    ids=["http, open loop", "sdk, closed loop"],
)
def test_load_run_with_verify_succeeds_and_deletes_its_table(
    shared_cluster: LocalCluster, tmp_path: Path, options: tuple[str, ...]
) -> None:
    argv = command(shared_cluster, tmp_path, "--seconds", "1", "--verify", "--json", *options)
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = results.load(tmp_path / "result.json")
    assert json.loads(ended.stdout)["totals"][-1]["done"] == found.all.done > 0
    assert found.verification is not None
    assert found.verification.held
    assert found.verification.acknowledged > found.verification.items > 200
    # A condition can fail because of another client's update.
    assert set(found.all.errors) <= {"ConditionalCheckFailedException"}
    # Other tests also have tables in this cluster.
    names = shared_cluster.dynamodb().list_tables(ExclusiveStartTableName="load-")["TableNames"]
    assert not [name for name in names if name.startswith("load-")]


@pytest.mark.parametrize("via", ["http", pytest.param("sdk", marks=NEEDS_SDK)])
def test_bank_transfer_workload_loses_no_money_under_contention(
    shared_cluster: LocalCluster, tmp_path: Path, via: str
) -> None:
    options = ("--via", via, "--seconds", "2", "--verify", "--json", "--hot-items", "0.01", "--hot-items", "1")
    argv = command(shared_cluster, tmp_path, *options, workload="transfer")
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = results.load(tmp_path / "result.json")
    assert found.verification is not None
    assert found.verification.held
    assert set(found.all.errors) <= {"TransactionCanceledException"}
    transfers = {step.hot_items: step for step in found.contention if step.kind == "transfer"}
    # Six clients compete for 2 accounts, and then for 200.
    assert transfers[0.01].cancelled_share > transfers[1.0].cancelled_share
    assert transfers[1.0].done > 0


def test_ctrl_c_stops_the_run_and_saves_partial_results(shared_cluster: LocalCluster, tmp_path: Path) -> None:
    argv = command(shared_cluster, tmp_path, "--seconds", "600")
    began_s = time.monotonic()
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        # A line with a rate shows that something has been measured.
        progress = next(line for line in process.stdout if "running: " in line and "/s, p50" in line)
        process.send_signal(signal.SIGINT)
        rest = process.stdout.read()
    assert process.returncode == 130, progress + rest
    assert "interrupted" in rest
    found = results.load(tmp_path / "result.json")
    assert found.interrupted
    assert found.all.done > 0
    assert 0 < found.seconds < time.monotonic() - began_s, "the actual duration, not the requested one"


def test_report_describes_the_cluster_and_marks_faults_and_elections(tmp_path: Path) -> None:
    overrides = {"fault_injection": {"enabled": True}, "durability": "os"}
    with closing(LocalCluster(tmp_path / "cluster", routers=2, overrides=overrides)) as cluster:
        cluster.start()
        cluster.kill("r2")
        with closing(RequestFaults(ClusterFolder(cluster.data))) as rules:
            rules.add({"kind": "throttle", "table": "unused", "seconds": 300})
        argv = command(cluster, tmp_path, "--seconds", "120", "--rate", "50")
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdout is not None
            next(line for line in process.stdout if "running: " in line and "/s, p50" in line)
            victim = cluster.leader(1)
            cluster.kill(victim)
            wait_until(lambda: cluster.leader(1) != victim, timeout_s=30, what="another leader")
            process.send_signal(signal.SIGINT)
            assert f"down ({victim})" in process.stdout.read()
    found = results.load(tmp_path / "result.json")
    faults = {(fault.name, fault.victim) for fault in found.faults}
    assert faults >= {("down", victim), ("down", "r2"), ("request fault", "r1")}
    assert any(change.partition == 1 and change.leader != victim for change in found.timeline.elections)
    page = (tmp_path / "report.html").read_text()
    for text in ("n1 in az-a", "without being synced", "down (observed)", "new leader"):
        assert text in page


def test_results_are_still_printed_when_saving_them_fails(shared_cluster: LocalCluster, tmp_path: Path) -> None:
    (tmp_path / "result.json").mkdir()
    argv = command(shared_cluster, tmp_path, "--seconds", "1")
    ended = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 1
    assert f"cannot save the results in {tmp_path}: Is a directory" in ended.stderr
    assert "p99.9" in ended.stdout
    assert "result.json" not in ended.stdout
