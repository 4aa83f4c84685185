"""Founding nodes that start on emptied data directories while no other node runs, so no peer can detect it."""

import shutil

import pytest
from refusals import refused
from table_builder import create_table

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(120)]


def test_wiped_nodes_never_form_a_cluster_with_nodes_that_kept_their_data(make_cluster, tmp_path):
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    client = cluster.dynamodb(retries=True)
    create_table(client, "earlier")
    cluster.wait_whole()
    cluster.stop()
    directories = {name: cluster.data / cluster.settings.node(name).data_folder for name in ("n1", "n2")}
    for name, directory in directories.items():
        directory.rename(tmp_path / name)

    # Two of them found a new cluster, which the third node refuses to join.
    cluster.supervisor.start_some(["n1", "n2", "r1"])
    create_table(client, "later")
    with refused(message_part="n1 and n2 started on empty data directories without --rebuild"):
        cluster.start_process("n3")
    assert client.list_tables()["TableNames"] == ["later"]
    cluster.stop()

    # A single emptied node stops as soon as a peer that knows its earlier data directory connects.
    shutil.rmtree(directories["n1"])
    cluster.start_process("n1")
    emptied = cluster.record("n1")
    cluster.start_process("n3")
    assert cluster.exit_status("n1", emptied) == 2
    assert "node n1 has run in this cluster before, with another data directory" in cluster.log_text("n1")

    # The third node has adopted nothing from them, so the earlier cluster returns with one directory and a rebuild.
    shutil.rmtree(directories["n2"])
    (tmp_path / "n2").rename(directories["n2"])
    cluster.start_process("n2")
    cluster.rebuild("n1")
    cluster.start()
    cluster.wait_whole()
    assert client.list_tables()["TableNames"] == ["earlier"]
