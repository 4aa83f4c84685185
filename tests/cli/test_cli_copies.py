"""A copy of a data directory has its original's cluster id, ports and pid files, and commands never confuse the two."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from in_process_cli import leaves, run_trizone, tree
from table_builder import create_table

from local.base.processes import member_command, start
from local.data_dir.folder import ClusterFolder
from local.data_dir.ownership import require_own_ports
from local.settings.ports import is_free
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import settings_text
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180), pytest.mark.rotating("cli", "local")]

NAMES = ("n1", "n2", "n3", "r1")
ITEM = {"id": {"S": "kept"}}
COMMANDS = {leaf.path: leaf for leaf in leaves(tree()) if any("--data" in one.opts for one in leaf.command.params)}
OFFLINE = {"init", "logs", "policy test", "certs create", "certs renew", "certs show", "certs client"} | {
    f"inspect {name}" for name in ("nodes", "partitions", "log", "items", "transactions", "catalog", "compare")
}
ARGUMENTS = {"chaos run": "kill-leader --against running", "reset": "--force", "node add": "", "logs": "n1"}
GROUPS_WITH_A_DEFAULT = ("backup", "stream", "trigger", "dax", "region", "upgrade")


@dataclass
class Pair:
    original: LocalCluster
    copy: Path

    def state(self):
        items = self.original.dynamodb(retries=True).scan(TableName="Kept", ConsistentRead=True)["Items"]
        return items, [self.original.pid(name) for name in NAMES], sorted((self.original.data / "nodes").iterdir())


def trizone(*arguments, cwd):
    command = [sys.executable, "-m", "trizone_server", *map(str, arguments)]
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def original(make_cluster):
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    create_table(cluster.dynamodb(retries=True), "Kept", "id")
    cluster.dynamodb(retries=True).put_item(TableName="Kept", Item=ITEM)
    return cluster


def copy_of(cluster, copy):
    """Stop the cluster, and copy it as an earlier release left it, with absolute paths to its nodes."""
    cluster.stop()
    shutil.copytree(cluster.data, copy)
    settings = yaml.safe_load((copy / "cluster.yaml").read_text())
    for node in settings["nodes"]:
        node["data"] = str(cluster.data / "nodes" / node["id"])
    (copy / "cluster.yaml").write_text(yaml.safe_dump(settings))
    return copy


@pytest.fixture
def pair(original, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    copy = copy_of(original, tmp_path / "copy")
    original.start()
    shutil.copytree(original.data / "run", copy / "run", dirs_exist_ok=True)
    return Pair(original, copy)


def arguments_of(path, data):
    """Return the command's first example, with `--data`."""
    if path in ARGUMENTS or path not in COMMANDS:
        return [*path.split(), *ARGUMENTS.get(path, "").split(), "--data", data]
    words = shlex.split(COMMANDS[path].examples[0].partition("trizone ")[2].partition(")")[0].rstrip('"'))
    end = words.index("--") if "--" in words else len(words)
    return [*words[:end], "--data", data, *words[end:]]


def test_no_command_on_a_copy_reaches_the_running_original(pair):
    before, unreported = pair.state(), {}
    for path in sorted({*COMMANDS, *GROUPS_WITH_A_DEFAULT} - OFFLINE - {"up"}):
        result = run_trizone(*arguments_of(path, pair.copy))
        is_reported = f"another copy of the cluster, in {pair.original.data}" in " ".join(
            (result.out + result.err).split()
        )
        if not is_reported or result.code != (0 if path == "down" else 1):
            unreported[path] = result
    assert unreported == {}
    # These read the copy's files, which are not in use.
    assert run_trizone("inspect", "compare", "--data", pair.copy).code == 0
    assert "running" not in run_trizone("inspect", "nodes", "--data", pair.copy).out
    for path in sorted(OFFLINE):
        assert "another copy" not in run_trizone(*arguments_of(path, pair.copy)).err, path
    assert pair.state() == before


def test_copy_does_not_start_in_the_place_of_the_originals_dead_nodes(pair):
    for name in ("n1", "n2", "n3"):
        pair.original.kill(name)
    for arguments in (("start", "n1"), ("start", "n1", "--rebuild"), ("up", "--detach", "--http-port", "0")):
        result = trizone(*arguments, "--data", pair.copy, cwd=pair.copy.parent)
        assert (result.returncode, "another copy of the cluster" in result.stderr) == (1, True), result.stderr
    assert is_free("127.0.0.1", pair.original.settings.node("n1").port)


def test_started_copy_uses_its_own_nodes(original, tmp_path):
    original.start()
    copy = copy_of(original, tmp_path / "copy")

    def files():
        return {path: path.stat().st_mtime_ns for path in (original.data / "nodes").rglob("*")}

    before = files()
    try:
        assert trizone("start", "n1", "--data", copy, cwd=tmp_path).returncode == 0
        assert files() == before
        assert "another copy of the cluster" in run_trizone("status", "--data", original.data).err
        copy.rename(moved := tmp_path / "moved")
        assert "n1 killed" in run_trizone("kill", "n1", "--data", moved).out
        moved.rename(copy)
    finally:
        trizone("down", "--data", copy, cwd=tmp_path)


def test_other_program_on_a_port_is_reported_but_a_node_started_by_hand_is_not(original, tmp_path):
    original.start()
    original.stop()
    node, folder = original.settings.node("n1"), ClusterFolder(original.data)
    with socket.create_server((node.host, node.port)):
        result = run_trizone("health", "n1", "--data", original.data)
        assert re.search(rf"port {node.port} is in use by .+ \(pid {os.getpid()}\)", " ".join(result.err.split()))
    with start(member_command("node", folder.settings_path, "n1"), tmp_path / "log", die_with_parent=True) as process:
        try:
            wait_until(
                lambda: run_trizone("health", "n1", "--data", original.data).code == 0, timeout_s=30, what="n1's health"
            )
        finally:
            process.kill()


@pytest.mark.fast
def test_check_never_listens_on_a_port_that_a_starting_process_needs(tmp_path, monkeypatch):
    config, listeners = tmp_path / "cluster.yaml", []
    config.write_text(settings_text(nodes=3, routers=1, overrides={}, data_folders={}))
    assert run_trizone("init", "--config", config, "--data", tmp_path / "data").code == 0
    monkeypatch.setattr(socket.socket, "listen", lambda probe, _backlog: listeners.append(probe.getsockname()))
    require_own_ports(ClusterFolder(tmp_path / "data"), of_copies_only=True)
    assert listeners == []


@pytest.mark.fast
def test_copy_of_a_joined_nodes_directory_does_not_remove_the_running_node(tmp_path):
    record = {"id": "n4", "az": "az-a", "host": "127.0.0.1", "port": 1, "cluster_id": str(tmp_path), "stage": "member"}
    for name in ("joined", "copy"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "node.json").write_text(json.dumps(record))
    command = [sys.executable, "-c", "import sys; sys.stdin.read()", "--data=joined", "--az=az-a"]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE):
        require_own_ports(ClusterFolder(tmp_path / "joined"))
        result = run_trizone("node", "remove", "--data", tmp_path / "copy")
    assert f"running from another copy of its directory, {tmp_path / 'joined'}" in " ".join(result.err.split())
