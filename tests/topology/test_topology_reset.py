"""The catalog's Reset command."""

from __future__ import annotations

import pytest

from topology.catalog import CatalogState
from topology.members import find_departure
from topology.reset import is_needed
from topology.tables import SYSTEM_REGION
from wire import catalog_pb2 as pb
from wire.levels import RESET_LEVEL, may_command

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
    "a table in the middle of everything": pb.Catalog(tables=[BUSY], streams=STREAMS),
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
def test_a_reset_leaves_only_the_table_of_jobs(name: str) -> None:
    state = state_with(LEFTOVERS[name])
    assert is_needed(state.catalog)
    assert state.apply(reset(1)).version == 2
    assert state.apply(FORGET).outcome == pb.CATALOG_OK
    assert not is_needed(state.catalog)
    assert (list(state.catalog.tables), state.catalog.next_table_id) == ([JOBS], 9)


def test_a_late_retry_does_not_delete_newer_tables() -> None:
    state = state_with(LEFTOVERS["a table"])
    state.restore(state.snapshot() + pb.Catalog(resets=1).SerializeToString())
    before = state.snapshot()
    assert state.apply(reset(1)).outcome == pb.CATALOG_OK
    assert state.snapshot() == before


def test_a_table_stays_until_its_last_backup_is_taken_if_backups_are_kept() -> None:
    state = state_with(pb.Catalog(tables=[BUSY], streams=STREAMS))
    state.apply(reset(1, keeps_backups=True))
    assert state.apply(FORGET).outcome != pb.CATALOG_OK
    state.apply(pb.CatalogCommand(end_recording=pb.EndRecording(stream_id=4)))
    assert state.apply(FORGET).outcome == pb.CATALOG_OK
    assert not is_needed(state.catalog)


def test_a_replica_that_was_being_added_can_no_longer_be_created() -> None:
    state = state_with(pb.Catalog(tables=[BUSY], streams=STREAMS))
    state.apply(reset(1))
    departure = find_departure(state.catalog.departures, 8)
    assert departure is not None
    assert {member.state for member in departure.members} == {pb.MEMBER_GONE}


def test_older_programs_never_get_the_command() -> None:
    assert may_command(reset(1), RESET_LEVEL)
    assert not may_command(reset(1), RESET_LEVEL - 1)
