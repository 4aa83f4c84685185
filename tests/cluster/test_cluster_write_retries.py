"""Increments while leaders are killed: each acknowledged one counts once, even if its first response was lost.

The clients never retry, so every retry comes from the router.
"""

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.request import urlopen

import pytest
from table_builder import create_table

from chaos.clients.placement import keys_for_partitions
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import ConnectionLost
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "counters"
PARTITIONS = 6
CLIENTS_PER_KEY = 4
PROGRESS_TIMEOUT_S = 30.0
# A few outcomes can stay unknown while the router is guessing the leader. More would mean that retries do not work.
UNKNOWN_MAX = 3


@dataclass(slots=True)
class Outcomes:
    """The responses that the clients of one key received."""

    key: str
    values: list[int] = field(default_factory=list)
    unknown: int = 0
    refused: int = 0


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster()
    create_table(cluster.dynamodb(), TABLE)
    return cluster


def increment_until(cluster: LocalCluster, outcomes: Outcomes, stop: threading.Event, lock: threading.Lock) -> None:
    request = {
        "TableName": TABLE,
        "Key": {"pk": {"S": outcomes.key}},
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": "1"}},
        "ReturnValues": "UPDATED_NEW",
    }
    while not stop.is_set():
        try:
            with cluster.http() as http:
                while not stop.is_set():
                    response = http.call("UpdateItem", request)
                    with lock:
                        if response.status == 200:
                            outcomes.values.append(int(response.json["Attributes"]["n"]["N"]))
                        elif response.status == 500:
                            outcomes.unknown += 1
                        else:
                            outcomes.refused += 1
        except ConnectionLost:
            with lock:
                outcomes.unknown += 1


def write_retries(cluster: LocalCluster) -> float:
    """The number of writes that the router retried with the same request id."""
    port = cluster.settings.routers[0].metrics_port
    with urlopen(f"http://{HOST}:{port}/metrics", timeout=5.0) as response:
        lines = response.read().decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("trizone_router_write_repeats_total "))


def test_increments_in_flight_to_a_killed_leader_are_applied_once(
    cluster: LocalCluster, measured: Callable[[str], None]
) -> None:
    cluster.wait_spread()
    keys = [Outcomes(key) for key in keys_for_partitions(PARTITIONS, 1, prefix="counter")]
    stop, lock = threading.Event(), threading.Lock()
    threads = [
        threading.Thread(target=increment_until, args=(cluster, outcomes, stop, lock), name=outcomes.key)
        for outcomes in keys
        for _ in range(CLIENTS_PER_KEY)
    ]

    def wait_for_increments(increments: int = 40) -> None:
        before = {outcomes.key: len(outcomes.values) for outcomes in keys}
        wait_until(
            lambda: all(len(outcomes.values) >= before[outcomes.key] + increments for outcomes in keys),
            timeout_s=PROGRESS_TIMEOUT_S,
            what=f"{increments} more increments of every key",
        )

    began = time.monotonic()
    for thread in threads:
        thread.start()
    try:
        wait_for_increments()
        for victim in ("n1", "n2", "n3"):
            wait_until(
                lambda victim=victim: any(
                    leader == victim for partition, leader in cluster.leaders().items() if partition
                ),
                timeout_s=PROGRESS_TIMEOUT_S,
                what=f"{victim} leads a partition",
            )
            cluster.kill(victim)
            wait_for_increments()
            cluster.start_process(victim)
            wait_for_increments()
    finally:
        stop.set()
        for thread in threads:
            thread.join(30.0)
    cluster.wait_whole()
    retries = write_retries(cluster)
    with cluster.http() as http:
        for outcomes in keys:
            key = {"pk": {"S": outcomes.key}}
            item = http.call("GetItem", {"TableName": TABLE, "Key": key, "ConsistentRead": True}).json["Item"]
            value, acknowledged = int(item["n"]["N"]), len(outcomes.values)
            assert len(set(outcomes.values)) == acknowledged, f"{outcomes.key}: two increments returned the same value"
            assert acknowledged <= value <= acknowledged + outcomes.unknown, f"{outcomes.key}: {value} of {outcomes}"
    total = sum(len(outcomes.values) for outcomes in keys)
    unknown = sum(outcomes.unknown for outcomes in keys)
    measured(
        f"kill -9 of each node under increments: {total} acknowledged in {time.monotonic() - began:.1f} s,"
        f" {retries:.0f} retries, {unknown} unknown, {sum(outcomes.refused for outcomes in keys)} refused"
    )
    assert retries > 0, "no write was in flight to any of the killed leaders"
    assert unknown <= UNKNOWN_MAX
