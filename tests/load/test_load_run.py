"""The command against a real cluster: a run that is verified, one that is interrupted, and what it refuses."""

from __future__ import annotations

import importlib.util
import json
import signal
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from local.clients.request_faults import RequestFaults
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from testbed.load import result as results

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("testbed/load", "cli/load")]


def command(cluster: LocalCluster, folder: Path, *arguments: str) -> list[str]:
    base = [sys.executable, "-m", "load", "run", "mixed", "--data", str(cluster.data), "--report", str(folder)]
    return [*base, "--records", "200", "--warmup", "0.2", "--clients", "6", "--workers", "2", *arguments]


@pytest.mark.parametrize(
    "how",
    [
        pytest.param(("--via", "http", "--rate", "150"), marks=pytest.mark.fast),
        pytest.param(
            ("--via", "sdk"),
            marks=pytest.mark.skipif(importlib.util.find_spec("trizone") is None, reason="the SDK is not installed"),
        ),
    ],
    ids=["http, open loop", "sdk, closed loop"],
)
def test_a_run_measures_verifies_and_leaves_nothing_behind(
    shared_cluster: LocalCluster, tmp_path: Path, how: tuple[str, ...]
) -> None:
    asked = command(shared_cluster, tmp_path, "--seconds", "1", "--verify", "--json", *how)
    ended = subprocess.run(asked, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = results.load(tmp_path / "result.json")
    assert json.loads(ended.stdout)["totals"][-1]["done"] == found.all.done > 0
    assert found.verification is not None
    assert found.verification.held
    assert found.verification.acknowledged > found.verification.items > 200
    # Nothing but a condition that another client's update had changed.
    assert set(found.all.errors) <= {"ConditionalCheckFailedException"}
    # Other tests have tables there, too.
    names = shared_cluster.dynamodb().list_tables(ExclusiveStartTableName="load-")["TableNames"]
    assert not [name for name in names if name.startswith("load-")]


@pytest.mark.parametrize(
    "via",
    [
        "http",
        pytest.param(
            "sdk",
            marks=pytest.mark.skipif(importlib.util.find_spec("trizone") is None, reason="the SDK is not installed"),
        ),
    ],
)
def test_transfers_are_cancelled_by_contention_and_lose_no_money(
    shared_cluster: LocalCluster, tmp_path: Path, via: str
) -> None:
    words = command(shared_cluster, tmp_path, "--via", via, "--seconds", "2", "--verify", "--json")
    words[words.index("mixed")] = "transfer"
    ended = subprocess.run(
        [*words, "--hot-items", "0.01", "--hot-items", "1"], capture_output=True, text=True, timeout=60, check=False
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    found = results.load(tmp_path / "result.json")
    assert found.verification is not None
    assert found.verification.held
    assert set(found.all.errors) <= {"TransactionCanceledException"}
    transfers = {one.hot_items: one for one in found.contention if one.kind == "transfer"}
    # Two accounts that six clients want, and two hundred.
    assert transfers[0.01].cancelled_share > transfers[1.0].cancelled_share
    assert transfers[1.0].done > 0


def test_ctrl_c_ends_in_order_with_the_results_so_far(shared_cluster: LocalCluster, tmp_path: Path) -> None:
    asked = command(shared_cluster, tmp_path, "--seconds", "600")
    began_s = time.monotonic()
    with subprocess.Popen(asked, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        # A line with a rate: something has been measured.
        said = next(line for line in process.stdout if "running: " in line and "/s, p50" in line)
        process.send_signal(signal.SIGINT)
        rest = process.stdout.read()
    assert process.returncode == 130, said + rest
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
        words = command(cluster, tmp_path, "--seconds", "120", "--rate", "50")
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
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


def test_result_is_printed_if_it_cannot_be_saved(shared_cluster: LocalCluster, tmp_path: Path) -> None:
    (tmp_path / "result.json").mkdir()
    words = command(shared_cluster, tmp_path, "--seconds", "1")
    ended = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 1
    assert f"cannot save the results in {tmp_path}: Is a directory" in ended.stderr
    assert "p99.9" in ended.stdout
    assert "result.json" not in ended.stdout
