"""The catalog's Reset command."""

import pytest

from topology.catalog.global_tables import find_departure
from topology.catalog.reset import RETIRED_IDS_MAX, is_needed
from topology.catalog.state_machine import CatalogState
from topology.catalog.tables import SYSTEM_REGION
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

JOBS = pb.Table(table_id=1, name="jobs", region=SYSTEM_REGION, state=pb.TABLE_ACTIVE)
GROUP = pb.GlobalTable(id="g", own_id=7, members=[pb.Member(id=7, region="eu"), pb.Member(id=8, region="us")])
BUSY = pb.Table(
    table_id=2,
    name="busy",
    region="eu",
    state=pb.TABLE_CREATING,
    load_job_json=b"[]",
    recordings=["recovery", "outbox"],
    global_table=GROUP,
    indexes=[pb.Index(index_id=3, name="index", state=pb.INDEX_BACKFILLING)],
)
STREAMS = [
    pb.Stream(stream_id=4, table_id=2, consumer="recovery", job_json=b"[]", view=pb.StreamView(for_archive=True)),
    pb.Stream(stream_id=5, table_id=2, consumer="outbox", job_json=b"[]", view=pb.StreamView(member_id=7)),
    pb.Stream(stream_id=6, table_id=2, state=pb.STREAM_ENABLED),
]
LEFTOVERS = {
    "a table": pb.Catalog(tables=[pb.Table(table_id=2, name="plain", region="eu", state=pb.TABLE_ACTIVE)]),
    "a table with many operations in progress": pb.Catalog(tables=[BUSY], streams=STREAMS),
    "the stream of a deleted table": pb.Catalog(streams=[pb.Stream(stream_id=6, state=pb.STREAM_DISABLED)]),
    "the tokens of a deleted table": pb.Catalog(last_reset_id=7),
    "a replica delay": pb.Catalog(replica_delay_ms=5),
    "an index delay": pb.Catalog(index_delay_ms=5),
    "an index wait of zero": pb.Catalog(index_wait_ms=0),
    "a stream delay": pb.Catalog(stream_delay_ms=5),
    "a stream retention": pb.Catalog(stream_retention_ms=5),
    "a throttling switch": pb.Catalog(throttling=[pb.Throttling(is_on=True)]),
    "a paused link": pb.Catalog(region_links=[pb.RegionLink(first="eu", second="us", is_paused=True)]),
}
FORGET = pb.CatalogCommand(forget_table=pb.ForgetTable(table_id=2))


def state_with(leftover: pb.Catalog) -> CatalogState:
    catalog = pb.Catalog(version=1, tables=[JOBS], next_table_id=9, last_reset_id=8)
    catalog.MergeFrom(leftover)
    state = CatalogState()
    state.restore(catalog.SerializeToString())
    return state


def reset(number: int, *, keeps_backups: bool = False) -> pb.CatalogCommand:
    return pb.CatalogCommand(reset=pb.Reset(number=number, keeps_backups=keeps_backups))


@pytest.mark.parametrize("name", LEFTOVERS)
def test_reset_deletes_all_tables_except_the_internal_jobs_table(name: str) -> None:
    state = state_with(LEFTOVERS[name])
    assert is_needed(state.records)
    assert state.apply(reset(1)).version == 2
    assert state.apply(FORGET).outcome == pb.CATALOG_OK
    assert not is_needed(state.records)
    assert (list(state.catalog.tables), state.catalog.next_table_id) == ([JOBS], 9)


def test_late_retry_of_a_cluster_reset_does_not_delete_tables_created_since() -> None:
    state = state_with(LEFTOVERS["a table"])
    state.restore(state.snapshot() + pb.Catalog(resets=1).SerializeToString())
    before = state.snapshot()
    assert state.apply(reset(1)).outcome == pb.CATALOG_OK
    assert state.snapshot() == before


