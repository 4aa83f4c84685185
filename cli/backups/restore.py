"""`trizone backup restore`: create a table from a backup, or from a table's state at a point in time.

Invariant: unless `--no-wait` is given, the command succeeds only once the table is complete.
"""

import shlex
from typing import Annotated, NamedTuple

import typer

from cli.backup_lines import local_time, table_of
from cli.backups.admin import BackupOperator, find_backup, id_of, region_of, rows_of_table
from cli.backups.listing import window
from cli.backups.names import check_name
from cli.backups.options import ConfigOption, FromOption, NoWaitOption, print_result
from cli.backups.other_archive import OtherArchive
from cli.backups.progress import follow
from cli.backups.times import parse_time
from cli.options import DataOption, JsonOption
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from router.http.authorization import DEFAULT_REGION
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.spelling import did_you_mean
from runtime.texts import printable
from services.archive.locations import stores_of
from topology.base.job_kinds import RESTORE


class _Source(NamedTuple):
    title: str
    region: str
    operation: str
    request: Json
    hints: dict[str, str]


def restore(
    source: Annotated[str, typer.Argument(help="Backup name, ID or ARN, or a table name with --at.")],
    new_table: Annotated[str, typer.Argument(help="Name of the table to create.")],
    at: Annotated[
        str | None, typer.Option(help="Time to restore to: 14:03:27 (local time), an ISO 8601 time, or latest.")
    ] = None,
    from_url: FromOption = None,
    config: ConfigOption = None,
    no_wait: NoWaitOption = False,
    region: Annotated[
        str, typer.Option(help=f"Region of the tables (default: the backup's region, or {DEFAULT_REGION}).")
    ] = "",
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Create a new table from a backup, or from a table at a point in time.

    Example: trizone backup restore before-sale Orders2
    Example: trizone backup restore Orders Orders2 --at 14:03:27
    Example: trizone backup restore before-sale Orders --from /mnt/archive
    Example: trizone backup restore Orders Orders --at latest --from /mnt/archive
    """
    check_name("table", new_table)
    operator = BackupOperator(ClusterFolder(data))
    other = None if from_url is None else OtherArchive(from_url, operator.folder, config, with_recovery=at is not None)
    if at is None:
        found = _backup_source(operator, source, other, region)
    elif other is None:
        found = _point_in_time_source(operator, source, new_table, at, region or DEFAULT_REGION)
    else:
        found = _source_of(other.copy_time_to_cluster(source, region or DEFAULT_REGION, _time_ms(at), operator), region)
    earlier = {job["id"] for job in operator.report()["jobs"]}

    def own_job(report: Json) -> list[Json]:
        jobs = rows_of_table(report["jobs"], found.region, new_table)
        return [job for job in jobs if job["kind"] == RESTORE and job["id"] not in earlier]

    request = found.request | {"TargetTableName": new_table}
    hints = dict.fromkeys(("already exists", "in use"), "choose another name for the new table") | found.hints
    operator.post(f"dynamodb/{found.operation}", request, found.region, hints=hints)
    title = f"restore of {found.title} to {new_table}"
    job = follow(operator, title, own_job, lambda job: no_wait or not job["is_active"])
    if job["failure"]:
        raise CommandError(printable(f"the {title} failed: {job['failure']}"), hint=operator.list_command)
    state = "CREATING" if job["is_active"] else f"ACTIVE with {counted(job['items'], 'item')}"
    print_result(job, f"{new_table} is {state}: {found.title}", as_json)


def _time_ms(at: str) -> int | None:
    try:
        return parse_time(at, SystemClock.wall_ms())
    except ValueError as error:
        hint = "use a time such as 14:03:27, '2026-03-01 14:03:27', 2026-03-01T13:03:27Z or latest"
        raise CommandError(f"--at: {error}", hint=hint, exit_code=EXIT_USAGE) from error


def _point_in_time_source(operator: BackupOperator, table: str, new_table: str, at: str, region: str) -> _Source:
    time_ms, archive = _time_ms(at), stores_of(operator.settings, operator.folder.path).archive
    words = [table, new_table, "--at", at, "--from", str(archive), *(["--region", region] * (region != DEFAULT_REGION))]
    lost = (
        f"if a lost cluster had the table, run `{TRIZONE} backup restore {shlex.join(words)}{operator.folder.option}`"
    )
    when = local_time(time_ms) if time_ms is not None else "the latest time"
    report = operator.report()
    is_backup = any(table in (one["name"], one["arn"], id_of(one)) for one in report["backups"])
    if is_backup and table not in operator.table_names(region):
        raise CommandError(printable(f"{table} is a backup, not a table"), hint="omit --at", exit_code=EXIT_USAGE)
    has_backups = bool(rows_of_table(report["backups"], region, table))
    deleted = f"to restore a deleted table, name one of its backups and omit --at; see `{operator.list_command}`"
    operator.require_table(table, region, f"{deleted if has_backups else 'check the name and --region'}; {lost}")
    enable = f"{TRIZONE} backup recovery TABLE on{operator.folder.option}"
    hints = {"is not enabled": f"--at requires point-in-time recovery; enable it for future restores with `{enable}`"}
    hints["is not enabled"] += f"; {lost}"
    hints["was ahead"] = "for example, use --at latest"
    for recovery in rows_of_table(report["recoveries"], region, table):
        restorable = " to ".join(window(recovery))
        hints["RestoreDateTime"] = f"you requested {when}, but {table} can be restored from {restorable} (local time)"
    request = {"UseLatestRestorableTime": True} if time_ms is None else {"RestoreDateTime": time_ms / 1000}
    return _Source(
        f"{table} as of {when}", region, "RestoreTableToPointInTime", {"SourceTableName": table, **request}, hints
    )


def _backup_source(operator: BackupOperator, given: str, other: OtherArchive | None, region: str) -> _Source:
    if other is None:
        hint, tables = f"`{operator.list_command}` shows all backups", operator.table_names(region or DEFAULT_REGION)
        if given in tables:
            hint = f"{given} is a table: add --at TIME, or name one of its backups; {hint}"
        elif nearest := did_you_mean(given, tables):
            hint += f". To restore a table, add --at TIME{nearest}"
        backup = find_backup(operator.fresh_report()["backups"], given, hint)
    else:
        backup = other.find(given)
        other.copy_to_cluster(backup, operator)
    return _source_of(backup, region)


def _source_of(backup: Json, region: str) -> _Source:
    title = printable(f"{table_of(backup)} as of {local_time(backup['moment_ms'])}")
    return _Source(title, region or region_of(backup), "RestoreTableFromBackup", {"BackupArn": backup["arn"]}, {})
