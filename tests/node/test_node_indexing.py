"""Indexes on three real hosts in virtual time: write responses, feeds, backfills, faults and expiry."""

import pytest
from indexing_support import (
    assert_indexes_match,
    backlog,
    begin_indexes,
    drain_outboxes,
    finish_backfill,
    is_backfilled,
    item,
    operation,
    put,
    rows_by_partition,
    total_rows,
    update,
)
from node_support import propose, slow_down_syncs

from dynamo.values import Item, item_size
from node.indexing import backfill, changes
from node.indexing.changes import collection_bytes
from node.leader import indexes
from node.storage import keyspace
from replication.group import ReplicationSettings
from simulation.base.table import (
    ADDED_INDEX,
    GROUPS,
    INITIAL_INDEXES,
    TABLE_ID,
    TABLE_KEY,
    begin_entry,
    simulated_catalog,
)
from simulation.scripted.quiet import FakeRouter, QuietCluster
from wire import catalog_pb2, data_pb2, log_pb2

pytestmark = pytest.mark.unit

LOCAL_ID, SIZES_ID, BY_VALUE_ID = (index.index_id for index in INITIAL_INDEXES)
OK = data_pb2.OK
RETURN_ALL_SIZES = data_pb2.RETURN_SIZES | data_pb2.RETURN_COLLECTION_SIZE


def delete(key: str, flags: int = 0) -> data_pb2.Operation:
    return operation(data_pb2.DELETE, key, flags=flags)


@pytest.fixture
def cluster() -> QuietCluster:
    cluster = QuietCluster(proposals_in_flight_max=2000)
    begin_indexes(cluster, INITIAL_INDEXES)
    return cluster


@pytest.fixture
def fake_router(cluster: QuietCluster) -> FakeRouter:
    return cluster.fake_router(cluster.leader(1))


# ---------------------------------------------------------------------------------------------- writes
def test_writes_of_all_kinds_reach_every_index(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(20)))
    cluster.run(0.05)
    fake_router.submit(*(delete(f"k{number}") for number in range(5)))
    fake_router.submit(*(update(f"k{number}", "SET v = :v", v={"S": f"w{number}"}) for number in range(5, 10)))
    fake_router.submit(*(update(f"k{number}", "REMOVE v") for number in range(10, 15)))
    cluster.run(0.05)
    assert set(fake_router.statuses.values()) == {OK}
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    found = rows_by_partition(cluster.leader(1), BY_VALUE_ID)
    assert sum(found.values()) == 10
    assert min(found.values()) > 0, "both partitions have entries"


