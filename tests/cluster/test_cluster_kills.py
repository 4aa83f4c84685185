"""SIGKILL, SIGSTOP and SIGTERM at full load: no acknowledged write is lost, and no strong read is stale.

Reads and writes continue while one node is dead or paused. These tests only print how long the interruption was:
tests/replication/test_replication_failover.py bounds elections and leadership transfers in virtual time.
"""

import json
import os
import signal
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

import pytest
from in_process_cli import run_on
from register_load import RegisterLoad, RegisterReport
from table_builder import create_table

from chaos.clients.placement import keys_for_partitions
from testbed.harness.cluster import LocalCluster
from testbed.harness.http import request_bytes
from testbed.harness.settings import HOST
from testbed.harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(180)]

TABLE = "registers"
PARTITIONS = 6
KEYS_EACH = 2
RECOVERY_TIMEOUT_S = 20.0


@pytest.fixture(scope="module")
def cluster(make_cluster: Callable[..., LocalCluster]) -> LocalCluster:
    cluster = make_cluster()
    create_table(cluster.dynamodb(), TABLE)
    return cluster


@contextmanager
def full_load(cluster: LocalCluster, name: str) -> Iterator[RegisterLoad]:
    """Run load on new keys in every partition, and check the results once the cluster is healthy again."""
    keys = keys_for_partitions(PARTITIONS, KEYS_EACH, prefix=name)
    load = RegisterLoad(TABLE, (HOST, cluster.settings.routers[0].http_port), keys)
    with load.running():
        wait_for_writes(load)
        yield load
    status = cluster.wait_whole()
    assert all(replica.lag == 0 for partition in status.partitions for replica in partition.replicas)
    with cluster.http() as http:
        load.check_final(http)
    assert not load.report().violations, load.report()


def wait_for_writes(load: RegisterLoad, writes: int = 30) -> None:
    """Wait until every key has had this many more writes acknowledged."""
    before = load.acknowledged()
    wait_until(
        lambda: all(count >= before[key] + writes for key, count in load.acknowledged().items()),
        timeout_s=RECOVERY_TIMEOUT_S,
        what=f"{writes} more writes acknowledged for every key",
    )


def longest_gaps_s(load: RegisterLoad, partitions: Iterable[int], since_s: float) -> tuple[float, float]:
    """The longest times without a write and without a strong read in any of the partitions."""
    return (
        max(load.longest_write_gap_s(partition, since_s) for partition in partitions),
        max(load.longest_read_gap_s(partition, since_s) for partition in partitions),
    )


@pytest.mark.parametrize("victim", [pytest.param("n1", marks=pytest.mark.fast), "n2"])
def test_killed_node_loses_no_write_and_catches_up_from_the_log(
    cluster: LocalCluster, measured: Callable[[str], None], victim: str
) -> None:
    cluster.wait_spread()
    led = [partition for partition, leader in cluster.leaders().items() if leader == victim and partition]
    assert led, "leaders are spread, so every node leads some"
    first_index = {partition: replica.last_index for partition, replica in cluster.replicas(victim).items()}
    with full_load(cluster, f"kill-{victim}") as load:
        killed_at = time.monotonic()
        cluster.kill(victim)
        wait_for_writes(load)
        write_gap_s, read_gap_s = longest_gaps_s(load, led, killed_at)
        others = [partition for partition in range(1, PARTITIONS + 1) if partition not in led]
        other_gap_s = max(longest_gaps_s(load, others, killed_at))
        cluster.start_process(victim)
        wait_for_writes(load)
    measured(
        f"kill -9 {victim}: {write_gap_s:.2f} s without a write and {read_gap_s:.2f} s without a strong read in its"
        f" partitions, {other_gap_s:.2f} s in the others; {load.report()}"
    )
    # The node caught up from the log. A snapshot would have raised its first index.
    after = cluster.replicas(victim)
    assert all(after[partition].first_index <= first_index[partition] for partition in after)


