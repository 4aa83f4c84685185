"""Builds the tables that `trizone backup` prints from the cluster's report. Pure.

Invariants: names and messages are never interpreted as markup. Every time that is shown as restorable can be restored.
"""

from collections.abc import Iterable, Sequence

from rich.filesize import decimal
from rich.text import Text

from cli.backup_lines import local_time, table_of
from cli.backups.admin import id_of, region_of
from local.base.text_tables import FittedTable
from router.http.authorization import DEFAULT_REGION
from runtime.json_type import Json
from runtime.texts import printable

JOBS_SHOWN_MAX = 50


def window(recovery: Json) -> tuple[str, str]:
    """Format the first and the last whole second that can be restored."""
    first_ms = recovery["earliest_ms"] + 999
    return local_time(first_ms), local_time(max(first_ms, recovery["latest_ms"]))


def tables(report: Json) -> list[FittedTable]:
    """Build the tables of backups, recovery windows, schedules and jobs, omitting any that are empty."""
    jobs = sorted(report["jobs"], key=lambda one: (one["is_active"], one["id"]))
    # Every running job is shown, however many there are.
    shown = jobs[-max(JOBS_SHOWN_MAX, sum(one["is_active"] for one in jobs)) :]
    # In an archive, several clusters may have recorded tables of the same name.
    id_heading = {"id" for one in report["recoveries"] if "id" in one}
    made = (
        _table(
            "backups",
            ("name", "table", "state", "as of", "items", "size", "expires", "id"),
            map(_backup, sorted(report["backups"], key=id_of)),
        ),
        _table(
            "point-in-time recovery",
            ("table", "state", "earliest", "latest", "days", "stored", *id_heading),
            map(_recovery, report["recoveries"]),
        ),
        _table("schedules", ("table", "name", "cron", "keeps", "next", "last"), map(_schedule, report["schedules"])),
        _table(
            "jobs" if len(shown) == len(jobs) else f"jobs: the latest {len(shown)} of {len(jobs)} (--json shows all)",
            ("job", "table", "started", "ended", "items", "progress"),
            map(_job, shown),
        ),
    )
    return [one for one in made if one.row_count]


def _table(title: str, headings: Sequence[str], rows: Iterable[Sequence[str]]) -> FittedTable:
    numbers = ("items", "size", "stored", "days", "keeps")
    table = FittedTable(*headings, title=title, numbers=numbers, wraps=("progress",), lines=False)
    for row in rows:
        table.add_row(*(Text(printable(cell)) for cell in row))
    return table


def _table_label(row: Json) -> str:
    return table_of(row) if region_of(row) == DEFAULT_REGION else f"{table_of(row)} ({region_of(row)})"


def _percent(row: Json) -> str:
    return "queued" if row.get("is_queued") else f"{int(100 * row['done'])} %"


def _backup(one: Json) -> Sequence[str]:
    state = (
        "DAMAGED" if one["damage"] else f"CREATING {_percent(one)}" if one["status"] == "CREATING" else one["status"]
    )
    figures = f"{one['items']:,}", decimal(one["size_bytes"])
    return (
        one["name"],
        _table_label(one),
        state,
        local_time(one["moment_ms"]),
        *figures,
        local_time(one["expires_ms"]),
        id_of(one),
    )


def _recovery(one: Json) -> Sequence[str]:
    state = "has gaps" if one["missing"] else "on" if one["done"] >= 1 else f"copying {_percent(one)}"
    figures = str(one["days"]), decimal(one["stored_bytes"])
    if "id" in one:
        return _table_label(one), state if one["missing"] else "archived", *window(one), *figures, one["id"]
    return _table_label(one), state, *window(one), *figures


def _schedule(one: Json) -> Sequence[str]:
    times = local_time(one["next_ms"]), local_time(one["last_ms"])
    return _table_label(one), one["name"], f"{one['cron']} ({one['timezone']})", str(one["keep"]), *times


def _job(one: Json) -> Sequence[str]:
    if one.get("is_cancelled"):
        state = "cancelled"
    elif one["failure"]:
        state = f"failed: {one['failure']}"
    else:
        state = _percent(one) if one["is_active"] else "done"
    times = local_time(one.get("started_ms")), local_time(one.get("ended_ms"))
    return one["kind"], _table_label(one), *times, f"{one['items']:,}", state
