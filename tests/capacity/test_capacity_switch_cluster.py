"""Throttling switches in real clusters, together with the commands and seeds that they affect."""

import json
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from in_process_cli import run_on
from refusals import refusal
from table_builder import provisioned, table_definition

from dynamo.records import encode_record
from local.clients.dynamo_client import RETRY_S_MAX, THROTTLED_S_MAX, DynamoClient
from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from local.seed.loading import load_seed
from local.seed.reading import read_seed
from testbed.harness.cluster import LocalCluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.rotating("router/capacity", "services/auto_scaling", "services/capacity", "services/cloudwatch"),
]

SONGS = table_definition("Songs", **provisioned(read=1, write=1))


@pytest.fixture
def throttler(shared_cluster: LocalCluster) -> Throttler:
    return Throttler(ClusterFolder(shared_cluster.data))


@pytest.fixture
def table(new_table: Callable[..., str], dynamodb: Any) -> Iterator[str]:
    name = new_table()
    yield name
    dynamodb.delete_table(TableName=name)


def is_admitted(client: Any, table: str) -> bool:
    try:
        client.put_item(TableName=table, Item={"pk": {"S": "a"}})
    except client.exceptions.ThrottlingException:
        return False
    return True


@pytest.mark.fast
def test_turning_throttling_on_or_off_affects_the_next_request_through_any_router(
    shared_cluster: LocalCluster, throttler: Throttler, table: str
) -> None:
    clients = [shared_cluster.dynamodb(router=number) for number in (1, 0)]
    for _ in range(3):
        assert throttler.set("on", table=table, left=0, frozen=True)["unconfirmed"] == []
        assert [is_admitted(client, table) for client in clients] == [False, False]
        throttler.set("off", table=table)
        assert [is_admitted(client, table) for client in clients] == [True, True]
    result = run_on(shared_cluster, "throttle", table, "--left", "1", "--frozen", "--json")
    row = {"region": "us-east-1", "table": table, "on": True, "left": 1, "frozen": True, "index": None}
    assert row in json.loads(result.out)["tables"]
    assert [is_admitted(client, table) for client in clients] == [True, False]
    assert "index 'ix' not found" in refusal(throttler.set, "on", table=table, left=1, index="ix").message


def test_cli_client_retries_throttled_writes_until_a_timeout(
    shared_cluster: LocalCluster, throttler: Throttler, table: str, dynamodb: Any
) -> None:
    settings, waits = shared_cluster.settings, [0.0]
    records = [encode_record({"pk": {"S": str(number)}}) for number in range(5)]
    commands = ClusterFolder(shared_cluster.data).commands

    def add_units() -> None:
        waits.append(2 * RETRY_S_MAX)
        throttler.set("on", table=table, left=2, frozen=True)

    throttler.set("on", table=table, left=0, frozen=True)
    with closing(DynamoClient(settings, settings.routers, "us-east-1", commands, lambda: sum(waits))) as client:
        client.on_throttled = add_units
        client.put_all(table, records)
        client.on_throttled = lambda: waits.append(THROTTLED_S_MAX + 1)
        assert "keeps being throttled" in refusal(client.put_all, table, records).message
    throttler.set("off", table=table)
    assert dynamodb.scan(TableName=table, ConsistentRead=True)["Count"] == 5


def test_loading_seed_data_is_not_throttled_and_consumes_no_capacity(
    make_cluster: Callable[..., LocalCluster], tmp_path: Path
) -> None:
    cluster = make_cluster(overrides={"capacity": {"throttling": True}})
    data, client = ClusterFolder(cluster.data), cluster.dynamodb()
    (tmp_path / "seed").mkdir()
    (tmp_path / "seed" / "tables.json").write_text(json.dumps(SONGS))
    (tmp_path / "seed" / "Songs.csv").write_text("pk\n" + "".join(f"{number}\n" for number in range(2000)))
    assert load_seed(read_seed([tmp_path / "seed"]), data, "us-east-1").items == 2000
    assert Throttler(data).show() == {"on": True, "tables": []}
    client.put_item(TableName="Songs", Item={"pk": {"S": "0"}})
