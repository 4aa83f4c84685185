"""The overview of regions never shows silence as being up to date, and a change of a link is checked."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from dynamo.errors import DynamoError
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
LOST = {"replicas": [], "links": [], "problem": "no answer"}


def job(peer_id: int = 12, **said: object) -> Job:
    progress = {"peers": {f"{peer_id:016x}": {"lag_ms": 7, **said}}}
    return Job("replication", "a", {}, progress, owner="r1", renewed_at_ms=NOW_MS)


def east(*jobs: Job | None) -> Json:
    """With a table for each job."""
    group = pb.GlobalTable(id="g", own_id=10, members=MEMBERS)
    replicas = [replica_row(f"t{number}", "east", group, one, NOW_MS) for number, one in enumerate(jobs)]
    return {"replicas": replicas, "links": [], "problem": ""}


def pairs(own: Json, other: Json | None = None) -> list[tuple[str, int | None]]:
    """From east to west, and back."""
    return [(one["state"], one["lag_ms"]) for one in overview({"east": own, "west": other or east()}, ())["pairs"]]


@pytest.mark.parametrize(
    "silent",
    [
        None,
        replace(job(), owner=""),
        replace(job(), renewed_at_ms=NOW_MS - STALE_AFTER_MS - 1),
        replace(job(), renewed_at_ms=NOW_MS + STALE_AFTER_MS + 1),
        job(peer_id=11),
    ],
    ids=["no job", "released", "stale", "clock ahead", "of the member before"],
)
def test_a_lag_that_nobody_reports_is_unknown_whatever_other_tables_say(silent: Job | None) -> None:
    assert pairs(east(job(), silent))[0] == ("waiting", None)
    assert east(silent)["replicas"][0]["peers"]["west"]["problem"] == NO_WORKER


@pytest.mark.parametrize(
    ("said", "state"), [({}, "replicating"), ({"is_copying": True}, "copying"), ({"problem": "full"}, "waiting")]
)
def test_a_pair_is_as_its_worst_table(said: Json, state: str) -> None:
    assert pairs(east(job(), job(lag_ms=900, **said))) == [(state, 900), ("unknown", None)]


def test_of_a_lost_region_only_what_it_lacks_is_known() -> None:
    assert pairs(east(job()), LOST) == [("lost", 7), ("lost", None)]
    report = overview({"east": east(job()), "west": LOST}, {"east"})
    assert [(one["is_local"], one["is_lost"]) for one in report["regions"]] == [(True, False), (False, True)]
    assert report["tables"][0]["members"] == {"east": "ACTIVE", "north": "WITNESS", "west": "ACTIVE"}


@pytest.mark.parametrize(
    ("other", "is_uneven"),
    [(east() | {"links": [PAUSED]}, False), (east(), True), (LOST, False)],
    ids=["both", "one missed it", "one is lost"],
)
def test_a_link_is_paused_when_one_end_says_so(other: Json, is_uneven: bool) -> None:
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
def test_a_wrong_change_of_a_link_is_refused(rest: str, reason: str) -> None:
    with pytest.raises(DynamoError, match=reason):
        link_change(f'{{"first": "a", {rest}'.encode())