def test_node_regains_leadership_of_all_partitions_after_kill_and_restart(
    make_cluster: Callable[..., LocalCluster], measured: Callable[[str], None]
) -> None:
    cluster = make_cluster(overrides={"partitions": {"leaders": "one_az"}})
    create_table(cluster.dynamodb(), TABLE)
    cluster.wait_preferred()
    assert set(cluster.leaders().values()) == {"n1"}
    assert "leaders are preferred in az-a" in run_on(cluster, "status").out
    all_partitions = range(1, PARTITIONS + 1)
    with full_load(cluster, "one-az") as load:
        killed_at = time.monotonic()
        cluster.kill("n1")
        wait_for_writes(load)
        lost_gap_s = max(longest_gaps_s(load, all_partitions, killed_at))
        cluster.start_process("n1")
        returned_at = time.monotonic()
        # All partitions are handed over at the same moment, under load.
        cluster.wait_preferred()
        wait_for_writes(load)
        return_gap_s = max(longest_gaps_s(load, all_partitions, returned_at))
    # This cluster would disturb the measurements of the next tests.
    cluster.stop()
    measured(
        f"kill -9 of the leader of everything: {lost_gap_s:.2f} s at most without a write or a read,"
        f" {return_gap_s:.2f} s when it leads again; {load.report()}"
    )


def test_killed_router_loses_no_acknowledged_write(cluster: LocalCluster, measured: Callable[[str], None]) -> None:
    with full_load(cluster, "kill-r1") as load:
        cluster.kill("r1")
        cluster.start_process("r1")
        wait_for_writes(load)
    measured(f"kill -9 r1: {load.report()}")


def test_paused_leader_serves_no_stale_read(cluster: LocalCluster, measured: Callable[[str], None]) -> None:
    cluster.wait_spread()
    led = [partition for partition, leader in cluster.leaders().items() if leader == "n2" and partition]
    with full_load(cluster, "pause-n2") as load:
        paused_at = time.monotonic()
        cluster.pause("n2")
        try:
            wait_until(
                lambda: all(leader not in ("", "n2") for leader in cluster.leaders().values()),
                timeout_s=RECOVERY_TIMEOUT_S,
                what="the paused node has lost its leaderships",
            )
            wait_for_writes(load)
        finally:
            cluster.resume("n2")
        write_gap_s, read_gap_s = longest_gaps_s(load, led, paused_at)
        wait_for_writes(load)
    measured(
        f"SIGSTOP n2: {write_gap_s:.2f} s without a write and {read_gap_s:.2f} s without a strong read in its"
        f" partitions; {load.report()}"
    )


def test_rolling_restart_fails_no_request(cluster: LocalCluster, measured: Callable[[str], None]) -> None:
    cluster.wait_spread()
    began = time.monotonic()
    with full_load(cluster, "rolling") as load:
        for name in ("n1", "n2", "n3"):
            cluster.terminate(name)
            wait_for_writes(load, writes=10)
            assert "node_stopped" in cluster.log_text(name).splitlines()[-1]
            cluster.start_process(name)
            wait_for_writes(load)
        gap_s = max(longest_gaps_s(load, range(1, PARTITIONS + 1), began))
    report: RegisterReport = load.report()
    measured(f"SIGTERM of n1, n2, n3 in turn: {gap_s:.2f} s at most without a write or a read; {report}")
    assert not report.failures, report


def test_terminated_router_finishes_the_requests_it_has_received(cluster: LocalCluster) -> None:
    puts = [
        request_bytes("PutItem", json.dumps({"TableName": TABLE, "Item": {"pk": {"S": f"last-{number}"}}}).encode())
        for number in range(50)
    ]
    record = cluster.record("r1")
    with cluster.http() as http:
        # A single small send, so that the router reads all requests at once.
        http.send(b"".join(puts))
        assert http.read_answer().status == 200
        os.kill(record.pid, signal.SIGTERM)
        assert [http.read_answer().status for _ in puts[1:]] == [200] * (len(puts) - 1)
    assert cluster.exit_status("r1", record) == 0
    cluster.start_process("r1")
    with cluster.http() as http:
        for number in range(50):
            key = {"pk": {"S": f"last-{number}"}}
            assert "Item" in http.call("GetItem", {"TableName": TABLE, "Key": key, "ConsistentRead": True}).json


@pytest.mark.fast
def test_killing_all_processes_at_once_loses_no_acknowledged_write(
    cluster: LocalCluster, measured: Callable[[str], None]
) -> None:
    with full_load(cluster, "kill-all") as load:
        for name in ("n1", "n2", "n3", "r1"):
            os.kill(cluster.pid(name), signal.SIGKILL)
        cluster.wait_ended()
        cluster.start()
        wait_for_writes(load)
    measured(f"kill -9 of everything: {load.report()}")
