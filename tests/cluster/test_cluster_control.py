"""Table settings that are changed through one router are visible through every router."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from refusals import refusal
from table_builder import GlobalIndex, LocalIndex, create_table, provisioned

from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.fast]


@pytest.fixture(scope="module")
def routers(shared_cluster: LocalCluster) -> tuple[Any, Any]:
    return shared_cluster.dynamodb(router=0), shared_cluster.dynamodb(router=1)


def test_table_created_through_one_router_is_described_identically_by_another(routers: tuple[Any, Any]) -> None:
    first, second = routers
    local = LocalIndex("local", "pk, a", "KEYS_ONLY")
    two_hash_keys = [{"AttributeName": "a", "KeyType": "HASH"}, {"AttributeName": "b", "KeyType": "HASH"}]
    index = GlobalIndex("global", "a, b", ["x"], KeySchema=two_hash_keys, **provisioned(read=1, write=2))
    tags = [{"Key": "team", "Value": "blue"}]
    table = create_table(first, "indexed", "pk, sk", local, index, Tags=tags, **provisioned(read=3, write=4))
    assert second.describe_table(TableName="indexed")["Table"] == table
    assert table["LocalSecondaryIndexes"][0]["Projection"] == {"ProjectionType": "KEYS_ONLY"}
    (described_index,) = table["GlobalSecondaryIndexes"]
    assert described_index["IndexStatus"] == "ACTIVE"
    assert described_index["KeySchema"] == two_hash_keys
    assert described_index["ProvisionedThroughput"]["WriteCapacityUnits"] == 2
    assert second.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"] == tags


def test_concurrent_tag_updates_through_two_routers_all_take_effect(
    routers: tuple[Any, Any], new_table: Callable[..., str]
) -> None:
    name = new_table()
    arn = routers[0].describe_table(TableName=name)["Table"]["TableArn"]

    def tag(number: int) -> None:
        routers[number % 2].tag_resource(ResourceArn=arn, Tags=[{"Key": f"k{number}", "Value": "v"}])

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(tag, range(12)))
    keys = {f"k{number}" for number in range(12)}

    def shows_all(router: Any) -> bool:
        return {found["Key"] for found in router.list_tags_of_resource(ResourceArn=arn)["Tags"]} == keys

    wait_until(lambda: all(map(shows_all, routers)), timeout_s=5, what="all tags through every router")


def test_deletion_protection_applies_immediately_on_the_other_router(
    routers: tuple[Any, Any], new_table: Callable[..., str]
) -> None:
    first, second = routers
    for _ in range(3):
        name = new_table()
        first.update_table(TableName=name, DeletionProtectionEnabled=True)
        assert "protected against deletion" in refusal(second.delete_table, TableName=name).validation_message
        second.update_table(TableName=name, DeletionProtectionEnabled=False)
        first.delete_table(TableName=name)


def test_enabling_ttl_again_through_another_router_is_refused(
    routers: tuple[Any, Any], new_table: Callable[..., str]
) -> None:
    first, second = routers
    name = new_table()
    wanted = {"AttributeName": "at", "Enabled": True}
    response = first.update_time_to_live(TableName=name, TimeToLiveSpecification=wanted)
    assert response["TimeToLiveSpecification"] == wanted
    # The other router's copy of the catalog may be outdated, but its response must not be.
    error = refusal(second.update_time_to_live, TableName=name, TimeToLiveSpecification=wanted)
    assert error.validation_message == "TimeToLive is already enabled"
    described = second.describe_time_to_live(TableName=name)["TimeToLiveDescription"]
    assert described == {"TimeToLiveStatus": "ENABLED", "AttributeName": "at"}


def test_describe_endpoints_returns_the_address_that_the_client_used(
    shared_cluster: LocalCluster, dynamodb: Any
) -> None:
    (endpoint,) = dynamodb.describe_endpoints()["Endpoints"]
    assert endpoint["CachePeriodInMinutes"] == 1440
    assert dynamodb.meta.endpoint_url.endswith(f"//{endpoint['Address']}")
