"""`trizone up`, `kill`, `stop`, `start` and `down` on a real cluster. No process may be left behind."""

import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest
from in_process_cli import CommandResult, run_trizone

from local.base.processes import identify, wait_for_end

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180), pytest.mark.rotating("cli", "local")]

CONFIG = Path(__file__).parents[2] / "cluster.yaml"


class Cluster:
    """`trizone` commands on one data directory."""

    def __init__(self, data: Path) -> None:
        self.data = data
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.http_port = server.getsockname()[1]

    def arguments(self, *arguments: str) -> list[str]:
        return [sys.executable, "-m", "cli.main", *arguments, "--data", str(self.data)]

    def up(self, *arguments: str) -> list[str]:
        return self.arguments("up", "--config", str(CONFIG), "--http-port", str(self.http_port), *arguments)

    def run(self, *arguments: str) -> CommandResult:
        """Run the command in this process, which saves a second."""
        return run_trizone(*arguments, "--data", self.data)

    def start(self, name: str) -> subprocess.CompletedProcess[str]:
        """Run `start` as a separate process, because the node must outlive the command."""
        return subprocess.run(self.arguments("start", name), capture_output=True, text=True, check=False, timeout=120)

    def status(self) -> dict[str, Any]:
        return json.loads(self.run("status", "--json").out)

    def processes(self) -> list[psutil.Process]:
        """All processes that run with this directory's settings."""
        settings = str(self.data / "cluster.yaml")
        found = []
        for process in psutil.process_iter(["cmdline", "status"]):
            if settings in " ".join(process.info["cmdline"] or ()) and process.info["status"] != psutil.STATUS_ZOMBIE:
                found.append(process)
        return found


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path / "data")
    yield cluster
    stopped = cluster.run("down")
    left = cluster.processes()
    for process in left:
        process.kill()
    assert stopped.code == 0, stopped.err
    assert left == []


@pytest.mark.fast
def test_detached_cluster_starts_restarts_its_nodes_and_stops(cluster: Cluster) -> None:
    up = subprocess.run(cluster.up("--detach"), capture_output=True, text=True, check=False, timeout=120)
    assert up.returncode == 0, up.stdout + up.stderr
    assert f"router r1 is serving http://127.0.0.1:{cluster.http_port}" in up.stdout
    assert "6 of 6 partitions have leaders" in up.stdout
    before = cluster.status()
    assert before["healthy"]
    assert len(cluster.processes()) == 4

    assert cluster.run("kill", "n1").code == 0
    again = cluster.run("kill", "n1")
    assert (again.code, "node n1 is not running" in again.err) == (1, True)
    killed = cluster.status()
    assert [node["up"] for node in killed["nodes"]] == [False, True, True]
    assert killed["nodes"][0]["reason"].startswith("not running")

    missing = subprocess.run(cluster.up("--detach"), capture_output=True, text=True, check=False, timeout=120)
    assert missing.returncode == 0, missing.stdout + missing.stderr
    assert "node n1 (az-a) started" in missing.stdout
    assert "node n2 is already running" in missing.stdout
    after = cluster.status()
    assert after["healthy"]
    assert after["cluster_id"] == before["cluster_id"]
    assert [node["address"] for node in after["nodes"]] == [node["address"] for node in before["nodes"]]

    assert cluster.run("stop", "n2").code == 0
    assert cluster.start("n2").returncode == 0
    assert "is already running" in cluster.run("start", "n2").out
    assert '"component":"node:n2"' in cluster.run("logs", "n2", "-n", "5").out
    assert cluster.run("down").code == 0
    assert cluster.processes() == []
    assert "nothing is running" in cluster.run("down").out


def read_until(up: subprocess.Popen[str], text: str) -> list[str]:
    lines = []
    assert up.stdout is not None
    for line in up.stdout:
        lines.append(line)
        if text in line:
            return lines
    raise AssertionError(f"{text!r} was never printed: {''.join(lines)}")


def test_foreground_up_reports_node_exits_and_stops_the_cluster_on_ctrl_c(cluster: Cluster) -> None:
    with subprocess.Popen(cluster.up(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as up:
        read_until(up, "Ctrl-C stops")
        second = subprocess.run(cluster.up(), capture_output=True, text=True, check=False, timeout=60)
        assert (second.returncode, f"pid {up.pid}" in second.stderr) == (1, True)
        cluster.run("kill", "n3")
        read_until(up, "was terminated by SIGKILL")
        read_until(up, "`trizone start n3")
        cluster.start("n3")
        read_until(up, "node n3 is back")
        up.send_signal(signal.SIGINT)
        output, _ = up.communicate(timeout=60)
    assert up.returncode == 0, output
    assert output.index("router r1 stopped") < output.index("node n1 stopped")
    assert cluster.processes() == []


def test_foreground_up_keeps_supervising_after_its_output_is_closed(cluster: Cluster) -> None:
    with subprocess.Popen(cluster.up(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as up:
        read_until(up, "Ctrl-C stops")
        assert up.stdout is not None
        up.stdout.close()
        cluster.run("kill", "n3")
        # `up` cannot print its report of the kill, but must keep the cluster running.
        assert cluster.start("n3").returncode == 0
        up.send_signal(signal.SIGTERM)
        assert up.wait(60) == 0
    for name, event in (
        ("r1", "router_stopped"),
        ("n1", "node_stopped"),
        ("n2", "node_stopped"),
        ("n3", "node_stopped"),
    ):
        assert f'"event":"{event}"' in cluster.run("logs", name, "-n", "5").out, name
    assert cluster.processes() == []


def test_cluster_processes_exit_when_foreground_up_is_killed(cluster: Cluster) -> None:
    with subprocess.Popen(cluster.up(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as up:
        read_until(up, "Ctrl-C stops")
        records = [identify("member", process.pid) for process in cluster.processes()]
        assert len(records) == 4
        os.kill(up.pid, signal.SIGKILL)
    for record in records:
        assert record is not None
        assert wait_for_end([record], 20.0) == [record]


def test_failed_up_reports_the_cause_and_stops_the_processes_it_started(cluster: Cluster) -> None:
    (cluster.data / "nodes").mkdir(parents=True)
    (cluster.data / "nodes" / "n2").write_text("a file where the node's directory should be")
    failed = subprocess.run(cluster.up("--detach"), capture_output=True, text=True, check=False, timeout=120)
    assert failed.returncode == 1
    assert "error: node n2 terminated with exit status" in failed.stderr
    assert "nodes/n2" in failed.stderr
    assert "n2.log" in failed.stderr
    assert cluster.processes() == []
