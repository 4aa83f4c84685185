"""Resets between tests, on a cluster with one router: a test's changes are removed and the seed is restored."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_trizone
from refusals import refused
from table_builder import GlobalIndex, create_table, provisioned, table_definition

from local.clients.frequent_probe import FrequentProbe
from local.data_dir import temporary
from local.data_dir.folder import ClusterFolder
from local.reset.resetter import INTACT_ITEMS_MIN, Resetter
from local.seed.reading import read_seed
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating(
        "local", "services/reset.py", "testbed/harness", "node/background", "topology/catalog/reset.py"
    ),
]

ITEM = {"pk": {"S": "mine"}, "owner": {"S": "ada"}}
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
PLAIN = table_definition("plain", **provisioned(read=1, write=1))
RICH = table_definition("rich", "pk", GlobalIndex("by-owner", "owner"), StreamSpecification=STREAM)


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster], tmp_path_factory: pytest.TempPathFactory) -> LocalCluster:
    """A temporary cluster, because no other empties tables in one step or overlaps a reset with requests."""
    folder = tmp_path_factory.mktemp("cluster") / f"{temporary.PREFIX}restore"
    overrides = {"partitions": {"count": 2}, "durability": "os", "fault_injection": {"enabled": True}}
    with temporary.create(folder):
        return make_cluster(folder, overrides=overrides)


@pytest.fixture
def db(cluster: LocalCluster) -> Any:
    return cluster.dynamodb(retries=True)


@pytest.fixture
def restorer(cluster: LocalCluster, tmp_path: Path) -> Iterator[Callable[..., Callable[[], None]]]:
    """Makes a function that restores the two tables, with a number of items in `rich`."""

    def make(items: int) -> Callable[[], None]:
        (tmp_path / "tables.json").write_text(json.dumps([PLAIN, RICH]))
        (tmp_path / "rich.json").write_text(json.dumps([{"pk": f"k{n}", "owner": "grace"} for n in range(items)]))
        seed = read_seed([tmp_path])
        return lambda: resetter.restore(seed, [cluster.settings])

    with closing(Resetter(ClusterFolder(cluster.data), keeps_backups=False)) as resetter:
        yield make


def keys(db: Any, table: str, **more: str) -> list[str]:
    return sorted(item["pk"]["S"] for item in db.scan(TableName=table, **more)["Items"])


def described(db: Any, member: str, table: str = "rich") -> Any:
    return db.describe_table(TableName=table)["Table"].get(member)


def recorded_keys(cluster: LocalCluster, arn: str) -> list[str]:
    streams, found = cluster.client("dynamodbstreams"), []
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        found += streams.get_records(ShardIterator=start["ShardIterator"])["Records"]
    return sorted(record["dynamodb"]["Keys"]["pk"]["S"] for record in found)


def test_seed_restore_clears_writes_and_request_tokens_without_recreating_tables(cluster, db, restorer) -> None:
    restore, identities = restorer(items=2), set()
    for _ in range(3):
        restore()
        arn = described(db, "LatestStreamArn")
        identities.add((described(db, "TableId"), described(db, "TableId", "plain"), arn))
        assert db.list_tables()["TableNames"] == ["plain", "rich"]
        assert keys(db, "plain") == []
        assert keys(db, "rich", IndexName="by-owner") == ["k0", "k1"]
        wait_until(lambda arn=arn: recorded_keys(cluster, arn) == ["k0", "k1"], timeout_s=30, what="the seed's records")
        puts = [{"Put": {"TableName": name, "Item": ITEM}} for name in ("plain", "rich")]
        db.transact_write_items(TransactItems=puts, ClientRequestToken="the-same")
        assert db.get_item(TableName="plain", Key={"pk": ITEM["pk"]}, ConsistentRead=True)["Item"] == ITEM
        db.delete_item(TableName="rich", Key={"pk": {"S": "k0"}})
        create_table(db, "extra")
    assert len(identities) == 1


def test_seed_restore_recreates_only_altered_or_deleted_tables(db, restorer) -> None:
    restore = restorer(items=1)
    for change in (
        lambda: db.update_table(TableName="rich", DeletionProtectionEnabled=True),
        lambda: db.delete_table(TableName="rich"),
    ):
        restore()
        old, untouched = described(db, "TableId"), described(db, "TableId", "plain")
        change()
        restore()
        new = described(db, "TableId")
        assert new != old
        assert (described(db, "DeletionProtectionEnabled"), keys(db, "rich")) == (False, ["k0"])
        restore()
        assert (described(db, "TableId"), described(db, "TableId", "plain")) == (new, untouched)


def test_request_that_follows_an_overlapped_reset_reaches_the_emptied_table(cluster, db, tmp_path: Path) -> None:
    (tmp_path / "tables.json").write_text(json.dumps([PLAIN]))
    seed, nodes = read_seed([tmp_path]), [node.id for node in cluster.settings.nodes]
    put = json.dumps({"TableName": "plain", "Item": ITEM})
    headers = {
        "X-Amz-Target": "DynamoDB_20120810.PutItem",
        "Content-Type": "application/x-amz-json-1.0",
        "Authorization": "AWS4-HMAC-SHA256 Credential=a/20270101/us-east-1/dynamodb/aws4_request, "
        "SignedHeaders=host, Signature=0",
        "X-Amz-Date": "20270101T000000Z",
    }
    with (
        closing(Resetter(ClusterFolder(cluster.data), keeps_backups=False)) as resetter,
        closing(HTTPConnection(cluster.endpoint().partition("//")[2], timeout=30)) as connection,
    ):

        def restore() -> str | None:
            return resetter.restore(seed, [cluster.settings], "us-east-1", may_overlap=True)

        # The first reset creates the table, and the second shows that it can be emptied.
        assert (restore(), restore()) == (None, None)
        db.put_item(TableName="plain", Item={"pk": {"S": "old"}})
        try:
            for node in nodes:
                cluster.pause(node)
            assert restore() is not None
            connection.request("POST", "/", put, headers)
        finally:
            for node in nodes:
                cluster.resume(node)
        assert connection.getresponse().status == 200
        resetter.finish()
        assert keys(db, "plain", ConsistentRead=True) == ["mine"]

        db.update_table(TableName="plain", DeletionProtectionEnabled=True)
        assert restore() is None
        assert described(db, "DeletionProtectionEnabled", "plain") is False


def test_seed_template_is_evaluated_again_when_the_region_changes(cluster, tmp_path: Path) -> None:
    table = {
        "Type": "AWS::Serverless::SimpleTable",
        "Properties": {"TableName": {"Fn::Sub": "${Stage}-${AWS::Region}"}},
    }
    template = {"Parameters": {"Stage": {"Type": "String", "Default": "live"}}, "Resources": {"Table": table}}
    (tmp_path / "template.json").write_text(json.dumps(template))
    seed = read_seed([tmp_path], "us-east-1", {"Stage": "test"})
    with closing(Resetter(ClusterFolder(cluster.data), keeps_backups=False)) as resetter:
        for region in ("us-east-1", "eu-west-1", "eu-west-1"):
            resetter.restore(seed, [cluster.settings], region)
            assert cluster.dynamodb(region=region).list_tables()["TableNames"] == [f"test-{region}"]
    assert cluster.dynamodb(region="us-east-1").list_tables()["TableNames"] == []


def test_reset_does_not_reload_large_seed_data_if_nothing_was_written(db, restorer) -> None:
    restore = restorer(items=INTACT_ITEMS_MIN)

    def is_left_alone() -> bool:
        before = described(db, "CreationDateTime")
        restore()
        return described(db, "CreationDateTime") == before

    restore()
    # An election counts as a change too, so one attempt may not be enough.
    wait_until(is_left_alone, timeout_s=30, what="a reset that keeps the seed")
    db.put_item(TableName="rich", Item=ITEM)
    assert not is_left_alone()
    assert len(keys(db, "rich")) == INTACT_ITEMS_MIN


def test_restoring_seed_data_resets_read_throttling(make_cluster, tmp_path: Path) -> None:
    capacity = {"throttling": True, "initial_s": 5}
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "durability": "os", "capacity": capacity})
    (tmp_path / "tables.json").write_text(json.dumps(PLAIN))
    items = [{"pk": f"k{n}", "text": "x" * 20_000} for n in range(INTACT_ITEMS_MIN)]
    (tmp_path / "plain.json").write_text(json.dumps(items))
    db, seed = cluster.dynamodb(retries=False), read_seed([tmp_path])
    with closing(Resetter(ClusterFolder(cluster.data), keeps_backups=False)) as resetter:
        for _ in range(3):
            resetter.restore(seed, [cluster.settings])
            assert db.scan(TableName="plain", ConsistentRead=True)["Count"]
            with refused("ProvisionedThroughputExceededException"):
                db.scan(TableName="plain", ConsistentRead=True)


def test_restoring_seed_data_removes_added_items_even_after_a_split_or_node_crash(cluster, db, restorer) -> None:
    restore = restorer(items=2)
    with closing(FrequentProbe(cluster.settings, ClusterFolder(cluster.data).cluster_id())) as probe:

        def cleanups() -> int:
            return max(status.layout.cleanups for status in probe.statuses(5.0))

        for disturb in (
            lambda: run_trizone("partition", "split", "1", "--data", cluster.data),
            lambda: cluster.kill("n1"),
        ):
            restore()
            db.put_item(TableName="rich", Item=ITEM)
            disturb()
            before = cleanups()
            restore()
            assert keys(db, "rich", ConsistentRead=True) == ["k0", "k1"]
            wait_until(lambda before=before: cleanups() > before, timeout_s=30, what="the cleanup of the old table ids")
        assert len(probe.statuses(5.0)[0].layout.partitions) == 4
