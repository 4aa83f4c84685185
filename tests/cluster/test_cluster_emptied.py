"""Data directories that are emptied while the cluster is stopped, or deleted while it runs."""

import re
import shutil

import pytest
from in_process_cli import run_trizone
from refusals import refused
from table_builder import create_table

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(120)]


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    create_table(cluster.dynamodb(retries=True), "earlier")
    cluster.wait_whole()
    return cluster


def directory_of(cluster, name):
    return cluster.data / cluster.settings.node(name).data_folder


@pytest.mark.parametrize("leftover", [None, ".gitkeep"])
def test_emptied_nodes_wait_for_the_last_founder_and_then_stop(cluster, tmp_path, leftover):
    cluster.stop()
    for name in ("n1", "n2"):
        directory_of(cluster, name).rename(tmp_path / name)
        directory_of(cluster, name).mkdir()
        if leftover:
            (directory_of(cluster, name) / leftover).touch()
    cluster.supervisor.start_some(["n1", "n2"])
    emptied = {name: cluster.record(name) for name in ("n1", "n2")}
    assert re.search("node n1 is empty, and waits to hear from (n2 and )?n3", cluster.command("status").stdout)
    assert leftover or not any(directory_of(cluster, "n1").iterdir())

    cluster.start_process("n3")
    for name, record in emptied.items():
        assert cluster.exit_status(name, record) == 2
        assert f"node {name} has run in this cluster before, but its data directory is empty" in cluster.log_text(name)

    shutil.rmtree(directory_of(cluster, "n2"))
    (tmp_path / "n2").rename(directory_of(cluster, "n2"))
    cluster.start_process("n2")
    cluster.rebuild("n1")
    cluster.start()
    cluster.wait_whole()
    assert cluster.dynamodb(retries=True).list_tables()["TableNames"] == ["earlier"]


def test_empty_nodes_found_a_cluster_one_by_one_and_refuse_a_directory_of_the_earlier_one(cluster, tmp_path):
    cluster.stop()
    for name in ("n1", "n2", "n3"):
        directory_of(cluster, name).rename(tmp_path / name)
    assert "node n1 is empty, and waits to hear from n2 and n3" in cluster.command("start", "n1").stdout
    for name in ("n2", "n3", "r1"):
        cluster.start_process(name)
    client = cluster.dynamodb(retries=True)
    create_table(client, "later")
    cluster.wait_whole()

    cluster.terminate("n3")
    shutil.rmtree(directory_of(cluster, "n3"))
    (tmp_path / "n3").rename(directory_of(cluster, "n3"))
    with refused(message_part="node n3 has run in this cluster before, with another data directory"):
        cluster.start_process("n3")
    assert client.list_tables()["TableNames"] == ["later"]


def test_processes_exit_when_their_directories_are_gone(cluster, tmp_path):
    records = {name: cluster.record(name) for name in ("n1", "n2", "n3", "r1")}
    shutil.rmtree(directory_of(cluster, "n1"))
    for file in directory_of(cluster, "n2").iterdir():
        file.unlink()
    for name in ("n1", "n2"):
        assert cluster.exit_status(name, records.pop(name)) == 1
        assert f"{directory_of(cluster, name)} was deleted, moved or replaced" in cluster.log_text(name)
    assert cluster.supervisor.running() == records.keys()

    cluster.data.rename(tmp_path / "moved")
    try:
        assert [cluster.exit_status(name, record) for name, record in records.items()] == [1, 1]
    finally:
        (tmp_path / "moved").rename(cluster.data)


def test_a_busy_port_names_the_process_that_has_it(cluster, tmp_path):
    port = cluster.settings.routers[0].http_port
    result = run_trizone("up", "--http-port", port, "--data", tmp_path / "other")
    assert f"is in use by r1 of {cluster.data} (pid {cluster.pid('r1')})" in " ".join(result.err.split())