def test_cluster_reset_can_wait_for_the_final_backup_of_a_deleted_table() -> None:
    state = state_with(pb.Catalog(tables=[BUSY], streams=STREAMS))
    state.apply(reset(1, keeps_backups=True))
    assert state.apply(FORGET).outcome != pb.CATALOG_OK
    state.apply(pb.CatalogCommand(end_recording=pb.EndRecording(stream_id=4)))
    assert state.apply(FORGET).outcome == pb.CATALOG_OK
    assert not is_needed(state.records)


def test_reset_prevents_the_creation_of_a_pending_global_table_replica() -> None:
    state = state_with(pb.Catalog(tables=[BUSY], streams=STREAMS))
    state.apply(reset(1))
    departure = find_departure(state.catalog.departures, 8)
    assert departure is not None
    assert {member.state for member in departure.members} == {pb.MEMBER_GONE}


def emptying(kept: dict[int, int], *, has_one_router: bool = False) -> pb.CatalogCommand:
    """A reset that empties the tables in `kept`, which maps their ids to their expected revisions."""
    return pb.CatalogCommand(reset=pb.Reset(number=1, kept=kept, has_one_router=has_one_router, now_ms=777))


def forget_retired(*ids: int) -> pb.CatalogCommand:
    return pb.CatalogCommand(forget_retired=pb.ForgetRetired(ids=ids))


def seeded(**fields: object) -> pb.Table:
    key = pb.KeyAttribute(name="pk", type=pb.KEY_S)
    usual = {"state": pb.TABLE_ACTIVE, "revision": 3, "created_at_ms": 5, "settings_json": b"{}", "uuid": "u"}
    return pb.Table(table_id=2, name="seeded", region="eu", partition_key=key, **usual | fields)


INDEX = pb.Index(index_id=3, name="index", kind=pb.INDEX_GLOBAL, state=pb.INDEX_ACTIVE)


@pytest.mark.parametrize("has_one_router", [False, True])
def test_reset_empties_a_table_by_recreating_it_with_a_new_id(has_one_router: bool) -> None:
    state = state_with(pb.Catalog(tables=[seeded()]))
    state.apply(emptying({2: 3}, has_one_router=has_one_router))
    expected = seeded(revision=1, created_at_ms=777, state=pb.TABLE_ACTIVE if has_one_router else pb.TABLE_CREATING)
    expected.table_id = 9
    assert list(state.catalog.tables) == [JOBS, expected]
    assert (state.catalog.retired_ids, state.catalog.next_table_id) == ([2], 10)


def test_reset_recreates_a_table_with_new_internal_ids() -> None:
    own = pb.Stream(stream_id=6, table_id=2, state=pb.STREAM_ENABLED, created_at_ms=42, rollovers=3)
    others = [
        pb.Stream(stream_id=4, table_id=2, state=pb.STREAM_DISABLED),
        pb.Stream(stream_id=5, table_id=2, state=pb.STREAM_ENABLED, consumer="kinesis"),
    ]
    old = seeded(indexes=[INDEX], encryption=pb.ENCRYPTED, hash_key=b"old")
    state = state_with(pb.Catalog(tables=[old], streams=[*others, own], encryption={"secret": b"s" * 32}))
    state.apply(emptying({2: 3}, has_one_router=True))
    (table,), (stream,) = state.catalog.tables[1:], state.catalog.streams
    assert (table.state, table.encryption) == (pb.TABLE_CREATING, pb.ENCRYPTION_STARTING)
    assert table.has_unsettled_stream
    assert [(index.index_id, index.state) for index in table.indexes] == [(10, pb.INDEX_CREATING)]
    assert len({b"", b"old", table.hash_key, table.indexes[0].hash_key}) == 4
    assert (stream.stream_id, stream.table_id, stream.created_at_ms, stream.rollovers) == (11, 9, 42, 0)
    assert (state.catalog.retired_ids, state.catalog.next_table_id) == ([2, 3], 12)


