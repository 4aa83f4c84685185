"""The plugin and the control API on a running cluster: the server of the single container, run as a plain process."""

import json
import os
import subprocess
from contextlib import closing
from dataclasses import replace

import psutil
import pytest
from plugin_helpers import ORDERS, as_a_test, count_of, increment, options, run_wide_project
from pytest_trizone import TrizoneError
from pytest_trizone.control import Control
from pytest_trizone.shared import SharedCluster

from deploy.single.serving import READY_LINE
from local.base.processes import module_command
from local.settings.ports import PortClaims, free_ports
from testbed.harness.settings import HOST

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("plugins/pytest", "local/control", "local/data_dir", "local/reset", "local/temporary"),
]


@pytest.fixture(scope="module")
def container(tmp_path_factory):
    """Start the server, and yield the plugin options that connect to it."""
    home = tmp_path_factory.mktemp("container")
    with PortClaims() as claims:
        port = free_ports(home, HOST, 4, (), claims.claim)
        router = {"id": "r1", "az": "az-a", "listen_host": HOST, "http_port": port}
        ports = {"grpc_port": port + 1, "metrics_port": port + 2}
        (home / "own.yaml").write_text(json.dumps({"routers": [router | ports]}))
        (home / "seed.json").write_text(json.dumps(ORDERS))
        arguments = ("--config=own.yaml", "--seed=seed.json", f"--control-port={port + 3}")
        environment = os.environ | {"TRIZONE_DATA": str(home / "state" / "data"), "TMPDIR": str(home)}
        command = module_command("deploy.single", *arguments)
        with subprocess.Popen(command, cwd=home, env=environment, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert any(READY_LINE in line for line in process.stdout)
                yield options(connect=f"http://{HOST}:{port + 3}")
                children = psutil.Process(process.pid).children(recursive=True)
            finally:
                process.terminate()
                process.communicate()
    assert (process.returncode, list(home.glob("trizone-temporary-*"))) == (0, [])
    left = psutil.wait_procs(children, 30, lambda _: None)[1]
    assert [child for child in left if child.status() != psutil.STATUS_ZOMBIE] == []


@pytest.fixture(scope="module")
def shared(container):
    with closing(SharedCluster(container)) as cluster:
        yield cluster


def test_seed_data_from_a_test_overrides_the_default_of_an_external_cluster(shared, tmp_path):
    (tmp_path / "other.json").write_text(json.dumps(ORDERS | {"TableName": "other"}))
    (tmp_path / "broken.json").write_text("{")
    for seed, names in ((None, ["orders"]), ([tmp_path / "other.json"], ["other"]), ([], []), (None, ["orders"])):
        with as_a_test(shared, seed) as cluster:
            assert cluster.client.list_tables()["TableNames"] == names
    (tmp_path / "serverless.yml").write_text("service: a\nresources: ${file(tables.yml)}")
    table = {"Type": "AWS::Serverless::SimpleTable", "Properties": {"TableName": "notes-${sls:stage}"}}
    (tmp_path / "tables.yml").write_text(json.dumps({"Resources": {"Notes": table}}))
    with as_a_test(shared, [tmp_path / "serverless.yml"], stage="test") as cluster:
        assert cluster.client.list_tables()["TableNames"] == ["notes-test"]
    with pytest.raises(TrizoneError, match=r"^broken\.json:1"), as_a_test(shared, [tmp_path / "broken.json"]):
        pass
    with (
        pytest.raises(TrizoneError, match=r"missing\.json: cannot read"),
        as_a_test(shared, [tmp_path / "missing.json"]),
    ):
        pass


def test_xdist_workers_sharing_a_cluster_each_keep_their_fixture_tables(container, tmp_path):
    arguments = ("-p", "xdist", "-n", "2", "--dist=loadfile", "case_1_methods.py", "case_2_scopes.py")
    output, unredirected = run_wide_project(tmp_path, *arguments, TRIZONE_CONNECT=container.connect)
    assert "15 passed in" in output, output
    assert unredirected == ["outside-set-up", "outside-test", "outside-tear-down"]


def test_external_cluster_is_usable_after_a_partition_split_and_killing_all_nodes(container, shared):
    with as_a_test(shared, None) as cluster:
        cluster.split()
    # This client crashes before it has healed anything.
    for node in ("r1", "n1", "n2", "n3"):
        Control(container.connect, "").call("kill", node=node)
    with closing(SharedCluster(container)) as later, as_a_test(later, None) as cluster:
        orders = cluster.resource.Table("orders")
        with cluster.stale_reads():
            increment(orders)
            assert count_of(orders) == 0
        assert count_of(orders) == 1


def test_plugin_refuses_a_running_cluster_that_does_not_match_the_requested_options(container, shared):
    with as_a_test(shared) as cluster:
        endpoint = cluster.endpoint
    mistakes = {
        "ask for partitions = 4, but the running cluster has partitions = 1": {"partitions": 4},
        "ask for secure = True": {"secure": True},
        "is not Trizone's control API.*8999": {"connect": endpoint},
        "is not a router of the cluster": {"endpoints": (container.connect,)},
    }
    for message, changes in mistakes.items():
        with pytest.raises(TrizoneError, match=message), as_a_test(SharedCluster(replace(container, **changes))):
            pass
