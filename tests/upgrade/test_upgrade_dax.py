"""`trizone up --dax` on the data of the oldest released version, and the commands for its cache nodes."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from upgrade_folders import HERE, addresses_of_our_own, unpack

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has all of 127.0.0.0/8"),
]

# Addresses next to those in the data, so that the test never takes the ports of a user's cluster.
CACHE_NODES = """
dax:
  nodes:
    - {id: d1, az: az-a, host: 127.83.19.1, port: 8111, peer_port: 7301, metrics_port: 7401}
    - {id: d2, az: az-b, host: 127.83.19.1, port: 8112, peer_port: 7302, metrics_port: 7402}
"""


def test_cache_nodes_are_added_to_an_old_cluster_and_managed_like_its_other_processes(tmp_path: Path) -> None:
    data, config = tmp_path / "data", tmp_path / "cluster.yaml"
    unpack(HERE / "data-5.tar.xz", data)
    config.write_text((HERE / "cluster.yaml").read_text() + CACHE_NODES)

    def trizone(*words: object, code: int = 0) -> str:
        ended = run_trizone(*words, "--data", data)
        assert ended.code == code, ended.out + ended.err
        return ended.out + ended.err

    with addresses_of_our_own():
        try:
            assert "DAX       dax://127.83.19.1:8111\n" in trizone("up", "--detach", "--dax", "--config", config)
            assert json.loads(trizone("env", "--json"))["TRIZONE_DAX_ENDPOINT"] == "dax://127.83.19.1:8111"
            assert "while the cluster is running" in trizone("up", "--detach", "--no-dax", "--config", config, code=2)
            assert trizone("kill", "d2") == "cache node d2 killed\n"
            assert [node["up"] for node in json.loads(trizone("status", "--json"))["cache_nodes"]] == [True, False]
            assert "d2 is unhealthy" in trizone("health", "d2", code=1)
            assert "cache node d2 is not running" in trizone("upgrade", code=1)
            assert "cache node d2 is serving dax://127.83.19.1:8112" in trizone("start", "d2")
            assert trizone("health", "d2") == "d2 is healthy\n"
            assert "cache_node_started" in trizone("logs", "d2")
        finally:
            stopped = trizone("down")
    assert "killed" not in stopped
    assert stopped.rindex("cache node") < stopped.index("node n")
