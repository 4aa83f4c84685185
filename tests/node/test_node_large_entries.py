"""Limits on large or numerous index changes: admission, memory and the size of log entries, in virtual time."""

import pytest
from indexing_support import (
    assert_indexes_match,
    backlog,
    begin_indexes,
    drain_outboxes,
    finish_backfill,
    is_backfilled,
    item,
    put,
    total_rows,
    update,
)
from node_support import slow_down_syncs
from structlog.testing import capture_logs

from dynamo.records import encode_record
from node.indexing import backfill, pace
from node.leader import admission, indexes
from node.leader.leadership import PROPOSAL_BYTES_MAX
from simulation.base.table import ADDED_INDEX, GROUPS, INITIAL_INDEXES, TABLE_ID, TABLE_KEY, simulated_catalog
from simulation.scripted.quiet import FakeRouter, QuietCluster
from topology.catalog.tables import definition_of
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.fast]

BY_VALUE_ID = INITIAL_INDEXES[-1].index_id
OK = data_pb2.OK


@pytest.fixture
def cluster() -> QuietCluster:
    cluster = QuietCluster(proposals_in_flight_max=2000)
    begin_indexes(cluster, INITIAL_INDEXES)
    return cluster


@pytest.fixture
def fake_router(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(1))


def indexes_by_value(count: int) -> list[catalog_pb2.Index]:
    """Return `count` global indexes on `v` that project all attributes."""
    key = catalog_pb2.KeyAttribute(name="v", type=catalog_pb2.KEY_S)
    return [
        catalog_pb2.Index(
            index_id=TABLE_ID + 20 + number,
            name=f"all-{number}",
            kind=catalog_pb2.INDEX_GLOBAL,
            partition_keys=[key],
            projection=catalog_pb2.PROJECT_ALL,
        )
        for number in range(count)
    ]


