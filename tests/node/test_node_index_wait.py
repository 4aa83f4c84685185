"""Writes whose response waits until the global indexes have their entries, on three real hosts in virtual time."""

import pytest
from indexing_support import begin_indexes, drain_outboxes, item, put, total_rows

from simulation.base.table import INITIAL_INDEXES, TABLE_ID, simulated_catalog
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit

BY_VALUE_ID = INITIAL_INDEXES[2].index_id
WAIT_MS = 500


def catalog_with_wait(version: int, *, delay_ms: int = 0, wait_ms: int = WAIT_MS) -> catalog_pb2.Catalog:
    catalog = simulated_catalog(version, delay_ms)
    catalog.index_wait_ms = wait_ms
    return catalog


@pytest.fixture
def cluster() -> QuietCluster:
    cluster = QuietCluster()
    begin_indexes(cluster, INITIAL_INDEXES)
    return cluster


@pytest.fixture
def fake_router(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(1))


def seconds_until_response(cluster: QuietCluster, fake_router: FakeRouter, number: int) -> float:
    began_at = cluster.world.now
    cluster.world.run_until(began_at + 5.0, lambda: number in fake_router.statuses)
    assert fake_router.statuses[number] == data_pb2.OK
    return cluster.world.now - began_at


def test_write_is_acknowledged_only_after_the_gsi_is_updated(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    cluster.publish(catalog_with_wait(version=2))
    for number in range(10):
        (write,) = fake_router.submit(put(item(f"k{number}", v=f"value {number}")))
        seconds_until_response(cluster, fake_router, write)
        assert total_rows(cluster, BY_VALUE_ID) == number + 1
    drain_outboxes(cluster)


def test_write_succeeds_even_if_waiting_for_its_gsi_update_times_out(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    cluster.publish(catalog_with_wait(version=2, delay_ms=60_000))
    (write,) = fake_router.submit(put(item("k", v="v")))
    waited_s = seconds_until_response(cluster, fake_router, write)
    assert WAIT_MS / 1000 <= waited_s < WAIT_MS / 1000 + 0.1
    assert total_rows(cluster, BY_VALUE_ID) == 0


def test_writes_that_change_no_global_index_do_not_wait(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    cluster.publish(catalog_with_wait(version=2, delay_ms=60_000))
    (first,) = fake_router.submit(put(item("k", v="v")))
    seconds_until_response(cluster, fake_router, first)
    plain = put(item("other"))
    plain.table_id = TABLE_ID + 100
    for operation in (plain, put(item("without"))):
        (write,) = fake_router.submit(operation)
        assert seconds_until_response(cluster, fake_router, write) < 0.1


def test_write_stops_waiting_for_its_gsi_update_when_the_leader_is_deposed(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    cluster.publish(catalog_with_wait(version=2, delay_ms=60_000, wait_ms=60_000))
    (write,) = fake_router.submit(put(item("k", v="v")))
    cluster.run(0.2)
    assert write not in fake_router.statuses
    cluster.silence(cluster.leader(1).node_id)
    assert seconds_until_response(cluster, fake_router, write) < 2.0
    cluster.network.heal_all()
