"""The overview of regions never shows an unreported lag as up to date, and changes of links are validated."""

from dataclasses import replace
from typing import Any

import pytest
from refusals import refused

from services.global_tables.overview import NO_WORKER, STALE_AFTER_MS, link_row, overview, replica_row
from services.global_tables.status import link_change
from services.jobs.table import Job
from wire import catalog_pb2 as pb

pytestmark = pytest.mark.unit

Json = dict[str, Any]
NOW_MS = 1_000_000
MEMBERS = [
    pb.Member(id=10, region="east", state=pb.MEMBER_ACTIVE),
    pb.Member(id=11, region="west", state=pb.MEMBER_GONE),
    pb.Member(id=12, region="west", state=pb.MEMBER_ACTIVE),
    pb.Member(id=13, region="north", state=pb.MEMBER_ACTIVE, is_witness=True),
]
PAUSED = link_row(pb.RegionLink(first="east", second="west", is_paused=True))
LOST = {"replicas": [], "links": [], "problem": "no response"}


def job(peer_id: int = 12, **reported: object) -> Job:
    progress = {"peers": {f"{peer_id:016x}": {"lag_ms": 7, **reported}}}
    return Job("replication", "a", {}, progress, owner="r1", renewed_at_ms=NOW_MS)


def east(*jobs: Job | None) -> Json:
    """The report of the region `east`, with one table for each job."""
    group = pb.GlobalTable(id="g", own_id=10, members=MEMBERS)
    replicas = [replica_row(f"t{number}", "east", group, table_job, NOW_MS) for number, table_job in enumerate(jobs)]
    return {"replicas": replicas, "links": [], "problem": ""}


def pairs(own: Json, other: Json | None = None) -> list[tuple[str, int | None]]:
    """The state and lag of replication from east to west, and from west to east."""
    return [(pair["state"], pair["lag_ms"]) for pair in overview({"east": own, "west": other or east()}, ())["pairs"]]


@pytest.mark.parametrize(
    "silent",
    [
        None,
        replace(job(), owner=""),
        replace(job(), renewed_at_ms=NOW_MS - STALE_AFTER_MS - 1),
        replace(job(), renewed_at_ms=NOW_MS + STALE_AFTER_MS + 1),
        job(peer_id=11),
    ],
    ids=["no job", "released", "stale", "clock ahead", "report for a former member"],
)
def test_replication_lag_is_unknown_if_any_table_has_a_missing_or_stale_report(silent: Job | None) -> None:
    assert pairs(east(job(), silent))[0] == ("waiting", None)
    assert east(silent)["replicas"][0]["peers"]["west"]["problem"] == NO_WORKER


@pytest.mark.parametrize(
    ("reported", "state"), [({}, "replicating"), ({"is_copying": True}, "copying"), ({"problem": "full"}, "waiting")]
)
def test_lag_between_two_regions_is_that_of_the_slowest_table(reported: Json, state: str) -> None:
    assert pairs(east(job(), job(lag_ms=900, **reported))) == [(state, 900), ("unknown", None)]


def test_outgoing_replication_lag_of_an_unreachable_region_is_unknown() -> None:
    assert pairs(east(job()), LOST) == [("lost", 7), ("lost", None)]
    report = overview({"east": east(job()), "west": LOST}, {"east"})
    assert [(region["is_local"], region["is_lost"]) for region in report["regions"]] == [(True, False), (False, True)]
    assert report["tables"][0]["members"] == {"east": "ACTIVE", "north": "WITNESS", "west": "ACTIVE"}


@pytest.mark.parametrize(
    ("other", "is_uneven"),
    [(east() | {"links": [PAUSED]}, False), (east(), True), (LOST, False)],
    ids=["both regions", "one region missed the change", "one region is lost"],
)
def test_link_is_shown_as_paused_if_either_region_reports_it_paused(other: Json, is_uneven: bool) -> None:
    report = overview({"east": east(job()) | {"links": [PAUSED]}, "west": other}, ())
    assert report["links"] == [PAUSED | {"is_uneven": is_uneven}]


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        ('"second": "a"}', "two different regions"),
        ('"second": "B"}', "second"),
        ('"second": "b", "delay_ms": -1}', "delay_ms"),
        ('"second": "b", "delay_ms": 60001}', "60000"),
        ('"second": "b", "is_paused": "no"}', "is_paused"),
        ('"second": "b", "delay": 1}', "delay"),
        ("", "JSON"),
    ],
)
def test_invalid_settings_for_a_link_between_regions_are_rejected(rest: str, reason: str) -> None:
    with refused(message_part=reason):
        link_change(f'{{"first": "a", {rest}'.encode())
