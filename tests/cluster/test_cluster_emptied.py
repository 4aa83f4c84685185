"""Founding nodes that start on emptied data directories while no other node runs, so that nobody can stop them."""

import shutil
from pathlib import Path

import pytest

from local.base.errors import CommandError
from testbed.harness.clients import make_table

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(120)]


def test_data_of_an_earlier_cluster_never_mixes_with_nodes_that_were_emptied(make_cluster, tmp_path):
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    client = cluster.dynamodb(retries=True)
    make_table(client, "earlier")
    cluster.wait_whole()
    cluster.stop()
    folders = {name: Path(cluster.settings.node(name).data) for name in ("n1", "n2")}
    for name, folder in folders.items():
        folder.rename(tmp_path / name)

    # Two of them found a new cluster, which the third node refuses to join.
    cluster.supervisor.start_some(["n1", "n2", "r1"])
    make_table(client, "later")
    with pytest.raises(CommandError, match="n1 and n2 started on empty data directories without --rebuild"):
        cluster.start_process("n3")
    assert client.list_tables()["TableNames"] == ["later"]
    cluster.stop()

    # One of them alone stops as soon as a node that remembers it connects.
    shutil.rmtree(folders["n1"])
    cluster.start_process("n1")
    emptied = cluster.record("n1")
    cluster.start_process("n3")
    assert cluster.exit_status("n1", emptied) == 2
    assert "node n1 has run in this cluster before, with another data directory" in cluster.log_text("n1")

    # The third node has adopted nothing from them, so the earlier cluster returns with one directory and a rebuild.
    shutil.rmtree(folders["n2"])
    (tmp_path / "n2").rename(folders["n2"])
    cluster.start_process("n2")
    cluster.rebuild("n1")
    cluster.start()
    cluster.wait_whole()
    assert client.list_tables()["TableNames"] == ["earlier"]
