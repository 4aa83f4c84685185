"""Each container of a scaled service locks one directory in the service's volume."""

import os
from pathlib import Path

import pytest

from deploy.extra import lock_directory
from node.membership.home import NodeDataDirectory, NodeRecord

pytestmark = pytest.mark.integration


def test_container_reuses_its_previous_data_directory_if_available(tmp_path: Path) -> None:
    for name, stage, host in (("1", "removed", "own"), ("2", "member", "gone"), ("3", "member", "own")):
        fields = {"cluster_id": "c", "disk_id": name, "id": f"n{name}", "az": "az-a", "listen_host": ""}
        NodeDataDirectory(tmp_path / name).write(NodeRecord(stage=stage, host=host, port=1, metrics_port=2, **fields))
    (tmp_path / "4").mkdir()
    (tmp_path / "4" / "node.json").write_text("damaged")

    taken = [lock_directory(tmp_path, "own") for _ in range(5)]
    assert [directory.name for directory, _ in taken] == ["3", "2", "1", "5", "6"]
    for _, lock in taken:
        os.close(lock)
    directory, lock = lock_directory(tmp_path, "new")
    os.close(lock)
    assert directory.name == "2"
