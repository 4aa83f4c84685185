"""What is wrong with backups, in lines for `trizone status` and `trizone backup list`. Pure.

Invariant: a cluster without backups, recovery and schedules gets no line.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from runtime.json_type import Json
from runtime.listening import reachable_host
from runtime.texts import printable
from topology.base.addresses import is_loopback
from topology.settings.archive import S3_SCHEME
from topology.settings.cluster import ClusterSettings
from topology.status.problems import Problem, backup_problems, by_kind, failed_jobs
from topology.status.problems import table_of as table_of


def local_time(time_ms: int | None) -> str:
    """The second on this machine's clock, as `--at` takes it."""
    return f"{datetime.fromtimestamp(time_ms // 1000):%Y-%m-%d %H:%M:%S}" if time_ms else "-"


def problem_lines(report: Json) -> list[list[str]]:
    """Damage, missing times and what waits: a group of lines for each of them that there is."""
    return [[printable(one.text) for one in group] for group in by_kind(backup_problems(report, local_time))]


def warning_lines(problems: Iterable[Problem], list_command: str) -> list[str]:
    """One line for each kind of problem. `list_command` shows all of them."""
    return [
        printable(first.text) + (f" (and {len(more)} more: `{list_command}`)" if more else "")
        for first, *more in by_kind(problems)
    ]


def folder_lines(report: Json, settings: ClusterSettings) -> list[str]:
    """A line where each router's worker may see another archive."""
    hosts = [reachable_host(router.http_host) for router in settings.routers]
    machines = {"localhost" if is_loopback(host) else host for host in hosts}
    is_used = any(report[key] for key in ("backups", "recoveries", "schedules"))
    if not is_used or len(machines) < 2 or settings.archive.url.startswith(S3_SCHEME):
        return []
    return [
        "the routers run on several machines, but the archive is a directory;"
        " share it between all of them, or set archive.url to an s3:// URL"
    ]


def backup_warnings(report: Json, settings: ClusterSettings, list_command: str, now_ms: int = 0) -> list[str]:
    """One line for each kind of trouble."""
    problems = [*backup_problems(report, local_time), *failed_jobs(report, now_ms, local_time)]
    return warning_lines(problems, list_command) + folder_lines(report, settings)
