"""The caches of every node, alone and combined with other features, as AWS's Python client sees them."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from botocore.exceptions import ClientError
from dax_clients import dax_client
from in_process_cli import run_trizone
from refusals import refused
from stream_reader import StreamReader
from table_builder import GlobalIndex, create_table

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

KEY = {"pk": {"S": "a"}}
QUERY = {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": KEY["pk"]}}
TIMEOUT_S = 30


@pytest.fixture(scope="module")
def nodes(dax_cluster: LocalCluster) -> Iterator[list[Any]]:
    """A client of each cache node."""
    with ExitStack() as stack:
        yield [stack.enter_context(dax_client(dax_cluster, node=name)) for name in dax_cluster.cache_node_names]


@pytest.fixture(scope="module")
def http(dax_cluster: LocalCluster) -> Any:
    return dax_cluster.dynamodb()


@pytest.fixture
def table(new_dax_table: Callable[..., str]) -> str:
    return new_dax_table()


def version(number: int) -> dict[str, Any]:
    return KEY | {"v": {"N": str(number)}}


def read(nodes: list[Any], table: str, **members: Any) -> list[Any]:
    """The item that each node returns, or None."""
    return [node.get_item(TableName=table, Key=KEY, **members).get("Item") for node in nodes]


def test_every_kind_of_write_to_any_node_is_visible_on_all_nodes(nodes: list[Any], table: str) -> None:
    increment = {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    for node in nodes:
        assert read(nodes, table) == [None] * 3
        node.put_item(TableName=table, Item=version(1))
        assert read(nodes, table) == [version(1)] * 3
        node.update_item(TableName=table, Key=KEY, **increment)
        assert read(nodes, table) == [version(2)] * 3
        node.batch_write_item(RequestItems={table: [{"PutRequest": {"Item": version(3)}}]})
        assert read(nodes, table) == [version(3)] * 3
        node.transact_write_items(TransactItems=[{"Update": {"TableName": table, "Key": KEY, **increment}}])
        assert read(nodes, table) == [version(4)] * 3
        node.delete_item(TableName=table, Key=KEY)


@pytest.mark.parametrize("filled_by", ["a read", "a write"])
@pytest.mark.parametrize("first", range(3))
def test_all_nodes_serve_the_stale_item_after_a_write_that_bypasses_dax(
    nodes: list[Any], http: Any, table: str, first: int, filled_by: str
) -> None:
    if filled_by == "a write":
        nodes[first].put_item(TableName=table, Item=version(1))
    else:
        http.put_item(TableName=table, Item=version(1))
        assert read([nodes[first]], table) == [version(1)]
    http.put_item(TableName=table, Item=version(2))
    assert read(nodes, table) == [version(1)] * 3
    batches = [node.batch_get_item(RequestItems={table: {"Keys": [KEY]}})["Responses"][table] for node in nodes]
    assert batches == [[version(1)]] * 3


def test_strong_and_transactional_reads_pass_through_and_are_not_cached(
    nodes: list[Any], http: Any, table: str
) -> None:
    nodes[0].put_item(TableName=table, Item=version(1))
    http.put_item(TableName=table, Item=version(2))
    assert read(nodes, table, ConsistentRead=True) == [version(2)] * 3
    for node in nodes:
        found = node.transact_get_items(TransactItems=[{"Get": {"TableName": table, "Key": KEY}}])
        assert found["Responses"] == [{"Item": version(2)}]
    assert read(nodes, table) == [version(1)] * 3


def test_a_missing_item_is_cached_until_it_is_written_through_dax(nodes: list[Any], http: Any, table: str) -> None:
    assert read(nodes[:1], table) == [None]
    http.put_item(TableName=table, Item=version(1))
    assert read(nodes, table) == [None] * 3
    nodes[1].put_item(TableName=table, Item=version(2))
    assert read(nodes, table) == [version(2)] * 3


def test_a_failed_write_leaves_the_cache_unchanged(nodes: list[Any], http: Any, table: str) -> None:
    nodes[0].put_item(TableName=table, Item=version(1))
    http.put_item(TableName=table, Item=version(2))
    with refused("ConditionalCheckFailedException"):
        nodes[1].put_item(TableName=table, Item=version(3), ConditionExpression="attribute_not_exists(pk)")
    assert read(nodes, table) == [version(1)] * 3


def test_the_query_cache_and_the_item_cache_are_independent(nodes: list[Any], http: Any, table: str) -> None:
    def results(**members: Any) -> list[Any]:
        queries = [node.query(TableName=table, **QUERY, **members)["Items"] for node in nodes]
        return queries + [node.scan(TableName=table, **members)["Items"] for node in nodes]

    assert results() == [[]] * 6
    nodes[0].put_item(TableName=table, Item=version(1))
    assert results() == [[]] * 6
    http.put_item(TableName=table, Item=version(2))
    assert results(ConsistentRead=True) == [[version(2)]] * 6
    assert read(nodes, table) == [version(1)] * 3


def test_flush_empties_the_item_cache_and_the_query_cache(
    dax_cluster: LocalCluster, nodes: list[Any], http: Any, table: str
) -> None:
    assert read(nodes, table) == [None] * 3
    assert [node.scan(TableName=table)["Count"] for node in nodes] == [0] * 3
    http.put_item(TableName=table, Item=version(1))
    wait_until(lambda: http.scan(TableName=table)["Count"], timeout_s=TIMEOUT_S, what="the item is replicated")
    dax_cluster.wait_whole()
    assert run_trizone("dax", "flush", "--data", dax_cluster.data).code == 0
    assert read(nodes, table) == [version(1)] * 3
    assert [node.scan(TableName=table)["Count"] for node in nodes] == [1] * 3


def test_entries_expire_after_the_ttls_of_the_parameter_group(
    dax_cluster: LocalCluster, nodes: list[Any], http: Any, table: str
) -> None:
    def wait_for_all(condition: Callable[[Any], bool], what: str) -> None:
        wait_until(lambda: all(map(condition, nodes)), timeout_s=TIMEOUT_S, what=what)

    def set_ttl(name: str) -> None:
        values = [{"ParameterName": name, "ParameterValue": "200"}]
        control.update_parameter_group(ParameterGroupName="brief", ParameterNameValues=values)

    assert read(nodes, table) == [None] * 3
    assert [node.scan(TableName=table)["Count"] for node in nodes] == [0] * 3
    http.put_item(TableName=table, Item=version(1))
    control = dax_cluster.client("dax")
    [before] = control.describe_clusters()["Clusters"]
    control.create_parameter_group(ParameterGroupName="brief")
    try:
        set_ttl("query-ttl-millis")
        control.update_cluster(ClusterName=before["ClusterName"], ParameterGroupName="brief")
        wait_for_all(lambda node: node.scan(TableName=table)["Count"] == 1, "the results expire")
        assert read(nodes, table) == [None] * 3
        set_ttl("record-ttl-millis")
        wait_for_all(lambda node: read([node], table) == [version(1)], "the item expires")
    finally:
        group = before["ParameterGroup"]["ParameterGroupName"]
        control.update_cluster(ClusterName=before["ClusterName"], ParameterGroupName=group)
        control.delete_parameter_group(ParameterGroupName="brief")


def test_writes_reach_the_stream_and_the_indexes(dax_cluster: LocalCluster, nodes: list[Any], http: Any) -> None:
    stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
    table = "cached-with-index"
    create_table(http, table, "pk", GlobalIndex("index", "v N"), StreamSpecification=stream)
    for number, node in enumerate(nodes):
        node.put_item(TableName=table, Item=version(number))
    records = StreamReader(dax_cluster.endpoint(), table).wait_for_records(3)
    assert [record["dynamodb"]["NewImage"] for record in records] == [version(number) for number in range(3)]
    index = {"TableName": table, "IndexName": "index"}
    wait_until(lambda: http.scan(**index)["Items"] == [version(2)], timeout_s=TIMEOUT_S, what="the index follows")
    assert nodes[0].scan(**index)["Items"] == [version(2)]


def test_an_item_that_time_to_live_deleted_stays_cached(
    dax_cluster: LocalCluster, nodes: list[Any], http: Any, table: str
) -> None:
    http.update_time_to_live(TableName=table, TimeToLiveSpecification={"Enabled": True, "AttributeName": "v"})
    expired = version(int(time.time()) - 60)
    nodes[0].put_item(TableName=table, Item=expired)

    def is_swept() -> bool:
        assert run_trizone("ttl", "sweep", "--data", dax_cluster.data).code == 0
        return read(nodes[:1], table, ConsistentRead=True) == [None]

    wait_until(is_swept, timeout_s=TIMEOUT_S, what="the item is deleted")
    assert read(nodes, table) == [expired] * 3


def test_recreated_table_gets_no_cached_results_of_the_deleted_table(nodes: list[Any], http: Any, table: str) -> None:
    nodes[0].put_item(TableName=table, Item=version(1))
    assert read(nodes, table) == [version(1)] * 3
    for node in nodes:
        node.query(TableName=table, **QUERY)
    http.delete_table(TableName=table)
    http.get_waiter("table_not_exists").wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 250})
    for node in nodes:
        with refused("ResourceNotFoundException"):
            read([node], table)
    create_table(http, table)
    assert read(nodes, table) == [None] * 3
    assert [node.query(TableName=table, **QUERY)["Count"] for node in nodes] == [0] * 3


def test_cached_items_are_not_served_while_the_kms_key_of_the_table_is_disabled(
    dax_cluster: LocalCluster, nodes: list[Any], http: Any
) -> None:
    def outcomes(client: Any) -> set[str]:
        found = set()
        for operation, members in ((client.get_item, {"Key": KEY}), (client.query, QUERY)):
            try:
                operation(TableName=table, **members)
                found.add("served")
            except ClientError as error:
                found.add(error.response["Error"]["Message"])
        return found

    def wait_for(expected: set[str]) -> None:
        for node in nodes:
            wait_until(lambda node=node: outcomes(node) == expected, timeout_s=TIMEOUT_S, what=str(expected))

    kms = dax_cluster.client("kms")
    key = kms.create_key()["KeyMetadata"]["Arn"]
    table = "cached-with-key"
    create_table(http, table, SSESpecification={"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key})
    nodes[0].put_item(TableName=table, Item=version(1))
    wait_for({"served"})
    kms.disable_key(KeyId=key)
    wait_until(lambda: "served" not in outcomes(http), timeout_s=TIMEOUT_S, what="the table is inaccessible")
    wait_for(outcomes(http))
    kms.enable_key(KeyId=key)
    wait_for({"served"})
    assert read(nodes, table) == [version(1)] * 3
