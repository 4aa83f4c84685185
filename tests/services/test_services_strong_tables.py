"""Items of a strongly consistent global table, in three regions of one cluster of real processes."""

import secrets
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

import grpc
import orjson
import pytest
import trizone
from refusals import refusal
from table_builder import GlobalIndex, create_table, wait_active
from vector_table import ADD_NEAR, DELETE_NEAR, NO_INDEX_DELAYS, vector_item, wait_nearest

from local.clients.console_api import ConsoleApi
from testbed.harness.clients import client_of
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until
from wire import api_pb2
from wire.services import CLIENT_SESSION

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(400)]

until = partial(wait_until, timeout_s=90)
Json = dict[str, Any]
REGIONS = ("us-east-1", "us-east-2", "us-west-2")
TABLE = "Strong"


def key(name: str) -> Json:
    return {"pk": {"S": name}}


def increment_request(name: str) -> Json:
    update = {"UpdateExpression": "ADD n :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    return {"TableName": TABLE, "Key": key(name), "ReturnValues": "UPDATED_NEW", **update}


def item_of(db: Any, name: str) -> Any:
    return db.get_item(TableName=TABLE, Key=key(name), ConsistentRead=True).get("Item")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    overrides = {
        "partitions": {"count": 3},
        "regions": {"horizon_interval_ms": 1000},
        "timeouts": {"operation_ms": 10_000},
    }
    cluster = LocalCluster(tmp_path_factory.mktemp("strong"), routers=2, overrides=overrides | NO_INDEX_DELAYS)
    try:
        cluster.start()
        cluster.wait_preferred()
        yield cluster
        logs = cluster.log_text("r1") + cluster.log_text("r2")
        assert not [name for name in ("job_failed", "task_failed", "region_call_failed") if name in logs]
    finally:
        cluster.close()


@pytest.fixture(scope="module")
def dbs(cluster: LocalCluster) -> list[Any]:
    """A client for each region. They use the second router, which does not run the proposer."""
    clients = [cluster.dynamodb(router=1, region=region) for region in REGIONS]
    create_table(clients[0], TABLE, "pk", GlobalIndex("tags", "tag"))
    replicas = [{"Create": {"RegionName": region}} for region in REGIONS[1:]]
    clients[0].update_table(TableName=TABLE, ReplicaUpdates=replicas, MultiRegionConsistency="STRONG")
    for db in clients:
        wait_active(db, TABLE)
    for db in clients:
        db.update_table(TableName=TABLE, StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"})
    for db in clients:
        wait_active(db, TABLE)
    return clients


def test_every_kind_of_strong_read_sees_a_write_from_another_region(dbs: list[Any]) -> None:
    consistent = {"ConsistentRead": True}
    by_key = {"TableName": TABLE, "ExpressionAttributeValues": {":k": {"S": "read"}}, **consistent}
    batch = {TABLE: {"Keys": [key("read")], **consistent}}
    reads: list[Callable[[Any], Any]] = [
        lambda db: [item_of(db, "read")],
        lambda db: db.batch_get_item(RequestItems=batch)["Responses"][TABLE],
        lambda db: db.query(KeyConditionExpression="pk = :k", **by_key)["Items"],
        lambda db: db.scan(FilterExpression="pk = :k", **by_key)["Items"],
        lambda db: db.execute_statement(Statement=f"SELECT * FROM {TABLE} WHERE pk = 'read'", **consistent)["Items"],
    ]
    for number, read in enumerate(reads * 3, 1):
        counted = {"n": {"N": str(number)}}
        assert dbs[number % 3].update_item(**increment_request("read"))["Attributes"] == counted
        assert read(dbs[number % 3 - 1]) == [key("read") | counted]


def test_condition_checks_and_indexes_see_writes_from_other_regions(dbs: list[Any]) -> None:
    item = key("once") | {"tag": {"S": "t"}}
    put = {"TableName": TABLE, "Item": item, "ConditionExpression": "attribute_not_exists(pk)"}

    def is_indexed(db: Any) -> bool:
        return db.scan(TableName=TABLE, IndexName="tags")["Items"] == [item]

    for db, other in zip(dbs, dbs[1:] + dbs[:1], strict=True):
        capacity = db.put_item(**put, ReturnConsumedCapacity="INDEXES")["ConsumedCapacity"]
        assert capacity["GlobalSecondaryIndexes"]["tags"]["CapacityUnits"] == 1
        failed = refusal(other.put_item, **put, ReturnValuesOnConditionCheckFailure="ALL_OLD")
        assert failed.error.response["Item"] == item
        until(partial(is_indexed, other), what="the index")
        assert other.delete_item(TableName=TABLE, Key=key("once"), ReturnValues="ALL_OLD")["Attributes"] == item
        assert item_of(db, "once") is None


def test_vector_index_can_be_added_used_and_deleted_across_all_regions(dbs: list[Any]) -> None:
    dbs[0].put_item(TableName=TABLE, Item=vector_item("old", 9, 0))
    dbs[1].update_table(TableName=TABLE, **ADD_NEAR)
    for db in dbs:
        wait_nearest(db, TABLE, "old")
    for number, db in enumerate(dbs):
        response = db.put_item(TableName=TABLE, Item=vector_item("new", number, 0), ReturnConsumedCapacity="INDEXES")
        assert response["ConsumedCapacity"]["VectorIndexes"] == {"near": {"VectorWriteRequestBytes": 1024}}
        wait_nearest(dbs[number - 1], TABLE, "new", "old")
    dbs[2].update_table(TableName=TABLE, **DELETE_NEAR)
    until(
        lambda: not any("VectorIndexes" in db.describe_table(TableName=TABLE)["Table"] for db in dbs), what="no index"
    )


def write_batch(db: Any, requests: list[dict[str, Any]]) -> None:
    """On a busy machine, the request's deadline may leave some items unprocessed. Retry those, as clients do."""
    pending = {TABLE: requests}
    while pending:
        unprocessed = db.batch_write_item(RequestItems=pending)["UnprocessedItems"]
        assert len(unprocessed.get(TABLE, ())) < len(pending[TABLE]), "no item was processed"
        pending = unprocessed


def test_batch_write_larger_than_a_replication_log_entry_succeeds(dbs: list[Any]) -> None:
    items = [key(f"large{number}") | {"v": {"S": "x" * 390_000}} for number in range(6)]
    puts = [{"PutRequest": {"Item": item}} for item in items]
    write_batch(dbs[1], puts)
    assert [item_of(dbs[2], item["pk"]["S"]) for item in items] == items
    deletes = [{"DeleteRequest": {"Key": {"pk": item["pk"]}}} for item in items]
    write_batch(dbs[2], deletes)
    assert item_of(dbs[0], "large0") is None


def test_backup_includes_writes_acknowledged_before_it(dbs: list[Any]) -> None:
    db = dbs[1]
    db.put_item(TableName=TABLE, Item=key("saved"))
    arn = db.create_backup(TableName=TABLE, BackupName="now")["BackupDetails"]["BackupArn"]
    until(lambda: db.list_backups()["BackupSummaries"][0]["BackupStatus"] == "AVAILABLE", what="the backup")
    db.restore_table_from_backup(TargetTableName="Restored", BackupArn=arn)
    wait_active(db, "Restored")
    assert db.get_item(TableName="Restored", Key=key("saved"), ConsistentRead=True)["Item"] == key("saved")


def test_transactions_are_rejected_on_a_strongly_consistent_global_table(dbs: list[Any]) -> None:
    named, statement = {"TableName": TABLE, "Key": key("a")}, f"DELETE FROM {TABLE} WHERE pk = 'a'"
    for error in (
        refusal(dbs[0].transact_write_items, TransactItems=[{"Delete": named}]),
        refusal(dbs[1].transact_get_items, TransactItems=[{"Get": named}]),
        refusal(dbs[2].execute_transaction, TransactStatements=[{"Statement": statement}]),
    ):
        assert "Transactions are not supported" in error.validation_message


def streamed_counts(cluster: LocalCluster, region: str, name: str) -> list[int]:
    streams = client_of(cluster.endpoint(), region=region, service="dynamodbstreams")
    arn = streams.list_streams(TableName=TABLE)["Streams"][0]["StreamArn"]
    records = []
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        start = streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")
        iterator = start["ShardIterator"]
        while (page := streams.get_records(ShardIterator=iterator))["Records"]:
            records += [record["dynamodb"] for record in page["Records"]]
            iterator = page["NextShardIterator"]
    return [int(record["NewImage"]["n"]["N"]) for record in records if record["Keys"] == key(name)]


def test_writes_rejected_as_conflicts_appear_in_neither_the_table_nor_its_streams(
    cluster: LocalCluster, dbs: list[Any]
) -> None:
    counts: list[int] = []

    def conflicts(db: Any) -> bool:
        with suppress(db.exceptions.ReplicatedWriteConflictException):
            counts.append(int(db.update_item(**increment_request("hot"))["Attributes"]["n"]["N"]))
            return False
        return True

    with ThreadPoolExecutor(6) as pool:
        until(lambda: sum(pool.map(conflicts, dbs * 15)) > 0, what="a conflict")
    expected = list(range(1, len(counts) + 1))
    assert sorted(counts) == expected
    assert [item_of(db, "hot")["n"] for db in dbs] == [{"N": str(len(counts))}] * 3
    until(lambda: all(streamed_counts(cluster, region, "hot") == expected for region in REGIONS), what="the streams")


@contextmanager
def session(cluster: LocalCluster, router: int) -> Iterator[Callable[[api_pb2.Call], api_pb2.AnswerFrame]]:
    sent: SimpleQueue[bytes] = SimpleQueue()
    sent.put(api_pb2.CallFrame(hello=api_pb2.ClientHello(region=REGIONS[1])).SerializeToString())
    with grpc.insecure_channel(cluster.settings.routers[router].grpc_address) as channel:
        frames = map(api_pb2.AnswerFrame.FromString, channel.stream_stream(CLIENT_SESSION)(iter(sent.get, b"")))

        def send(call: api_pb2.Call) -> api_pb2.AnswerFrame:
            sent.put(api_pb2.CallFrame(calls=[call]).SerializeToString())
            return next(frame for frame in frames if frame.answers)

        try:
            yield send
        finally:
            sent.put(b"")


def test_sdk_write_is_applied_once_when_retried_after_its_router_dies(cluster: LocalCluster, dbs: list[Any]) -> None:
    with trizone.Client(cluster.settings.routers[0].grpc_address, region=REGIONS[0]) as sdk:
        sdk.put_item(TABLE, {"pk": "sdk", "n": 0})
    call = api_pb2.Call(id=1, operation="UpdateItem", request=orjson.dumps(increment_request("sdk")))
    with session(cluster, 0) as send:
        time = send(api_pb2.Call(id=2, operation="ListTables", request=b"{}")).cluster_time
        call.write.request_id, call.write.issued_at = secrets.token_bytes(16), time
        first = send(call).answers[0]
    cluster.kill("r1")
    try:
        call.write.is_repeat = True
        with session(cluster, 1) as send:
            assert send(call).answers[0] == first
        assert item_of(dbs[2], "sdk")["n"] == {"N": "1"}
    finally:
        cluster.start()


def test_any_two_regions_keep_serving_without_the_third(cluster: LocalCluster, dbs: list[Any]) -> None:
    api = ConsoleApi(cluster.settings, cluster.settings.routers[0], cluster.cluster_id, 60)

    def set_links(region: str, *, is_paused: bool) -> None:
        for other in sorted(set(REGIONS) - {region}):
            api.post("links", {"first": region, "second": other, "is_paused": is_paused})

    for lost, region in enumerate(REGIONS):
        dbs[lost].update_item(**increment_request("lasting"))
        set_links(region, is_paused=True)
        dbs[lost - 1].update_item(**increment_request("lasting"))
        assert item_of(dbs[lost - 2], "lasting")["n"] == {"N": str(2 * lost + 2)}
        set_links(region, is_paused=False)
        assert item_of(dbs[lost], "lasting")["n"] == {"N": str(2 * lost + 2)}
