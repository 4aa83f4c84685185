"""A node's transaction report: open transactions, their outcomes, and the items with lock conflicts."""

import pytest

from node.monitoring.host_metrics import read_host
from node.monitoring.transaction_report import open_votes, report
from replication.transport.grpc import PeerLinks
from simulation.base.table import GROUPS, TABLE_ID, TABLE_KEY, key_item, to_item
from simulation.scripted.quiet import FakeRouter, QuietCluster
from topology.base.transaction_outcome import new_id
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

TRANSACTION = new_id(1 << 16, b"12345678")


def put(key: str) -> data_pb2.Operation:
    item_key = TABLE_KEY.item_key_of_key(key_item(key))
    return data_pb2.Operation(
        partition=1, kind=data_pb2.PUT, table_id=TABLE_ID, key=item_key, item=to_item(key, "value")
    )


def vote(*keys: str) -> data_pb2.Operation:
    """Return a vote request for only one of the two partitions, as if the router died before it sent the other."""
    request = data_pb2.Transaction(id=TRANSACTION, partitions=GROUPS, actions=[put(key) for key in keys])
    return data_pb2.Operation(
        partition=1, kind=data_pb2.TRANSACT, key=TRANSACTION, item=request.SerializeToString(), issued_at=0
    )


def publish_table(cluster: QuietCluster) -> None:
    catalog = catalog_pb2.Catalog()
    catalog.CopyFrom(cluster.catalog)
    catalog.version += 1
    table = catalog.tables.add(table_id=TABLE_ID, name="Things", region="us-east-1")
    table.partition_key.CopyFrom(catalog_pb2.KeyAttribute(name="g", type=catalog_pb2.KEY_S))
    table.sort_key.CopyFrom(catalog_pb2.KeyAttribute(name="k", type=catalog_pb2.KEY_S))
    cluster.publish(catalog)


def metrics(cluster: QuietCluster) -> dict[tuple[str, str], float]:
    families = read_host(cluster.leader(1).host, PeerLinks())
    return {
        (sample.name, sample.labels.get("vote", "")): sample.value for family in families for sample in family.samples
    }


def test_abandoned_transaction_is_reported_as_open_until_the_leader_cancels_it() -> None:
    cluster = QuietCluster()
    publish_table(cluster)
    leader = cluster.leader(1)
    router = FakeRouter(leader, 1)
    router.submit(vote("1-a", "1-b"))
    cluster.run(0.1)
    [conflicting] = router.submit(put("1-a"))
    cluster.run(0.1)
    assert router.result(conflicting).status == data_pb2.TRANSACTION_CONFLICT
    reported = report(leader.host, "cluster")
    [opened] = reported.open
    assert (opened.id, opened.partition, list(opened.partitions), opened.items) == (TRANSACTION, 1, [1, 2], 2)
    assert 190 <= opened.locked_ms <= 210
    assert [(item.table, item.key_json) for item in opened.first_items] == [
        ("Things", b'{"g":{"S":"1-"},"k":{"S":"1-a"}}'),
        ("Things", b'{"g":{"S":"1-"},"k":{"S":"1-b"}}'),
    ]
    assert [(entry.item.key, entry.conflicts) for entry in reported.contended] == [(put("1-a").key, 1)]
    counted = metrics(cluster)
    assert counted["trizone_node_transactions_open", ""] == 1
    assert counted["trizone_node_transaction_oldest_open_ms", ""] == opened.locked_ms
    assert counted["trizone_node_transaction_votes_total", "yes"] == 1

    cluster.run(1.0)
    assert open_votes(leader.host) == []
    reported = report(leader.host, "cluster")
    [ended] = reported.ended
    assert (ended.id, ended.time, reported.recovered) == (TRANSACTION, 0, 1)
    assert [(table.region, table.table) for table in ended.tables] == [("us-east-1", "Things")]
    assert 500 <= ended.locked_ms < 1000
    assert metrics(cluster)["trizone_node_transactions_cancelled_total", ""] == 1


def test_contended_items_of_deleted_tables_are_omitted_from_the_report() -> None:
    cluster = QuietCluster()
    publish_table(cluster)
    leader = cluster.leader(1)
    leader.host.transactions.note_conflict(TABLE_ID, put("1-a").key)
    leader.host.transactions.note_conflict(TABLE_ID + 1, put("1-a").key)
    reported = report(leader.host, "cluster")
    assert ([entry.item.table for entry in reported.contended], reported.conflicts) == (["Things"], 2)


def test_followers_report_no_transactions() -> None:
    cluster = QuietCluster()
    FakeRouter(cluster.leader(1), 1).submit(vote("1-a"))
    cluster.run(0.1)
    leaders = [cluster.leader(group) for group in GROUPS]
    followers = [cluster.process(name) for name in cluster.machines if cluster.process(name) not in leaders]
    assert followers
    for process in followers:
        reported = report(process.host, "cluster")
        assert (list(reported.led_partitions), list(reported.open)) == ([], [])


def test_item_key_is_reported_as_raw_bytes_if_the_node_has_no_catalog() -> None:
    cluster = QuietCluster()
    leader = cluster.leader(1)
    FakeRouter(leader, 1).submit(vote("1-a"))
    cluster.run(0.1)
    [item] = report(leader.host, "cluster").open[0].first_items
    assert (item.table, item.key_json, item.key) == ("", b"", put("1-a").key)
