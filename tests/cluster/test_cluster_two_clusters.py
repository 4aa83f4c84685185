"""A second cluster on the same machine, started and stopped with the `trizone` command."""

import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml
from table_builder import create_table

from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import free_http_port

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

CONFIG = Path(__file__).parents[2] / "cluster.yaml"
KEY = {"pk": {"S": "a"}}


def trizone(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "cli.main", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)


def test_second_cluster_is_independent_and_keeps_its_data_across_a_restart(
    shared_cluster: LocalCluster, dynamodb: Any, new_table: Callable[..., str], tmp_path: Path
) -> None:
    shared = new_table()
    dynamodb.put_item(TableName=shared, Item=KEY)
    data = tmp_path / "other"
    port = free_http_port(data, 1)
    up = ("up", "--config", str(CONFIG), "--data", str(data), "--http-port", str(port), "--detach")
    try:
        first = trizone(*up)
        assert first.returncode == 0, first.stderr
        assert f"http://127.0.0.1:{port}" in first.stdout
        first_settings = yaml.safe_load((data / "cluster.yaml").read_text())
        other = client_of(f"http://127.0.0.1:{port}")
        assert other.list_tables()["TableNames"] == []
        create_table(other, "kept")
        for number in range(50):
            other.put_item(TableName="kept", Item={"pk": {"S": str(number)}, "v": {"N": str(number)}})
        assert "kept" not in dynamodb.list_tables()["TableNames"]

        assert trizone("down", "--data", str(data)).returncode == 0
        # The first cluster is unaffected.
        assert "Item" in dynamodb.get_item(TableName=shared, Key=KEY, ConsistentRead=True)

        restarted = trizone(*up)
        assert restarted.returncode == 0, restarted.stderr
        # A node's address is part of its identity.
        second_settings = yaml.safe_load((data / "cluster.yaml").read_text())
        assert second_settings == first_settings
        for number in range(50):
            item = other.get_item(TableName="kept", Key={"pk": {"S": str(number)}}, ConsistentRead=True)["Item"]
            assert item["v"] == {"N": str(number)}
    finally:
        down = trizone("down", "--data", str(data))
    assert down.returncode == 0, down.stderr
