"""Progress bars for `trizone backup`, on standard error.

Invariant: the cluster does the work and the command only polls, so a job survives both Ctrl-C and a router's exit.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event

from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeElapsedColumn

from cli.backups.admin import BackupOperator
from cli.console import err, note
from local.base.errors import CommandError
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.texts import printable

POLL_S_MIN = 0.1
POLL_S_MAX = 1.0
SILENCE_S_MAX = 30.0
# How long a job may be missing from the report. If the router could not store the job, a worker adds it after starting.
ABSENCE_S_MAX = 15.0
# How long to wait before reporting a job as queued. Every job looks queued until a worker has started.
QUEUED_S_MIN = 5.0
_QUEUED = "the job is queued until a worker is free"


@contextmanager
def bar(title: str) -> Iterator[Callable[[float, float], None]]:
    """Show a progress bar if standard error is a terminal. Yields a function that takes `done` and `total`."""
    columns = TextColumn("{task.description}", markup=False), BarColumn(), TaskProgressColumn(), TimeElapsedColumn()
    with Progress(*columns, console=err, transient=True, disable=not err.is_terminal) as shown:
        task = shown.add_task(printable(title), total=1)
        yield lambda done, total: shown.update(task, completed=done, total=total)


def follow(
    operator: BackupOperator, title: str, rows_of: Callable[[Json], list[Json]], is_finished: Callable[[Json], bool]
) -> Json:
    """Poll the report until the row that `rows_of` selects is finished, and return the row. Raises CommandError."""
    continues = f"the {title} continues in the cluster; `{operator.list_command}` shows its progress"
    began_s = SystemClock.monotonic()
    problem, seen_s = "", began_s
    try:
        note(f"{title} started")
        with bar(title) as move:
            for rows in map(rows_of, _reports(operator, continues)):
                if not rows:
                    if SystemClock.monotonic() - seen_s > ABSENCE_S_MAX:
                        break
                    continue
                row, seen_s = rows[0], SystemClock.monotonic()
                if is_finished(row):
                    return row
                move(row["done"], 1)
                is_queued = row.get("is_queued") and seen_s - began_s > QUEUED_S_MIN
                if (reason := row["problem"] or (_QUEUED if is_queued else "")) and reason != problem:
                    problem = reason
                    note(f"waiting: {printable(problem)}")
    except KeyboardInterrupt:
        note(continues)
        raise
    raise CommandError(f"the {title} was stopped or deleted before it finished", hint=operator.list_command)


def _reports(operator: BackupOperator, continues: str) -> Iterator[Json]:
    pause_s, responded_s = POLL_S_MIN, SystemClock.monotonic()
    while True:
        try:
            yield operator.report()
            responded_s = SystemClock.monotonic()
        except CommandError as error:
            if SystemClock.monotonic() - responded_s > SILENCE_S_MAX:
                raise CommandError(str(error), hint=f"{error.hint}; once it is available, {continues}") from error
        # The cluster does not push progress updates, so poll.
        Event().wait(pause_s)
        pause_s = min(POLL_S_MAX, 1.2 * pause_s)
