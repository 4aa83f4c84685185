"""Both sides of `make bench-sdk` do what they are asked."""

from __future__ import annotations

import asyncio

import clients
import pytest

from testbed.harness.cluster import LocalCluster

pytestmark = [pytest.mark.cluster, pytest.mark.rotating("tests/bench")]


def test_both_libraries_are_measured(shared_cluster: LocalCluster) -> None:
    shared_cluster.dynamodb().create_table(
        TableName=clients.TABLE,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )
    shared_cluster.dynamodb().get_waiter("table_exists").wait(TableName=clients.TABLE)
    router = shared_cluster.settings.routers[0]
    for operation in clients.OPERATIONS:
        assert asyncio.run(clients.sdk_rate(router.grpc_address, operation, 8, 0.1)) > 0
    assert clients.boto3_rate(router.endpoint, "PutItem", 8, 0.1) > 0
