"""`trizone inspect compare` on a running cluster under load."""

import json
from collections.abc import Callable
from contextlib import closing

import pytest
from in_process_cli import run_trizone
from register_load import RegisterLoad
from table_builder import GlobalIndex, create_table

from node.storage.rocks import RocksStore
from replication.ports import Family
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(120), pytest.mark.rotating("cli/inspection", "node/storage")]


def test_comparison_under_load_names_the_replica_whose_item_was_changed(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"partitions": {"count": 1}})
    client = cluster.dynamodb(retries=True)
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
    create_table(client, "Music", "pk", GlobalIndex("by_song", "song"), StreamSpecification=stream)
    client.put_item(TableName="Music", Item={"pk": {"S": "Nina"}, "song": {"S": "Sinnerman"}, "tag": {"S": "intact"}})
    address = HOST, cluster.settings.routers[0].http_port
    load = RegisterLoad("Music", address, {f"key {number}": 1 for number in range(4)}, readers=1)
    with load.running():
        wait_until(lambda: min(load.acknowledged().values()) > 10, timeout_s=20, what="the load to start")
        intact = run_trizone("inspect", cluster.data, "compare", "--json")
        assert intact.code == 0, intact.out
        assert [(result["partition"], len(result["replicas"])) for result in json.loads(intact.out)] == [(0, 3), (1, 3)]

        cluster.terminate("n2")
        incomplete = run_trizone("inspect", cluster.data, "compare", 1)
        assert incomplete.code == 1
        assert "n2 NOT COMPARED: no connection" in incomplete.out
        assert "compare replicas" in run_trizone("inspect", cluster.data, "log", "n2", 1).out
        with closing(RocksStore(cluster.data / "nodes" / "n2")) as store:
            key, item = next(row for row in store.scan(Family.DATA, b"", b"\xff") if b"intact" in row[1])
            store.put(Family.DATA, key, item.replace(b"intact", b"broken"))
            store.write_batch()
        cluster.start_process("n2")
        changed = run_trizone("inspect", cluster.data, "compare", 1)

    assert changed.code == 1
    _, n1, n2, row, advice, n3 = changed.out.splitlines()
    assert [line.partition(":")[0] for line in (n1, n2, n3)] == ["n1 agrees", "n2 DOES NOT AGREE", "n3 agrees"]
    assert row.startswith('  Music pk="Nina": ')
    assert "trizone start n2 --rebuild" in advice
    assert load.report().violations == ()