def test_concurrent_writes_of_one_item_each_see_the_previous_version(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    slow_down_syncs(cluster)
    for number in range(6):
        fake_router.submit(put(item("k", v=f"v{number}"), RETURN_ALL_SIZES))
        cluster.run(0.0015)
    fake_router.submit(put(item("other", v="v"), RETURN_ALL_SIZES))
    assert fake_router.results == []
    cluster.run(2.0)
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    one_item_bytes = item_size(item("k", v="v0")) * 2
    two_items_bytes = one_item_bytes + item_size(item("other", v="v")) * 2
    assert [result.collection_bytes for result in fake_router.results] == [one_item_bytes] * 6 + [two_items_bytes]


def test_write_response_reports_index_capacity_units_and_item_collection_size(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    numbers = []
    for write in (
        put(item("k", v="a"), RETURN_ALL_SIZES),
        put(item("k", v="b"), RETURN_ALL_SIZES),
        put(item("k", v="b", n=1), RETURN_ALL_SIZES),
        update("k", "SET v = :v", RETURN_ALL_SIZES, v={"S": "b"}),
        delete("k", RETURN_ALL_SIZES),
        delete("k", RETURN_ALL_SIZES),
        put(item("k", v="a")),
    ):
        numbers += fake_router.submit(write)
        cluster.run(0.05)
    responses = [fake_router.result(number) for number in numbers]
    units = [{unit.index_id: unit.units for unit in response.index_units} for response in responses]
    assert units == [
        {LOCAL_ID: 1, BY_VALUE_ID: 1},
        {LOCAL_ID: 2, BY_VALUE_ID: 2},
        {BY_VALUE_ID: 1},
        {},
        {LOCAL_ID: 1, BY_VALUE_ID: 1},
        {},
        {LOCAL_ID: 1, BY_VALUE_ID: 1},
    ]
    entry = item_size(item("k", v="a"))
    with_number = item_size(item("k", v="b", n=1))
    sizes = [2 * entry, 2 * entry, entry + with_number, entry + with_number, 0, 0, 0]
    assert [response.collection_bytes for response in responses] == sizes


@pytest.mark.parametrize(
    ("text", "value", "message"),
    [
        pytest.param("SET v = :v", {"N": "1"}, "Type mismatch for Index Key v Expected: S Actual: N", id="wrong type"),
        pytest.param("SET v = :v", {"S": ""}, "cannot contain an empty string value", id="empty"),
        pytest.param("SET v = :v", {"S": "x" * 3000}, "Size limit exceeded for Index Key v", id="oversized"),
    ],
)
def test_an_update_that_makes_an_index_key_invalid_is_refused(
    cluster: QuietCluster, fake_router: FakeRouter, text: str, value: Item, message: str
) -> None:
    fake_router.submit(put(item("k", v="a")))
    cluster.run(0.05)
    (refused,) = fake_router.submit(update("k", text, v=value))
    (kept,) = fake_router.submit(update("k", "SET n = :n", n={"N": "1"}))
    cluster.run(0.05)
    assert fake_router.result(refused).status == data_pb2.VALIDATION_FAILED
    assert message in fake_router.result(refused).message
    assert fake_router.statuses[kept] == OK


def test_an_item_whose_index_key_has_the_wrong_type_is_stored_unindexed(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    fake_router.submit(put(item("k", v=5)))
    cluster.run(0.05)
    assert set(fake_router.statuses.values()) == {OK}
    assert total_rows(cluster, BY_VALUE_ID) == 0
    assert total_rows(cluster, LOCAL_ID) == 0


def test_item_collection_at_its_size_limit_rejects_growth(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes, "ITEM_COLLECTION_BYTES_MAX", 30)
    numbers = []
    for write in (put(item("k1", v="aaa")), put(item("k2", v="a")), delete("k1"), put(item("k2", v="a"))):
        numbers += fake_router.submit(write)
        cluster.run(0.05)
    assert [fake_router.statuses[number] for number in numbers] == [OK, data_pb2.COLLECTION_TOO_LARGE, OK, OK]
    state = cluster.leader(1).host.replicas[1].state
    collection = TABLE_KEY.item_key_of_key(item("?"))[:-1]
    size = collection_bytes(state.get(keyspace.item_key(SIZES_ID, collection)))
    assert size == 2 * item_size(item("k2", v="a"))


def test_full_gsi_outbox_blocks_writes_to_indexed_tables_but_not_to_other_tables(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(indexes, "OUTBOX_RECORDS_MAX", 3)
    cluster.publish(simulated_catalog(version=2, index_delay_ms=60_000))
    fake_router.submit(*(put(item(f"k{number}", v="v")) for number in range(3)))
    cluster.run(0.05)
    (refused,) = fake_router.submit(put(item("late", v="v")))
    other = put(item("other", v="v"))
    other.table_id = TABLE_ID + 100
    (served,) = fake_router.submit(other)
    cluster.run(0.05)
    assert (fake_router.statuses[refused], fake_router.statuses[served]) == (data_pb2.OVERLOADED, OK)
    cluster.publish(simulated_catalog(version=3))
    drain_outboxes(cluster)
    (retry,) = fake_router.submit(put(item("late", v="v")))
    cluster.run(0.05)
    assert fake_router.statuses[retry] == OK


def test_write_that_changes_a_gsi_is_refused_until_the_node_has_table_metadata() -> None:
    cluster = QuietCluster()
    begin_indexes(cluster, INITIAL_INDEXES)
    cluster.catalog = catalog_pb2.Catalog()
    for machine in cluster.machines.values():
        machine.crash(power_loss=False, restart_after_s=0.1)
    cluster.run(0.2)
    fake_router = cluster.fake_router(cluster.settle(1))
    (refused,) = fake_router.submit(put(item("k", v="v")))
    (served,) = fake_router.submit(put(item("k2")))
    cluster.run(0.1)
    assert (fake_router.statuses[refused], fake_router.statuses[served]) == (data_pb2.UNAVAILABLE, OK)


# ---------------------------------------------------------------------------------------------- feeds
def test_delayed_gsi_update_is_reported_as_index_lag(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    cluster.publish(simulated_catalog(version=2, index_delay_ms=5000))
    fake_router.submit(put(item("k", v="v")))
    cluster.run(2.0)
    partition = cluster.leader(1).host.replicas[1]
    assert total_rows(cluster, BY_VALUE_ID) == 0
    assert partition.index_backlog == 1
    assert 500 <= partition.index_lag_ms() <= 4500, "clocks of the simulated machines differ by up to two seconds"
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    assert partition.index_lag_ms() == 0


def test_idle_cluster_does_no_index_maintenance(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    fake_router.submit(put(item("k", v="v")))
    cluster.run(1.0)
    drain_outboxes(cluster)
    before = [cluster.leader(group_id).host.group(group_id).journal.last_index for group_id in GROUPS]
    cluster.run(5.0)
    assert [cluster.leader(group_id).host.group(group_id).journal.last_index for group_id in GROUPS] == before
    leadership = cluster.leader(1).host.replicas[1].leadership
    assert leadership is not None
    assert leadership.indexing.next_event_at == float("inf")


@pytest.mark.parametrize("crashed_group", [1, 2], ids=["of the source", "of the target"])
def test_gsi_propagation_continues_after_the_leader_is_killed(
    cluster: QuietCluster, fake_router: FakeRouter, crashed_group: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.indexing.feeder.BATCH_RECORDS_MAX", 5)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(200)))
    cluster.world.run_until(cluster.world.now + 5.0, lambda: len(fake_router.results) == 200)
    assert backlog(cluster) > 50
    victim = cluster.leader(crashed_group)
    cluster.machines[victim.node_id].crash(power_loss=True, restart_after_s=3.0)
    cluster.run(5.0)
    for group_id in GROUPS:
        cluster.settle(group_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster)


def test_unreachable_index_partition_does_not_delay_updates_to_other_index_partitions(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    host = cluster.leader(1).host
    stuck = cluster.leader(2)
    if stuck.node_id == cluster.leader(1).node_id:
        host.start_transfer(1, next(node for node in cluster.machines if node != stuck.node_id))
        cluster.run(1.0)
    source = cluster.leader(1)
    fake_router = cluster.fake_router(source)
    cluster.isolate(stuck.node_id, 0.6)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(20)))
    cluster.run(0.3)
    assert rows_by_partition(source, BY_VALUE_ID)[1] > 0
    cluster.run(5.0)
    drain_outboxes(cluster)
    assert_indexes_match(cluster)


def test_pending_gsi_updates_survive_a_snapshot_install_and_leader_change() -> None:
    settings = ReplicationSettings(log_entries_kept=5, snapshot_chunk_bytes=300)
    cluster = QuietCluster(replication=settings, proposals_in_flight_max=2000)
    begin_indexes(cluster, INITIAL_INDEXES)
    cluster.publish(simulated_catalog(version=2, index_delay_ms=600_000))
    lagging = cluster.follower(1).node_id
    cluster.machines[lagging].crash(power_loss=True, restart_after_s=100.0)
    fake_router = cluster.fake_router(cluster.leader(1))
    for number in range(60):
        fake_router.submit(put(item(f"k{number}", v=f"v{number}")))
        cluster.run(0.02)
    assert backlog(cluster) == 60
    cluster.machines[lagging].start()
    cluster.run(1.0)
    cluster.settle(1)
    assert cluster.checks.snapshots > 0
    assert cluster.process(lagging).host.replicas[1].index_backlog == 60
    cluster.leader(1).host.start_transfer(1, lagging)
    cluster.run(1.0)
    assert cluster.leader(1).node_id == lagging
    cluster.publish(simulated_catalog(version=3))
    drain_outboxes(cluster)
    assert_indexes_match(cluster)


# ---------------------------------------------------------------------------------------------- backfill
def test_an_added_index_is_backfilled_with_all_items(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 7)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(50)))
    cluster.run(0.2)
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)
    assert total_rows(cluster, ADDED_INDEX.index_id) == 50


def test_backfill_rate_is_limited_by_provisioned_write_capacity_when_throttling_is_on(
    cluster: QuietCluster, fake_router: FakeRouter
) -> None:
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(100)))
    cluster.run(0.2)
    catalog = simulated_catalog(version=2)
    table = catalog.tables.add(table_id=TABLE_ID, state=catalog_pb2.TABLE_ACTIVE, indexes=[ADDED_INDEX])
    table.partition_key.type = catalog_pb2.KEY_S
    table.indexes[0].state = catalog_pb2.INDEX_BACKFILLING
    table.indexes[0].settings_json = b'{"ProvisionedThroughput": {"WriteCapacityUnits": 10}}'
    catalog.throttling.add(is_on=True)
    cluster.publish(catalog)
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    cluster.run(6.0)
    # All items are in one of the two partitions, which has half of the capacity.
    assert 28 <= total_rows(cluster, ADDED_INDEX.index_id) <= 33
    cluster.publish(simulated_catalog(version=3))
    cluster.run(1.0)
    assert is_backfilled(cluster, ADDED_INDEX.index_id)
    assert_indexes_match(cluster, ADDED_INDEX)


def test_a_backfill_omits_items_without_a_valid_key(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    by_number = catalog_pb2.Index(
        index_id=TABLE_ID + 9,
        name="by-number",
        kind=catalog_pb2.INDEX_GLOBAL,
        partition_keys=[catalog_pb2.KeyAttribute(name="n", type=catalog_pb2.KEY_N)],
        projection=catalog_pb2.PROJECT_ALL,
    )
    fake_router.submit(put(item("a", n=1)), put(item("b", n="not a number")), put(item("c")), put(item("d", n=2)))
    cluster.run(0.2)
    begin_indexes(cluster, [by_number], backfill=True)
    finish_backfill(cluster, by_number.index_id)
    assert total_rows(cluster, by_number.index_id) == 2


def test_a_backfill_concurrent_with_writes_matches_the_table(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 3)
    fake_router.submit(*(put(item(f"k{number:02}", v="before")) for number in range(60)))
    cluster.run(0.2)
    slow_down_syncs(cluster, for_s=1.5)
    # These writes are in flight when the index starts, so they carry no changes for it.
    fake_router.submit(*(put(item(f"j{number:02}", v="in flight")) for number in range(10)), delete("k00"))
    for group_id in GROUPS:
        propose(cluster, group_id, begin_entry(ADDED_INDEX, backfill=True))
    for number in range(60):
        fake_router.submit(
            put(item(f"k{(number * 7) % 60:02}", v=f"after{number}")),
            delete(f"k{(number * 11) % 60:02}"),
            put(item(f"l{number:02}", v="new")),
        )
        cluster.run(0.02)
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)


def test_a_backfill_resumes_from_its_cursor_after_the_leader_is_killed(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 2)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(100)))
    cluster.run(0.3)
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    state = cluster.leader(1).host.replicas[1].state
    assert state.unfinished_backfills == {ADDED_INDEX.index_id}
    cursor = state.backfills[ADDED_INDEX.index_id].cursor
    assert cursor
    cluster.machines[cluster.leader(1).node_id].crash(power_loss=True, restart_after_s=2.0)
    cluster.run(4.0)
    cluster.settle(1)
    assert cluster.leader(1).host.replicas[1].state.backfills[ADDED_INDEX.index_id].cursor > cursor
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)


