"""Streams as boto3 sees them, on real processes."""

import random
import time
import uuid
from collections.abc import Callable
from itertools import count
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError
from refusals import refusal, refused
from stream_reader import StreamReader
from table_builder import create_table, wait_active

from dynamo.streams.iterators import decode_iterator
from local.clients.node_admin import Operator
from local.data_dir.folder import ClusterFolder
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from wire import catalog_pb2

pytestmark = pytest.mark.cluster

MIB = 1 << 20


class Table:
    """A new table with a stream."""

    def __init__(self, cluster: LocalCluster, view: str = "NEW_AND_OLD_IMAGES") -> None:
        # These clients do not retry, and a new leader notices a full history only at its next check.
        cluster.wait_preferred()
        self.name, self.db = f"streamed-{uuid.uuid4().hex[:8]}", cluster.dynamodb()
        create_table(self.db, self.name, StreamSpecification={"StreamEnabled": True, "StreamViewType": view})
        self.stream = StreamReader(cluster.endpoint(), self.name)

    def put(self, number: int, key: str = "a", **more: Any) -> None:
        self.db.put_item(TableName=self.name, Item=item(number, key) | more)

    def used_shard(self) -> dict[str, Any]:
        stream = self.stream
        return next(shard for shard in stream.describe()["Shards"] if stream.drain(stream.iterator(shard)))


def item(number: int, key: str = "a") -> dict[str, Any]:
    return {"pk": {"S": key}, "n": {"N": str(number)}}


def numbers(records: list[dict[str, Any]]) -> list[int]:
    return [int(record["dynamodb"]["NewImage"]["n"]["N"]) for record in records]


def operator(cluster: LocalCluster) -> Operator:
    return Operator(cluster.settings.nodes, ClusterFolder(cluster.data).commands)


def outcome_of(call: Callable[[], object]) -> str:
    """The error code, or "" if the call succeeds. For polling."""
    try:
        call()
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    return make_cluster(overrides={"background": {"ttl_sweep_interval_ms": 200}})


@pytest.mark.parametrize("view", ["KEYS_ONLY", "NEW_IMAGE", "OLD_IMAGE", "NEW_AND_OLD_IMAGES"])
@pytest.mark.fast
def test_each_change_yields_one_record_with_the_images_of_the_stream_view_type(
    cluster: LocalCluster, view: str
) -> None:
    table, key = Table(cluster, view), {"pk": {"S": "a"}}
    table.db.delete_item(TableName=table.name, Key=key)
    for number in (1, 1, 2):
        table.put(number)
    table.db.delete_item(TableName=table.name, Key=key)
    records = table.stream.wait_for_records(3)
    assert [record["eventName"] for record in records] == ["INSERT", "MODIFY", "REMOVE"]
    changes = [record["dynamodb"] for record in records]
    assert [change.get("NewImage") for change in changes] == ([item(1), item(2), None] if "NEW" in view else [None] * 3)
    assert [change.get("OldImage") for change in changes] == ([None, item(1), item(2)] if "OLD" in view else [None] * 3)
    assert all((change["Keys"], change["StreamViewType"]) == (key, view) for change in changes)
    assert len({record["eventID"] for record in records}) == 3
    assert table.stream.all_records() == records


@pytest.mark.fast
def test_batches_transactions_and_ttl_deletions_produce_records(cluster: LocalCluster) -> None:
    table = Table(cluster)
    table.db.batch_write_item(RequestItems={table.name: [{"PutRequest": {"Item": item(n, str(n))}} for n in range(25)]})
    puts = [{"Put": {"TableName": table.name, "Item": item(n, str(n))}} for n in range(20, 40)]
    table.db.transact_write_items(TransactItems=puts)
    assert sorted(numbers(table.stream.wait_for_records(40))) == list(range(40))
    table.db.update_time_to_live(TableName=table.name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "t"})
    table.put(0, t={"N": str(int(time.time()) - 5)})
    (marked,) = [record for record in table.stream.wait_for_records(42) if "userIdentity" in record]
    assert marked["eventName"] == "REMOVE"
    assert marked["userIdentity"] == {"PrincipalId": "dynamodb.amazonaws.com", "Type": "Service"}


