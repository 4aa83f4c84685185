"""Chaos runs with encryption: a shortened key-changes scenario, and locating keys whose hash is secret."""

from functools import partial
from pathlib import Path

import pytest
import yaml
from in_process_cli import run_trizone
from table_builder import create_table

from chaos import result as results
from chaos import scenario_loader
from chaos.clients.placement import find_partition, keys_for_partitions
from runtime import root_key
from testbed.harness.cluster import LocalCluster, processes_below

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(400),
    pytest.mark.rotating("chaos", "cli/chaos", "testbed/histories", separate=True),
]

FAULTS = [
    {"fault": "kill", "victim": "leader of the catalog", "at": 0, "for": 2},
    {"fault": "kill_workers", "at": 1},
    {"fault": "kill", "victim": "any router", "at": 1.5, "for": 1},
    {"fault": "kill", "victim": "any leader", "at": 6, "for": 1},
]


def test_client_and_cluster_map_an_unencrypted_key_to_the_same_partition(
    shared_cluster: LocalCluster,
) -> None:
    create_table(shared_cluster.dynamodb(), "located")
    count = shared_cluster.settings.partitions.count
    with shared_cluster.http() as http:
        locate = partial(find_partition, http, "us-east-1", "located", count)
        located = keys_for_partitions(count, each=2, locate=locate)
    assert located == keys_for_partitions(count, each=2)


def test_encryption_key_changes_finish_although_processes_are_killed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv(root_key.VARIABLE, str(tmp_path / "users.key"))
    short = yaml.safe_load((scenario_loader.FOLDER / "key-changes.yaml").read_text())
    short |= {"seconds": 7, "faults": FAULTS, "expect": {}}
    short["workload"]["encryption"]["pause_ms"] = 300
    del short["workload"]["probes"]
    (tmp_path / "short.yaml").write_text(yaml.safe_dump(short))
    ended = run_trizone("chaos", "run", tmp_path / "short.yaml", "--seed", 1, "--report", tmp_path)
    found = results.load(tmp_path / "result.json")
    assert found.correctness == "passed", ended.out + ended.err
    assert {verdict.name for verdict in found.verdicts} >= {"key changes finish", "restored banks", "bank totals"}
    assert not (tmp_path / "users.key").exists()
    assert not processes_below(tmp_path)