def test_backfill_pauses_while_too_many_gsi_updates_are_undelivered(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 2)
    monkeypatch.setattr(indexes, "BACKFILL_OUTBOX_RECORDS_MAX", 5)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(40)))
    cluster.run(0.2)
    drain_outboxes(cluster)
    cluster.publish(simulated_catalog(version=2, index_delay_ms=3000))
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    cluster.run(0.3)
    assert 5 <= backlog(cluster) <= 7
    cluster.publish(simulated_catalog(version=3))
    finish_backfill(cluster, ADDED_INDEX.index_id)
    drain_outboxes(cluster)
    assert_indexes_match(cluster, ADDED_INDEX)


def test_an_index_that_is_dropped_during_its_backfill_leaves_no_rows(
    cluster: QuietCluster, fake_router: FakeRouter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backfill, "STEP_ITEMS_MAX", 2)
    fake_router.submit(*(put(item(f"k{number}", v=f"v{number}")) for number in range(100)))
    cluster.run(0.3)
    begin_indexes(cluster, [ADDED_INDEX], backfill=True)
    for group_id in GROUPS:
        propose(cluster, group_id, log_pb2.LogEntry(drop_tables=[{"table_id": ADDED_INDEX.index_id}]))
    fake_router.submit(put(item("late", v="v")))
    cluster.run(1.0)
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    assert rows_by_partition(cluster.leader(1), ADDED_INDEX.index_id) == {1: 0, 2: 0}


