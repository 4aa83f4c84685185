"""Formats backup problems for `trizone status` and `trizone backup list`. Pure.

Invariant: a cluster without backups, recovery or schedules produces no lines, unless its time is ahead.
"""

from collections.abc import Iterable
from datetime import datetime

from runtime.json_type import Json
from runtime.texts import printable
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


def backup_warnings(report: Json, list_command: str, now_ms: int = 0) -> list[str]:
    """Return one line for each kind of backup problem, including failed jobs."""
    problems = [*backup_problems(report, local_time), *failed_jobs(report, now_ms, local_time)]
    return warning_lines(problems, list_command)
