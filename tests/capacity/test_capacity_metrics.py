"""The Prometheus metrics of consumption, capacity and throttling."""

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.exceptions import ClientError
from prometheus_client.parser import text_string_to_metric_families

from dynamo.throttling import Limit
from local.clients.throttling import Throttler
from local.data_dir.folder import ClusterFolder
from router.capacity.metrics import OTHERS, CapacityCollector
from router.capacity.usage import Usage
from testbed.harness.cluster import LocalCluster
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until
from topology.catalog.tables import SYSTEM_REGION, TablesByName, tables_of
from wire import catalog_pb2 as pb

KEY = {"name": "pk", "type": pb.KEY_S}
PROVISIONED = {"ProvisionedThroughput": {"ReadCapacityUnits": 5, "WriteCapacityUnits": 7}}
ON_DEMAND = {"BillingMode": "PAY_PER_REQUEST", "OnDemandThroughput": {"MaxWriteRequestUnits": 9}}


def table(table_id: int, settings: dict[str, Any] = PROVISIONED, **overrides: Any) -> pb.Table:
    fields = {"name": f"t{table_id}", "region": "us-east-1", "settings_json": json.dumps(settings).encode()} | overrides
    return pb.Table(table_id=table_id, state=pb.TABLE_ACTIVE, partition_key=KEY, **fields)


def written(resource_id: int, units: float, *limits: Limit) -> Usage:
    usage = Usage(resource_id, resource_id, is_write=True, slices=1, random=lambda: 0.5)
    usage.add(1, b"", b"", units)
    usage.add_throttled(list(limits), b"", b"", 1.0)
    return usage


class Exporter:
    def __init__(self, *tables: pb.Table, named_max: int = 10) -> None:
        self.tables: TablesByName = tables_of(pb.Catalog(tables=tables))
        self.collector = CapacityCollector(lambda: self.tables, named_max)

    def writes(self, name: str) -> dict[str, float]:
        """The samples of writes, by their table, index and limit."""
        samples = [sample for family in self.collector.collect() for sample in family.samples if name in sample.name]
        return {
            " ".join(filter(None, map(sample.labels.get, ("table", "index", "limit")))): sample.value
            for sample in samples
            if sample.labels["kind"] == "write"
        }


@pytest.mark.unit
def test_new_tables_and_global_indexes_export_metrics_before_their_first_request() -> None:
    index = pb.Index(
        index_id=2,
        name="by-day",
        kind=pb.INDEX_GLOBAL,
        partition_keys=[KEY],
        projection=pb.PROJECT_ALL,
        state=pb.INDEX_ACTIVE,
    )
    exporter = Exporter(table(1, ON_DEMAND, indexes=[index]), table(3), table(4, region=SYSTEM_REGION))
    for _ in range(2):
        exporter.collector.add([written(1, 1.5), written(2, 4, Limit.KEY_RANGE, Limit.ACCOUNT)])
    assert exporter.writes("consumed") == {"t1": 3, "t1 by-day": 8, "t3": 0}
    assert exporter.writes("capacity") == {"t1 MaxOnDemandThroughput": 9, "t3 ProvisionedThroughput": 7}
    assert exporter.writes("throttled") == {
        "t1 MaxOnDemandThroughput": 0,
        "t1 KeyRangeThroughput": 0,
        "t1 by-day KeyRangeThroughput": 2,
        "t1 by-day AccountLimit": 2,
        "t3 ProvisionedThroughput": 0,
        "t3 KeyRangeThroughput": 0,
    }


@pytest.mark.unit
def test_tables_beyond_the_cardinality_limit_are_summed_into_one_time_series() -> None:
    exporter = Exporter(table(4), table(3), table(2), table(1), named_max=2)
    exporter.collector.add([written(number, number, Limit.PROVISIONED) for number in (4, 3, 2, 1)])
    assert exporter.writes("consumed") == {"t1": 1, "t2": 2, OTHERS: 7}
    assert exporter.writes("capacity")[f"{OTHERS} ProvisionedThroughput"] == 14
    assert exporter.writes("throttled")[f"{OTHERS} ProvisionedThroughput"] == 2
    exporter.tables = tables_of(pb.Catalog(tables=[table(2), table(3), table(4)]))
    assert not [labels for labels in exporter.writes("") if "t1" in labels]
    exporter.collector.add([written(1, 100), written(3, 10)])
    assert exporter.writes("consumed") == {"t2": 2, "t3": 10, OTHERS: 7}


@pytest.mark.cluster
@pytest.mark.fast
def test_router_exports_consumed_units_and_throttled_events(
    shared_cluster: LocalCluster, new_table: Callable[..., str]
) -> None:
    def scrape() -> list[tuple[str, str, float]]:
        with urlopen(f"http://{HOST}:{shared_cluster.settings.routers[0].metrics_port}/metrics") as response:
            text = response.read().decode()
        assert "private-key" not in text
        samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
        return [
            (sample.name, sample.labels["kind"], sample.value)
            for sample in samples
            if sample.labels.get("table") == name
        ]

    name, client = new_table(), shared_cluster.dynamodb()
    Throttler(ClusterFolder(shared_cluster.data)).set("on", table=name, left=2, frozen=True)
    for _ in range(5):
        with suppress(ClientError):
            client.put_item(TableName=name, Item={"pk": {"S": "private-key"}})
    expected = {
        ("trizone_table_consumed_units_total", "write", 2),
        ("trizone_table_throttled_events_total", "write", 3),
    }
    wait_until(lambda: {row for row in scrape() if row[2]} == expected, timeout_s=20, what="the writes are exported")
    client.delete_table(TableName=name)
    wait_until(lambda: not scrape(), timeout_s=20, what="the table's series are gone")