# ---------------------------------------------------------------------------------------------- expiry
def expire(host, key: str, now_s: int) -> list[bool | None]:
    """Return a list that will receive the outcome: whether the item was deleted, or None for a refusal."""
    outcomes: list[bool | None] = []
    expiry = data_pb2.Expiry(attribute="n", now_s=now_s)
    host.replicas[1].expire(TABLE_ID, TABLE_KEY.item_key_of_key(item(key)), expiry, outcomes.append)
    host.wake(1)
    return outcomes


@pytest.mark.parametrize(
    ("attributes", "deleted"),
    [
        pytest.param({"n": 999}, True, id="in the past"),
        pytest.param({"n": 1000}, False, id="now"),
        pytest.param({"n": 1001}, False, id="in the future"),
        pytest.param({"n": "999"}, False, id="a string"),
        pytest.param({}, False, id="without the attribute"),
    ],
)
def test_ttl_deletes_an_item_and_its_index_entries_only_if_the_item_has_expired(
    cluster: QuietCluster, fake_router: FakeRouter, attributes: dict[str, object], deleted: bool
) -> None:
    fake_router.submit(put(item("k", v="v", **attributes)))
    cluster.run(0.1)
    outcomes = expire(cluster.leader(1).host, "k", now_s=1000)
    cluster.run(0.1)
    assert outcomes == [deleted]
    drain_outboxes(cluster)
    assert_indexes_match(cluster)
    assert total_rows(cluster, BY_VALUE_ID) == (0 if deleted else 1)
    assert cluster.leader(1).host.replicas[1].in_flight == 0


def test_an_item_whose_ttl_was_just_extended_is_not_deleted(cluster: QuietCluster, fake_router: FakeRouter) -> None:
    fake_router.submit(put(item("k", v="v", n=999)))
    cluster.run(0.1)
    fake_router.submit(put(item("k", v="v", n=2000)))
    outcomes = expire(cluster.leader(1).host, "k", now_s=1000)
    cluster.run(0.1)
    assert outcomes == [False]


def test_ttl_deletion_is_refused_on_a_follower(cluster: QuietCluster) -> None:
    outcomes = expire(cluster.follower(1).host, "k", now_s=1000)
    cluster.run(0.1)
    assert outcomes == [None]