@pytest.mark.parametrize(
    "catalog",
    [
        pb.Catalog(tables=[seeded(state=pb.TABLE_DELETING)]),
        pb.Catalog(tables=[seeded(recordings=["recovery"])]),
        pb.Catalog(tables=[seeded(global_table=GROUP)]),
        pb.Catalog(tables=[seeded(key=pb.TableKey(arn="key"))]),
        pb.Catalog(tables=[seeded(encryption=pb.ENCRYPTION_PURGING)]),
        pb.Catalog(tables=[seeded(indexes=[pb.Index(index_id=3, state=pb.INDEX_BACKFILLING)])]),
        pb.Catalog(tables=[seeded()], retired_ids=range(100, 100 + RETIRED_IDS_MAX)),
    ],
)
def test_cluster_reset_deletes_rather_than_empties_busy_or_special_tables(catalog: pb.Catalog) -> None:
    state = state_with(catalog)
    state.apply(emptying({2: 3}, has_one_router=True))
    assert [(table.table_id, table.state) for table in state.catalog.tables[1:]] == [(2, pb.TABLE_DELETING)]
    assert 2 not in state.catalog.retired_ids


@pytest.mark.parametrize("has_one_router", [False, True])
def test_reset_deletes_a_table_instead_of_emptying_it_if_its_definition_changed(has_one_router: bool) -> None:
    state = state_with(pb.Catalog(tables=[seeded(revision=4)]))
    state.apply(emptying({2: 3}, has_one_router=has_one_router))
    left = [table.state for table in state.catalog.tables[1:]], state.catalog.retired_ids
    assert left == (([], [2]) if has_one_router else ([pb.TABLE_DELETING], []))


def test_forgetting_the_id_of_a_deleted_table_is_idempotent() -> None:
    state = state_with(pb.Catalog(retired_ids=[2, 3]))
    assert [state.apply(forget_retired(2, 7)).version for _ in range(2)] == [2, 2]
    assert (state.catalog.retired_ids, state.catalog.cleanups) == ([3], 1)


PLAIN = {"name": "t", "region": "eu", "partition_key": {"name": "k", "type": pb.KEY_S}, "tables_max": 9}
GLOBAL = pb.Index(name="i", kind=pb.INDEX_GLOBAL, projection=pb.PROJECT_ALL, partition_keys=[PLAIN["partition_key"]])


@pytest.mark.parametrize(
    ("fields", "is_active"),
    [
        ({}, True),
        ({"has_one_router": False}, False),
        ({"indexes": [GLOBAL]}, False),
        ({"streams": [{}]}, False),
        ({"load_job_json": b"[]"}, False),
        ({"is_encrypted": True}, False),
    ],
)
def test_the_only_router_creates_a_table_in_one_step_unless_partitions_must_prepare(fields, is_active):
    state = state_with(pb.Catalog(encryption={"root_key_id": "1"}))
    result = state.apply(pb.CatalogCommand(create_table=PLAIN | {"has_one_router": True} | fields))
    assert result.table.state == (pb.TABLE_ACTIVE if is_active else pb.TABLE_CREATING)


@pytest.mark.parametrize(
    ("fields", "has_one_router", "retired"),
    [({"indexes": [GLOBAL]}, True, [9, 10]), ({}, False, []), ({"streams": [{}]}, True, [])],
)
def test_the_only_router_deletes_a_table_in_one_step_unless_it_has_a_stream(fields, has_one_router, retired):
    state = state_with(pb.Catalog())
    state.apply(pb.CatalogCommand(create_table=PLAIN | fields))
    state.apply(pb.CatalogCommand(activate_table={"table_id": 9}))
    command = pb.CatalogCommand(delete_table={"name": "t", "region": "eu", "has_one_router": has_one_router})
    assert state.apply(command).table.state == pb.TABLE_DELETING
    assert (list(state.catalog.retired_ids), state.table_by_name("eu", "t") is None) == (retired, bool(retired))
