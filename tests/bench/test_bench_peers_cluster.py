"""The `peers` benchmark with real processes: its measurements, missing or failing peers, and its cleanup."""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from refusals import refusal, refused

from benchmarks.peers.install import Cache, run_to_end
from benchmarks.peers.peer import Processes
from benchmarks.peers.results import WITH_TRANSACTIONS
from local.base.errors import CommandError
from local.base.signals import StopRequests

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(240), pytest.mark.rotating("benchmarks", separate=True)]


def command(data_directory: Path, *options: str) -> list[str]:
    folders = ["--folder", str(data_directory), "--cache", str(data_directory.with_name("cache"))]
    short = ["--rounds", "1", "--seconds", "0.5", "--items", "2000", "--generator", "own"]
    return [sys.executable, "-m", "benchmarks", "peers", *short, *folders, *options]


def run_comparison(data_directory: Path, *options: str, path: str | None = None) -> tuple[str, dict[str, Any]]:
    """Run a comparison that must succeed, and return its output and its JSON report."""
    report = data_directory.with_name("report.json")
    done = subprocess.run(
        [*command(data_directory, *options), "--json", str(report)],
        capture_output=True,
        text=True,
        check=False,
        timeout=220,
        env=os.environ if path is None else {**os.environ, "PATH": path},
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout, json.loads(report.read_text())


def test_trizone_is_still_measured_when_other_databases_cannot_be_installed(data_directory: Path) -> None:
    # The empty directory is also the PATH, so no program is found.
    options = ("--peers=etcd,dynalite,dynamodb-local", "--goals=etcd,tail,start,lone,idle")
    output, report = run_comparison(data_directory, *options, path=str(data_directory))
    assert "etcd, three nodes: could not be installed: h2load is not on the PATH" in output
    assert "dynalite on disk: could not be installed: there is no `node` on the PATH" in output
    assert [sample["operation"] for sample in report["visits"]] == list(WITH_TRANSACTIONS)
    for sample in report["visits"]:
        assert sample["errors"] == 0
        assert sample["operations"] > 0
        assert sample["memory_bytes"] > 50e6
    verdicts = {goal["name"]: goal for goal in report["goals"]}
    assert [goal["verdict"] for goal in verdicts.values() if goal["group"] in ("etcd", "tail")] == ["not measured"] * 8
    measured = ("start", "lone-put", "lone-strong", "idle-cpu", "idle-memory")
    assert all(verdicts[name]["figure"] > 0 for name in measured)
    assert len(verdicts) == 8 + len(measured)


@pytest.mark.skipif(
    shutil.which("etcd") is None or shutil.which("h2load") is None,
    reason="no etcd or h2load on this machine, and tests install nothing",
)
def test_etcd_and_trizone_are_measured_in_the_same_benchmark_run(data_directory: Path) -> None:
    output, report = run_comparison(data_directory, "--peers=etcd", "--goals=etcd,tail", "--apart", "--overwrites=100")
    assert output.count("overwriting the items with 100 puts") == 2
    assert report["environment"]["overwrites"] == 100
    samples = {(sample["peer"], sample["operation"]): sample for sample in report["visits"]}
    assert len(samples) == 2 * len(WITH_TRANSACTIONS)
    assert all(sample["errors"] == 0 and sample["operations"] > 0 for sample in samples.values())
    assert {"etcd1", "etcd2", "etcd3", "load", "others"} == samples["etcd", "put"]["cpu_percent"].keys()
    assert all(goal["figure"] > 0 for goal in report["goals"])
    assert all(times > 0 for times in report["ratios"]["etcd"].values())
    assert "etcd, three nodes" in output


def cache_with_etcd(version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, stops: StopRequests) -> Cache:
    """A cache on a machine whose only program is an etcd of this version."""
    (tmp_path / "etcd").write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
    (tmp_path / "etcd").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    return Cache(tmp_path / "cache", stops, lambda _: None)


@pytest.mark.parametrize("version", ["3.5.7", "3.5.16", "3.6.0-rc.1"])
def test_recent_etcd_on_the_path_is_used(version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with StopRequests() as stops:
        assert cache_with_etcd(version, tmp_path, monkeypatch, stops).etcd() == str(tmp_path / "etcd")


@pytest.mark.parametrize("version", ["3.4.23", "3.5.6", "unknown"])
def test_old_etcd_on_the_path_is_not_used(version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with StopRequests() as stops, pytest.raises(CommandError, match=r"no etcd 3\.5\.7 or newer .* no `apt-get`"):
        cache_with_etcd(version, tmp_path, monkeypatch, stops).etcd()


def test_ctrl_c_exits_with_status_1_and_cleans_up(data_directory: Path) -> None:
    with subprocess.Popen(
        command(data_directory, "--peers", "none", "--goals", "none", "--seconds", "60"),
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout is not None
        while "items of 100 bytes loaded" not in process.stdout.readline():
            assert process.poll() is None
        process.send_signal(signal.SIGINT)
        assert process.wait(timeout=60) == 1


def test_startup_failure_of_a_compared_database_is_reported_with_its_log(tmp_path: Path) -> None:
    with StopRequests() as stops:
        processes = Processes(stops)
        command = [sys.executable, "-c", "print('no such disk'); exit(3)"]
        with refused(message_part="peer has ended:\n    no such disk"):
            processes.start("peer", command, tmp_path)
            processes.wait(lambda: False)
        processes.stop()


def test_failed_installation_raises_an_error_with_its_output() -> None:
    with StopRequests() as stops:
        failing = [sys.executable, "-c", "print('no such package'); exit(7)"]
        assert "exit status 7:\n    no such package" in refusal(run_to_end, failing, stops).message
        assert run_to_end([sys.executable, "-c", "print('done')"], stops) == "done\n"
