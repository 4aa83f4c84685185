"""The table lifecycle across two routers: creation, first use, deletion and re-creation."""

import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from refusals import refusal
from table_builder import table_definition, wait_active

from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.fast]

KEY = {"pk": {"S": "a"}}


def start_creating(client: Any, name: str) -> Any:
    return client.create_table(**table_definition(name))["TableDescription"]


def test_active_table_is_immediately_usable_through_every_router(shared_cluster: LocalCluster) -> None:
    clients = [shared_cluster.dynamodb(router=number) for number in (0, 1)]

    def create_and_use(number: int) -> None:
        name = f"waited-{number}"
        own, other = clients[number % 2], clients[1 - number % 2]
        assert start_creating(own, name)["TableStatus"] == "CREATING"
        wait_active(own, name)
        # An ACTIVE table is served by every router and every replica.
        other.put_item(TableName=name, Item=KEY | {"v": {"N": str(number)}})
        own.put_item(TableName=name, Item={"pk": {"S": "b"}})
        assert own.get_item(TableName=name, Key=KEY, ConsistentRead=True)["Item"]["v"] == {"N": str(number)}
        other.get_item(TableName=name, Key=KEY, ConsistentRead=False)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(create_and_use, range(20)))


def test_describe_table_returns_the_key_schema_arn_and_id(dynamodb: Any, new_table: Callable[..., str]) -> None:
    name = new_table("S", "N")
    table = dynamodb.describe_table(TableName=name)["Table"]
    assert table["TableStatus"] == "ACTIVE"
    assert table["KeySchema"] == [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ]
    defined = {attribute["AttributeName"]: attribute["AttributeType"] for attribute in table["AttributeDefinitions"]}
    assert defined == {"pk": "S", "sk": "N"}
    assert re.fullmatch(rf"arn:aws:dynamodb:us-east-1:\d{{12}}:table/{name}", table["TableArn"])
    assert re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", table["TableId"])
    by_arn = dynamodb.describe_table(TableName=table["TableArn"])["Table"]
    assert by_arn["TableId"] == table["TableId"]


def test_recreated_table_is_empty_and_has_a_new_id_on_every_router(shared_cluster: LocalCluster) -> None:
    client, other = shared_cluster.dynamodb(), shared_cluster.dynamodb(router=1)
    table_ids = set()
    for _ in range(3):
        table_ids.add(start_creating(client, "again")["TableId"])
        wait_active(client, "again")
        for reader in (client, other):
            assert "Item" not in reader.get_item(TableName="again", Key=KEY, ConsistentRead=True)
            assert "Item" not in reader.get_item(TableName="again", Key=KEY, ConsistentRead=False)
        client.put_item(TableName="again", Item=KEY)
        assert client.delete_table(TableName="again")["TableDescription"]["TableStatus"] == "DELETING"
        client.get_waiter("table_not_exists").wait(TableName="again", WaiterConfig={"Delay": 0.1, "MaxAttempts": 200})
        for writer in (client, other):
            error = refusal(writer.put_item, TableName="again", Item=KEY)
            assert error == ("ResourceNotFoundException", "Requested resource not found")
    assert len(table_ids) == 3


def test_only_one_of_many_concurrent_creations_of_a_table_succeeds(shared_cluster: LocalCluster) -> None:
    clients = [shared_cluster.dynamodb(router=number % 2) for number in range(4)]

    def attempt(number: int) -> str:
        try:
            return str(start_creating(clients[number % 4], "raced")["TableId"])
        except clients[0].exceptions.ResourceInUseException:
            return ""

    with ThreadPoolExecutor(8) as pool:
        won = [table_id for table_id in pool.map(attempt, range(8)) if table_id]
    assert len(won) == 1
    wait_active(clients[0], "raced")
    assert clients[1].describe_table(TableName="raced")["Table"]["TableId"] == won[0]
