"""The cluster of `make up`, on real processes: its regional router keeps serving while any one AZ is cut off."""

from collections.abc import Callable
from typing import Any

import pytest
import yaml
from in_process_cli import run_on
from table_builder import create_table

from local.settings.config_file import SHIPPED_CONFIG
from testbed.harness.cluster import LocalCluster
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(300)]

TABLE = "things"
# Enough keys to reach every partition.
KEYS = [{"pk": {"S": str(number)}} for number in range(40)]


def values(client: Any, *, is_strong: bool) -> set[str]:
    responses = [client.get_item(TableName=TABLE, Key=key, ConsistentRead=is_strong) for key in KEYS]
    return {response.get("Item", {}).get("value", {}).get("S") for response in responses}


def assert_serves(client: Any, value: str) -> None:
    for key in KEYS:
        client.put_item(TableName=TABLE, Item=key | {"value": {"S": value}})
    assert values(client, is_strong=True) == {value}
    wait_until(lambda: values(client, is_strong=False) == {value}, timeout_s=30, what="eventual reads are current")


@pytest.mark.parametrize("leaders", ["one_az", "spread"])
def test_default_cluster_serves_while_any_one_az_is_cut_off(
    make_cluster: Callable[..., LocalCluster], leaders: str
) -> None:
    shipped = yaml.safe_load(SHIPPED_CONFIG.read_bytes())
    overrides = {name: shipped[name] for name in ("nodes", "routers")}
    overrides |= {"partitions": {"leaders": leaders}, "fault_injection": {"enabled": True}}
    cluster = make_cluster(overrides=overrides)
    client = cluster.dynamodb(retries=True)
    create_table(client, TABLE)
    for node in cluster.settings.nodes:
        cluster.wait_preferred()
        assert run_on(cluster, "fault", "isolate", node.az, "--for", "600").code == 0
        assert_serves(client, node.az)
        assert node.id not in cluster.leaders().values()
        assert run_on(cluster, "fault", "clear").code == 0
        cluster.wait_whole()
    cluster.stop()
