"""Single items through boto3: strong reads, concurrent writers, projections and return values.

Attribute types, update expressions and conditions are tested in tests/conformance.
Expectations: the developer guide and the API reference (PutItem, GetItem, UpdateItem, DeleteItem).
"""

import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from typing import Any

import boto3
import pytest
from boto3.dynamodb.conditions import Attr

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.fast]


class Things:
    """A table (pk S, sk N) on which each test works with an item of its own."""

    def __init__(self, client: Any, table: str) -> None:
        self.client = client
        self.table = table
        self.key = {"pk": {"S": f"item-{uuid.uuid4()}"}, "sk": {"N": "1"}}

    def put(self, **options: Any) -> Any:
        attributes = options.pop("attributes", {})
        return self.client.put_item(TableName=self.table, Item=self.key | attributes, **options)

    def get(self, **options: Any) -> Any:
        return self.client.get_item(TableName=self.table, Key=self.key, **({"ConsistentRead": True} | options))

    def item(self) -> Any:
        """The item without its key, or None if it does not exist."""
        found = self.get().get("Item")
        return None if found is None else {name: found[name] for name in found.keys() - self.key.keys()}

    def update(self, expression: str, values: Any = None, **options: Any) -> Any:
        if values:
            options["ExpressionAttributeValues"] = values
        return self.client.update_item(TableName=self.table, Key=self.key, UpdateExpression=expression, **options)

    def delete(self, **options: Any) -> Any:
        return self.client.delete_item(TableName=self.table, Key=self.key, **options)


@pytest.fixture(scope="module")
def things_table(new_table: Callable[..., str]) -> str:
    return new_table("S", "N")


@pytest.fixture
def things(dynamodb: Any, things_table: str) -> Things:
    return Things(dynamodb, things_table)


def test_boto3_resource_interface_round_trips_decimals_and_sets(shared_cluster: LocalCluster, things: Things) -> None:
    resource = boto3.resource(
        "dynamodb",
        endpoint_url=shared_cluster.endpoint(),
        region_name="us-east-1",
        aws_access_key_id="local",
        aws_secret_access_key="local",
    )
    table = resource.Table(things.table)
    key = {"pk": things.key["pk"]["S"], "sk": 1}
    table.put_item(Item=key | {"price": Decimal("12.50"), "tags": {"a", "b"}, "deep": {"list": [1, None, True]}})
    table.update_item(
        Key=key,
        UpdateExpression="SET price = price + :more",
        ConditionExpression=Attr("price").gt(Decimal("12")) & Attr("tags").contains("a"),
        ExpressionAttributeValues={":more": Decimal("0.25")},
    )
    item = table.get_item(Key=key, ConsistentRead=True)["Item"]
    assert (item["price"], item["tags"], item["deep"]) == (Decimal("12.75"), {"a", "b"}, {"list": [1, None, True]})


def test_a_strong_read_sees_every_write_at_once(things: Things) -> None:
    for number in range(100):
        things.put(attributes={"v": {"N": str(number)}})
        assert things.item() == {"v": {"N": str(number)}}


def test_a_write_through_one_router_is_read_through_the_other(shared_cluster: LocalCluster, things: Things) -> None:
    things.put(attributes={"v": {"N": "7"}})
    client = shared_cluster.dynamodb(router=1)
    response = client.get_item(TableName=things.table, Key=things.key, ConsistentRead=True)
    assert response["Item"]["v"] == {"N": "7"}


# --- ProjectionExpression -------------------------------------------------------------------------------------------


def test_a_projection_returns_only_the_paths_it_names(things: Things) -> None:
    attributes = {"a": {"M": {"b": {"L": [{"N": "0"}, {"N": "1"}]}, "c": {"S": "x"}}}, "size": {"N": "2"}}
    things.put(attributes=attributes)
    projection = {"ProjectionExpression": "a.b[1], #size, absent", "ExpressionAttributeNames": {"#size": "size"}}
    expected = {"a": {"M": {"b": {"L": [{"N": "1"}]}}}, "size": {"N": "2"}}
    assert things.get(**projection)["Item"] == expected
    eventual = wait_until(
        lambda: things.get(ConsistentRead=False, **projection).get("Item"), timeout_s=10, what="the item on a replica"
    )
    assert eventual == expected


# --- UpdateExpression -----------------------------------------------------------------------------------------------


def test_an_update_of_a_missing_item_creates_it_with_its_key(things: Things) -> None:
    things.update("ADD hits :one", {":one": {"N": "1"}})
    assert things.get()["Item"] == things.key | {"hits": {"N": "1"}}


def test_update_without_an_expression_creates_an_item_with_only_its_key(things: Things) -> None:
    things.client.update_item(TableName=things.table, Key=things.key)
    assert things.get()["Item"] == things.key


@pytest.mark.slow
def test_concurrent_updates_lose_nothing(shared_cluster: LocalCluster, things: Things) -> None:
    def add(number: int) -> None:
        client = shared_cluster.dynamodb(router=number % 2) if number < 2 else things.client
        client.update_item(
            TableName=things.table,
            Key=things.key,
            UpdateExpression="ADD hits :one",
            ExpressionAttributeValues={":one": {"N": "1"}},
        )

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(add, range(400)))
    assert things.item() == {"hits": {"N": "400"}}


# --- ReturnValues ---------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        ("NONE", None),
        ("ALL_OLD", {"a": {"N": "1"}, "b": {"N": "2"}}),
        ("ALL_NEW", {"a": {"N": "5"}, "b": {"N": "2"}}),
        ("UPDATED_OLD", {"a": {"N": "1"}}),
        ("UPDATED_NEW", {"a": {"N": "5"}}),
    ],
)
def test_update_returns_the_attributes_selected_by_return_values(
    things: Things, wanted: str, expected: dict[str, Any] | None
) -> None:
    things.put(attributes={"a": {"N": "1"}, "b": {"N": "2"}})
    response = things.update("SET a = :v", {":v": {"N": "5"}}, ReturnValues=wanted)
    includes_key = expected is not None and wanted.startswith("ALL")
    assert response.get("Attributes") == (things.key | expected if includes_key and expected else expected)


@pytest.mark.parametrize("name", ["put", "delete"])
@pytest.mark.parametrize("wanted", ["NONE", "ALL_OLD"])
def test_put_and_delete_return_the_old_item_only_with_all_old(things: Things, name: str, wanted: str) -> None:
    before = things.put(attributes={"a": {"N": "1"}}, ReturnValues=wanted)
    assert "Attributes" not in before
    response = getattr(things, name)(ReturnValues=wanted)
    assert response.get("Attributes") == (things.key | {"a": {"N": "1"}} if wanted == "ALL_OLD" else None)


# --- conditions -----------------------------------------------------------------------------------------------------


def test_only_one_of_many_concurrent_conditional_puts_succeeds(things: Things) -> None:
    def create(number: int) -> bool:
        try:
            things.put(attributes={"winner": {"N": str(number)}}, ConditionExpression="attribute_not_exists(pk)")
        except things.client.exceptions.ConditionalCheckFailedException:
            return False
        return True

    with ThreadPoolExecutor(16) as pool:
        won = list(pool.map(create, range(32)))
    assert sum(won) == 1
    assert things.item() == {"winner": {"N": str(won.index(True))}}