def test_each_iterator_type_starts_at_its_position_and_invalid_ones_are_refused(cluster: LocalCluster) -> None:
    table = Table(cluster)
    stream = table.stream
    table.put(0)
    second = int(time.time()) + 1
    wait_until(lambda: time.time() > second, timeout_s=2, what="the next second")
    table.put(1)
    number = stream.wait_for_records(2)[1]["dynamodb"]["SequenceNumber"]
    shard = table.used_shard()
    latest = stream.iterator(shard, "LATEST")
    table.put(2)
    stream.wait_for_records(3)
    assert numbers(stream.drain(stream.iterator(shard), Limit=1)) == [0, 1, 2]
    assert numbers(stream.drain(latest)) == [2]
    assert numbers(stream.drain(stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber=number))) == [1, 2]
    assert numbers(stream.drain(stream.iterator(shard, "AFTER_SEQUENCE_NUMBER", SequenceNumber=number))) == [2]
    assert numbers(stream.drain(stream.iterator(shard, "AT_TIMESTAMP", Timestamp=second))) == [1, 2]
    assert numbers(stream.drain(stream.iterator(shard, "AT_TIMESTAMP", Timestamp=0))) == [0, 1, 2]
    for wrong in (
        lambda: stream.iterator(shard, "AT_TIMESTAMP", Timestamp=second + 600),
        lambda: stream.iterator(shard, "AT_SEQUENCE_NUMBER"),
        lambda: stream.iterator(shard, "LATEST", SequenceNumber=number),
        lambda: stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber="9" * 40),
        lambda: stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber="x" * 24),
        lambda: stream.drain(latest, Limit=1001),
        lambda: stream.drain(latest[:-4]),
        lambda: stream.client.describe_stream(StreamArn="x" * 40),
    ):
        assert refusal(wrong).code == "ValidationException"
    for missing in (
        lambda: stream.iterator({"ShardId": "shardId-00000001414576573621-00000001"}),
        lambda: stream.iterator({"ShardId": "x" * 30}),
        lambda: stream.client.describe_stream(StreamArn=stream.arn + "0"),
    ):
        assert refusal(missing).code == "ResourceNotFoundException"


def test_get_records_pages_end_at_the_limit_or_at_one_megabyte(cluster: LocalCluster) -> None:
    table = Table(cluster, "NEW_IMAGE")
    stream = table.stream
    for first in range(0, 1500, 25):
        puts = [{"PutRequest": {"Item": item(n, str(n))}} for n in range(first, first + 25)]
        table.db.batch_write_item(RequestItems={table.name: puts})
    assert sorted(numbers(stream.wait_for_records(1500))) == list(range(1500))
    iterator = stream.iterator(table.used_shard())
    assert stream.drain(iterator, Limit=7) == stream.drain(iterator)
    large = Table(cluster, "NEW_IMAGE")
    for number in range(5):
        large.put(number, text={"S": "x" * 300_000})
    assert numbers(large.stream.wait_for_records(5)) == list(range(5))
    page = stream.client.get_records(ShardIterator=large.stream.iterator(large.used_shard()))
    assert numbers(page["Records"]) == [0, 1, 2]


def test_rollover_closes_each_shard_and_opens_a_child(cluster: LocalCluster) -> None:
    table = Table(cluster)
    stream = table.stream
    table.put(0)
    stream.wait_for_records(1)
    parent, first = table.used_shard(), stream.describe()["Shards"]
    with operator(cluster) as admin:
        admin.roll_over("us-east-1", table.name)
    wait_until(lambda: len(stream.describe()["Shards"]) == 2 * len(first), timeout_s=10, what="children")
    table.put(1)
    assert numbers(stream.wait_for_records(2)) == [0, 1]
    (child,) = stream.describe(ShardFilter={"Type": "CHILD_SHARDS", "ShardId": parent["ShardId"]})["Shards"]
    assert numbers(stream.drain(stream.iterator(child))) == [1]
    assert "NextShardIterator" not in stream.client.get_records(ShardIterator=stream.iterator(parent))
    page = stream.describe(Limit=len(first))
    for shard in page["Shards"]:
        bounds, records = shard["SequenceNumberRange"], stream.drain(stream.iterator(shard))
        last = records[-1]["dynamodb"]["SequenceNumber"] if records else bounds["StartingSequenceNumber"]
        assert bounds["EndingSequenceNumber"] == last
        assert stream.drain(stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber=last)) == records[-1:]
    rest = stream.describe(ExclusiveStartShardId=page["LastEvaluatedShardId"])
    assert {shard["ParentShardId"] for shard in rest["Shards"]} == {shard["ShardId"] for shard in first}


def test_stream_stays_readable_after_it_is_disabled_or_its_table_is_deleted(cluster: LocalCluster) -> None:
    table = Table(cluster)

    def update(**specification: Any) -> None:
        table.db.update_table(TableName=table.name, StreamSpecification=specification)
        wait_active(table.db, table.name)

    table.put(0)
    assert refusal(update, StreamEnabled=True, StreamViewType="KEYS_ONLY").code == "ValidationException"
    update(StreamEnabled=False)
    described = table.db.describe_table(TableName=table.name)["Table"]
    assert (described["LatestStreamArn"], described.get("StreamSpecification")) == (table.stream.arn, None)
    table.put(1)
    update(StreamEnabled=True, StreamViewType="NEW_AND_OLD_IMAGES")
    table.put(2)
    second = StreamReader(cluster.endpoint(), table.name)
    table.db.delete_table(TableName=table.name)
    wait_until(lambda: second.describe()["StreamStatus"] == "DISABLED", timeout_s=10, what="the stream's end")
    assert numbers(table.stream.wait_for_records(1)) == [0]
    assert [record["dynamodb"]["OldImage"] for record in second.wait_for_records(1)] == [item(1)]
    listed = second.client.list_streams(TableName=table.name)["Streams"]
    assert [stream["StreamArn"] for stream in listed] == [table.stream.arn, second.arn]


