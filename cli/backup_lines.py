"""Formats backup problems for `trizone status` and `trizone backup list`. Pure.

Invariant: a cluster without backups, recovery or schedules produces no lines.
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
    """Format a time in the local time zone, in the form that `--at` accepts."""
    return f"{datetime.fromtimestamp(time_ms // 1000):%Y-%m-%d %H:%M:%S}" if time_ms else "-"


def problem_lines(report: Json) -> list[list[str]]:
    """Describe damaged backups, recovery gaps and stalled work, with one list of lines for each kind of problem."""
    return [[printable(one.text) for one in group] for group in by_kind(backup_problems(report, local_time))]


def warning_lines(problems: Iterable[Problem], list_command: str) -> list[str]:
    """Return one line for each kind of problem, with a hint that `list_command` shows them all."""
    return [
        printable(first.text) + (f" (and {len(more)} more: `{list_command}`)" if more else "")
        for first, *more in by_kind(problems)
    ]


def folder_lines(report: Json, settings: ClusterSettings) -> list[str]:
    """Return a warning if the routers run on several machines but the archive is a local directory."""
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
    """Return one line for each kind of backup problem, including failed jobs."""
    problems = [*backup_problems(report, local_time), *failed_jobs(report, now_ms, local_time)]
    return warning_lines(problems, list_command) + folder_lines(report, settings)