@pytest.mark.slow
def test_large_writes_wait_while_uncommitted_log_bytes_are_at_the_limit(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    begin_indexes(cluster, indexes_by_value(10))
    group = cluster.leader(1).host.group(1)
    for machine in cluster.machines.values():
        machine.slow_down_syncs(1.0, 0.1)
    numbers = fake_router.submit(*(put(item(f"k{number}", v="v", data="x" * 100_000)) for number in range(100)))
    cluster.run(0.002)
    entries = [entry for entry in group.journal.entries if len(entry[0]) > 100_000]
    in_flight = sum(len(entry[0]) for entry in entries)
    assert admission.PROPOSED_BYTES_MAX <= in_flight <= admission.PROPOSED_BYTES_MAX + 2 * PROPOSAL_BYTES_MAX
    assert max(len(entry[0]) for entry in entries) <= PROPOSAL_BYTES_MAX + 1_200_000
    assert fake_router.results == []
    cluster.run(5.0)
    statuses = [fake_router.statuses[number] for number in numbers]
    assert set(statuses) <= {OK, data_pb2.OVERLOADED}
    assert statuses.count(OK) >= 5
    (late,) = fake_router.submit(put(item("late", v="v")))
    cluster.run(0.1)
    assert fake_router.statuses[late] == OK


def test_small_update_of_a_large_item_counts_fully_toward_the_memory_limit(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    begin_indexes(cluster, indexes_by_value(10))
    fake_router.submit(put(item("large", v="v", data="x" * 10_000)))
    cluster.run(0.1)
    monkeypatch.setattr(admission, "HELD_BYTES_MAX", 100_000)
    slow_down_syncs(cluster, for_s=0.5)
    (first,) = fake_router.submit(update("large", "SET n = :n", n={"N": "1"}))
    cluster.run(0.002)
    (refused,) = fake_router.submit(update("large", "SET n = :n", n={"N": "2"}))
    cluster.run(1.0)
    (retry,) = fake_router.submit(update("large", "SET n = :n", n={"N": "3"}))
    cluster.run(0.1)
    assert [fake_router.statuses[number] for number in (first, refused, retry)] == [OK, data_pb2.OVERLOADED, OK]


def test_write_that_waits_too_long_for_admission_is_rejected_and_not_applied(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(admission, "PROPOSED_BYTES_MAX", 1)
    monkeypatch.setattr(admission, "WAIT_S_MAX", 0.0)
    slow_down_syncs(cluster, for_s=0.5)
    (first,) = fake_router.submit(put(item("a", v="v")))
    cluster.run(0.002)
    (refused,) = fake_router.submit(put(item("b", v="v")))
    cluster.run(1.0)
    assert [fake_router.statuses[number] for number in (first, refused)] == [OK, data_pb2.OVERLOADED]
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    assert total_rows(cluster, BY_VALUE_ID) == 1


def test_writes_are_refused_while_pending_gsi_updates_are_at_the_size_limit(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(indexes, "OUTBOX_BYTES_MAX", 1000)
    cluster.publish(simulated_catalog(version=2, index_delay_ms=60_000))
    (first,) = fake_router.submit(put(item("a", v="v" * 1000)))
    cluster.run(0.05)
    (refused,) = fake_router.submit(put(item("b", v="v")))
    cluster.run(0.05)
    assert [fake_router.statuses[number] for number in (first, refused)] == [OK, data_pb2.OVERLOADED]
    cluster.publish(simulated_catalog(version=3))
    drain_outboxes(cluster)
    (retry,) = fake_router.submit(put(item("b", v="v")))
    cluster.run(0.05)
    assert fake_router.statuses[retry] == OK


@pytest.mark.slow
def test_large_writes_are_rejected_while_the_index_backlog_is_large(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    begin_indexes(cluster, indexes_by_value(20))
    cluster.publish(simulated_catalog(version=2, index_delay_ms=60_000))
    (first,) = fake_router.submit(put(item("a", v="v", data="x" * 250_000)))
    cluster.run(0.2)
    large, small = fake_router.submit(put(item("b", v="v", data="x" * 250_000)), put(item("c", v="v")))
    cluster.run(0.2)
    assert [fake_router.statuses[number] for number in (first, large, small)] == [OK, data_pb2.OVERLOADED, OK]
    cluster.publish(simulated_catalog(version=3))
    drain_outboxes(cluster)
    cluster.run(pace.COOLDOWN_S_MAX)
    (retry,) = fake_router.submit(put(item("b", v="v", data="x" * 250_000)))
    cluster.run(0.2)
    assert fake_router.statuses[retry] == OK


def test_gsi_backlog_limit_is_shared_by_all_partitions_that_a_node_leads(cluster: QuietCluster) -> None:
    begin_indexes(cluster, indexes_by_value(20))
    cluster.publish(simulated_catalog(version=2, index_delay_ms=60_000))
    node = cluster.leader(1)
    other = next(group_id for group_id in GROUPS if group_id != 1 and cluster.leader(group_id) is node)
    fake_router = cluster.fake_router(node)
    (first,) = fake_router.submit(put(item("a", v="v", data="x" * 250_000)))
    cluster.run(0.2)
    elsewhere = put(item("b", v="v", data="x" * 250_000))
    elsewhere.partition = other
    (large,) = fake_router.submit(elsewhere)
    cluster.run(0.2)
    assert [fake_router.statuses[number] for number in (first, large)] == [OK, data_pb2.OVERLOADED]


def test_index_backfill_pauses_while_the_queue_of_index_updates_is_full(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 2)
    monkeypatch.setattr(indexes, "BACKFILL_OUTBOX_BYTES_MAX", 1)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(20)))
    cluster.run(0.2)
    drain_outboxes(cluster)
    cluster.publish(simulated_catalog(version=2, index_delay_ms=3000))
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    cluster.run(0.3)
    assert backlog(cluster) == 2
    cluster.publish(simulated_catalog(version=3))
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)


def test_backfill_batch_shrinks_when_concurrent_updates_enlarge_items(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    fake_router.submit(*(put(item(f"k{number:03}", v="v")) for number in range(50)))
    cluster.run(0.2)
    begin_indexes(cluster, [index := indexes_by_value(1)[0]], backfill=False)
    definition = definition_of(index, TABLE_KEY)
    state = cluster.leader(1).host.replicas[1].state
    large = encode_record(item("k", v="v", data="x" * 390_000))
    step = backfill.next_step(
        definition, state.rows_after(TABLE_ID, b""), lambda _key, _stored: large, b"", lambda _: 1
    )
    assert (len(step.index_changes), step.done) == (1, False)


def test_a_failed_backfill_step_is_retried_and_does_not_stop_the_node(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(20)))
    cluster.run(0.2)
    drain_outboxes(cluster)
    attempts: list[float] = []

    def fail(*_arguments: object) -> log_pb2.BackfillStep:
        attempts.append(cluster.world.now)
        raise ValueError("injected failure")

    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(indexes, "next_step", fail)
        begin_indexes(cluster, [ADDED_INDEX], backfill=True)
        (served,) = fake_router.submit(put(item("more", v="v")))
        cluster.run(10.0)
    assert fake_router.statuses[served] == OK
    assert len(cluster.machines) == 3
    assert all(machine.process is not None for machine in cluster.machines.values())
    assert 6 <= len(attempts) <= 12, "with growing pauses, on the leaders of two partitions"
    assert sum(line["event"] == "backfill_step_failed" for line in logs) == len(attempts)
    assert not is_backfilled(cluster, ADDED_INDEX.index_id)
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)