def test_injected_stream_delay_hides_recent_records(cluster: LocalCluster) -> None:
    table = Table(cluster)
    with operator(cluster) as admin:
        table.put(0)
        table.stream.wait_for_records(1)
        admin.tune(catalog_pb2.STREAM_DELAY_MS, 600_000)
        wait_until(lambda: not table.stream.all_records(), timeout_s=30, what="the router applies the delay")
        table.put(1)
        hidden = table.stream.all_records()
        admin.tune(catalog_pb2.STREAM_DELAY_MS, None)
    assert (hidden, numbers(table.stream.wait_for_records(2))) == ([], [0, 1])


def test_writes_are_throttled_when_stream_storage_is_full_until_records_are_trimmed(
    make_cluster: Callable[..., LocalCluster],
) -> None:
    cluster = make_cluster(overrides={"streams": {"node_bytes_max": 36 * MIB}, "storage": {"memtable_bytes": MIB}})
    table, counter, rng = Table(cluster), count(), random.Random(1)
    stream = table.stream

    def put() -> str:
        return outcome_of(lambda: table.put(next(counter), blob={"B": rng.randbytes(150_000)}))

    def file_bytes() -> float:
        name = 'trizone_rocksdb_table_bytes{family="history"}'
        with urlopen(f"http://127.0.0.1:{cluster.settings.nodes[0].metrics_port}/metrics") as page:
            return float(page.read().decode().partition(name)[2].split()[0])

    assert wait_until(put, timeout_s=30, what="a refusal") == "ThrottlingException"
    with refused("TransactionCanceledException", "ThrottlingError"):
        table.db.transact_write_items(TransactItems=[{"Put": {"TableName": table.name, "Item": item(0)}}])
    with refused(message_part="streams.node_bytes_max"):
        table.db.batch_write_item(RequestItems={table.name: [{"PutRequest": {"Item": item(0)}}]})
    accepted = next(counter) - 1
    assert numbers(stream.wait_for_records(accepted)) == list(range(accepted))
    shard = table.used_shard()
    oldest, horizon = shard["SequenceNumberRange"]["StartingSequenceNumber"], stream.iterator(shard)
    behind, latest = (
        stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber=oldest),
        stream.iterator(shard, "LATEST"),
    )
    wait_until(lambda: file_bytes() > 2 * MIB, timeout_s=20, what="records are in files")
    with operator(cluster) as admin:
        admin.tune(catalog_pb2.STREAM_RETENTION_MS, 1000)
    wait_until(lambda: file_bytes() < MIB, timeout_s=30, what="the files have shrunk")
    wait_until(
        lambda: not stream.client.get_records(ShardIterator=horizon)["Records"], timeout_s=10, what="all is trimmed"
    )
    assert stream.drain(latest) == []
    assert decode_iterator(stream.iterator(shard), 0).position > decode_iterator(horizon, 0).position
    for late in (
        lambda: stream.drain(behind),
        lambda: stream.iterator(shard, "AT_SEQUENCE_NUMBER", SequenceNumber=oldest),
    ):
        assert refusal(late).code == "TrimmedDataAccessException"
    wait_until(lambda: put() == "", timeout_s=10, what="writes succeed")
    table.db.delete_table(TableName=table.name)
    code = wait_until(lambda: outcome_of(stream.describe), timeout_s=20, what="the stream is removed")
    assert code == "ResourceNotFoundException"


def test_a_rebuilt_replica_has_the_records_from_before_its_snapshot(make_cluster: Callable[..., LocalCluster]) -> None:
    short_log = {"log_entries_kept": 16, "append_window_entries": 16}
    cluster = make_cluster(overrides={"partitions": {"count": 1}, "replication": short_log})
    table = Table(cluster)
    for number in range(200):
        table.put(number)
    before = table.stream.wait_for_records(200)
    # The router reads from n1.
    cluster.kill("n1")
    cluster.rebuild("n1")
    cluster.wait_whole()
    cluster.wait_preferred()
    table.put(200)
    *again, last = table.stream.wait_for_records(201)
    assert (again, last["dynamodb"]["OldImage"]) == (before, item(199))
