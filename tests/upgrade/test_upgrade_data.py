"""Data in every released storage format opens without loss.

Except for the oldest format, it must also give the same responses after its partitions have split. These tests are in
one file because the data contains the cluster's addresses, so on separate workers they would wait for each other.
"""

import json
import sys
from pathlib import Path

import pytest
from in_process_cli import run_trizone
from upgrade_contents import client_of, read_responses
from upgrade_directories import HERE, exclusive_addresses, run_in_process, run_in_subprocess, unpack

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(300),
    pytest.mark.skipif(sys.platform != "linux", reason="only Linux has all of 127.0.0.0/8"),
]

RELEASED_FORMATS = (5, 11, 14, 16, 17)
# Addresses next to those in the data, so that the test never takes the ports of a user's cluster.
CACHE_NODES = """
dax:
  nodes:
    - {id: d1, az: az-a, host: 127.83.19.1, port: 8111, peer_port: 7301, metrics_port: 7401}
    - {id: d2, az: az-b, host: 127.83.19.1, port: 8112, peer_port: 7302, metrics_port: 7402}
"""


@pytest.mark.parametrize("storage_format", RELEASED_FORMATS)
def test_data_of_an_earlier_version_gives_the_same_responses(storage_format: int, tmp_path: Path) -> None:
    data = tmp_path / "data"
    expected = unpack(HERE / f"data-{storage_format}.tar.xz", data)
    with exclusive_addresses():
        run_in_subprocess(data, "up", "--detach", "--config", str(HERE / "cluster.yaml"))
        try:
            found = json.loads(json.dumps(read_responses(client_of)))
            for query, response in expected.items():
                assert found[query] == response, query
            if storage_format != RELEASED_FORMATS[0]:
                run_in_process(data, "upgrade", "finish")
                for partition in ("1", "2"):
                    run_in_process(data, "partition", "split", partition)
            # A node also recovers from a crash after this version has written to its old data.
            run_in_process(data, "kill", "n1")
            run_in_subprocess(data, "start", "n1")
            assert json.loads(json.dumps(read_responses(client_of))) == found
        finally:
            run_in_process(data, "down")


def test_dax_nodes_can_be_added_to_a_cluster_created_by_an_older_version(tmp_path: Path) -> None:
    data, config = tmp_path / "data", tmp_path / "cluster.yaml"
    unpack(HERE / "data-5.tar.xz", data)
    config.write_text((HERE / "cluster.yaml").read_text() + CACHE_NODES)

    def run(*arguments: object, code: int = 0) -> str:
        result = run_trizone(*arguments, "--data", data)
        assert result.code == code, result.out + result.err
        return result.out + result.err

    with exclusive_addresses():
        try:
            assert "DAX       dax://127.83.19.1:8111\n" in run("up", "--detach", "--dax", "--config", config)
            assert json.loads(run("env", "--json"))["TRIZONE_DAX_ENDPOINT"] == "dax://127.83.19.1:8111"
            assert "while the cluster is running" in run("up", "--detach", "--no-dax", "--config", config, code=2)
            assert run("kill", "d2") == "cache node d2 killed\n"
            assert [node["up"] for node in json.loads(run("status", "--json"))["cache_nodes"]] == [True, False]
            assert "d2 is unhealthy" in run("health", "d2", code=1)
            assert "cache node d2 is not running" in run("upgrade", code=1)
            assert "cache node d2 is serving dax://127.83.19.1:8112" in run("start", "d2")
            assert run("health", "d2") == "d2 is healthy\n"
            assert "cache_node_started" in run("logs", "d2")
        finally:
            stopped = run("down")
    assert "killed" not in stopped
    assert stopped.rindex("cache node") < stopped.index("node n")
