"""Backup schedules and retention, parsing of restore times, and the warnings of `trizone status`."""

import io
import time
from collections.abc import Iterator
from datetime import datetime
from typing import Any

import pytest
from rich.console import Console

from cli.backup_lines import backup_warnings
from cli.backups.listing import JOBS_SHOWN_MAX, tables
from cli.backups.times import parse_time
from services.backups.timetable import Timetable, dated_name, surplus

pytestmark = pytest.mark.unit

EMPTY_REPORT: dict[str, Any] = {"backups": [], "recoveries": [], "jobs": [], "schedules": []}
INTACT = {"table_arn": "arn:aws:dynamodb:us-east-1:0:table/Orders", "name": "one", "damage": "", "problem": ""}


def ms(utc: str) -> int:
    return round(datetime.fromisoformat(f"2026-{utc}Z").timestamp() * 1000)


@pytest.fixture(autouse=True)
def _in_berlin() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize(
    ("after", "now", "due"),
    [
        pytest.param("01-01T01:30", "01-02T01:29:59.999", None, id="not yet"),
        pytest.param("01-01T01:30", "01-02T01:30", "01-02T01:30", id="on time"),
        pytest.param("01-01T01:30", "02-09T01:00", "02-08T01:30", id="missed runs are merged into one"),
        pytest.param("01-05T01:30", "01-03T12:00", None, id="a clock set back repeats nothing"),
        pytest.param("03-28T01:30", "03-29T01:00", "03-29T01:00", id="hour skipped by daylight saving time"),
        pytest.param("10-25T01:10", "10-25T03:00", None, id="hour repeated by daylight saving time"),
    ],
)
def test_scheduled_backup_is_due_at_most_once_for_each_cron_occurrence(after: str, now: str, due: str | None) -> None:
    assert Timetable("30 2 * * *", "Europe/Berlin").due(ms(after), ms(now)) == (due and ms(due))


@pytest.mark.parametrize(
    ("cron", "zone", "reason"),
    [
        ("daily", "UTC", "wrong number of fields"),
        ("0 25 * * *", "UTC", "bad hour"),
        ("0 0 */31 2 MON#5", "UTC", "never matches"),
        ("0 3 * * *", "Europe", "unknown time zone"),
        ("0 3 * * *", "", "unknown time zone"),
    ],
)
def test_invalid_cron_expression_or_time_zone_is_rejected(cron: str, zone: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        Timetable(cron, zone).next_after(0)


@pytest.mark.parametrize(
    ("states", "deleted"), [("", 0), ("aa", 0), ("aaaa", 2), ("aac", 0), ("aadd", 0), ("dada", 1), ("dda", 0)]
)
def test_retention_deletes_a_backup_only_if_enough_newer_intact_backups_exist(states: str, deleted: int) -> None:
    """`states` lists the backups from oldest to newest: (a)vailable, (c)reating or (d)amaged."""
    backups = [
        {"arn": str(position), "status": "CREATING" if state == "c" else "AVAILABLE", "damage": "lost" * (state == "d")}
        for position, state in enumerate(states)
    ]
    assert surplus(reversed(backups), 2) == backups[:deleted]


def test_long_backup_name_is_truncated_before_its_timestamp() -> None:
    assert dated_name("x" * 255, ms("01-02T03:04:05")) == "x" * 238 + "-20260102T030405Z"


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("14:03:27", "03-29T12:03:27"),
        ("9:05", "03-29T07:05"),
        ("23:58:00", "03-28T22:58"),
        ("12:03:27z", "03-29T12:03:27"),
        ("2026-01-05 14:03:27", "01-05T13:03:27"),
        ("2026-10-25T02:30:00.250+01:00", "10-25T01:30:00.250"),
        ("Latest", None),
    ],
)
def test_restore_time_is_parsed_in_the_local_time_zone_by_default(typed: str, expected: str | None) -> None:
    assert parse_time(typed, ms("03-29T13:00")) == (expected and ms(expected))


@pytest.mark.parametrize("typed", ["", "noon", "25:00", "14", "0001-01-01", "02:30", "2026-10-25 02:30"])
def test_invalid_or_ambiguous_restore_time_is_rejected(typed: str) -> None:
    with pytest.raises(ValueError, match=r"invalid time|because of a clock change"):
        parse_time(typed, ms("03-29T13:00"))


def test_status_has_one_warning_for_each_kind_of_backup_problem() -> None:
    recovery = INTACT | {"missing": [[ms("01-05T13:00:00.500"), ms("01-05T13:02:00.500")]], "problem": "away\n\x1b[2J"}
    report = EMPTY_REPORT | {"backups": [INTACT, *[INTACT | {"damage": "x is missing"}] * 3], "recoveries": [recovery]}
    assert backup_warnings(report, "list") == [
        "backup one of Orders is damaged: x is missing (and 2 more: `list`)",
        "Orders cannot be restored to times from 2026-01-05 14:00:00 to 2026-01-05 14:02:01",
        r"recovery of Orders is waiting: away\n\x1b[2J",
    ]


def test_finished_exports_are_listed_with_start_and_end_times() -> None:
    times = {"started_ms": ms("01-05T13:00:00"), "ended_ms": ms("01-05T13:00:09")}
    job = INTACT | times | {"kind": "export", "is_active": False, "failure": "", "items": 3}
    text = io.StringIO()
    jobs = [job | {"id": f"{number:03}"} for number in range(JOBS_SHOWN_MAX + 1)]
    Console(file=text, width=200).print(*tables(EMPTY_REPORT | {"jobs": jobs}))
    assert f"the latest {JOBS_SHOWN_MAX} of {JOBS_SHOWN_MAX + 1}" in text.getvalue()
    for part in ("2026-01-05 14:00:00", "2026-01-05 14:00:09", "done"):
        assert text.getvalue().count(part) == JOBS_SHOWN_MAX
