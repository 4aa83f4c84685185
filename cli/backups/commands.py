"""`trizone backup`: create, list, restore, schedule and delete backups, and control point-in-time recovery.

Invariant: with --json, standard output is one JSON object.
"""

import json
from enum import StrEnum
from typing import Annotated

import typer

from cli.background import archive_warnings
from cli.backup_lines import local_time, problem_lines, table_of
from cli.backups.admin import BackupOperator, find_backup, region_of, rows_of_table
from cli.backups.listing import tables, window
from cli.backups.names import check_name
from cli.backups.options import ConfigOption, FromOption, NoWaitOption, RegionOption, TableArgument, print_result
from cli.backups.other_archive import OtherArchive
from cli.backups.progress import follow
from cli.backups.restore import restore
from cli.console import out, say, show
from cli.options import DataOption, JsonOption, run_by_default
from local.base.errors import EXIT_FAILED, EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from router.http.authorization import DEFAULT_REGION
from runtime.clock import SystemClock
from runtime.json_type import Json
from runtime.plurals import counted
from runtime.spelling import did_you_mean
from runtime.texts import printable
from services.backups.timetable import KEEP_MAX, dated_name

ROW_KINDS = ("backups", "recoveries", "jobs", "schedules")

app = typer.Typer(help="Back up and restore tables. The default command is `list`.")


class Switch(StrEnum):
    ON = "on"
    OFF = "off"


@app.callback(invoke_without_command=True)
def alone(context: typer.Context, data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the backups, or pass the options on to the subcommand."""
    run_by_default(context, list_backups, data=data, as_json=as_json)


@app.command()
def create(
    table: TableArgument,
    name: Annotated[str, typer.Option(help="Backup name (default: the table name and a timestamp).")] = "",
    no_wait: NoWaitOption = False,
    region: RegionOption = DEFAULT_REGION,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Create a consistent backup of a table without blocking writes.

    Example: trizone backup create Orders --name before-sale
    """
    operator = BackupOperator(ClusterFolder(data))
    operator.require_table(table, region)
    name = name or dated_name(table.rpartition("/")[2], SystemClock.wall_ms())
    check_name("backup", name)
    arn = operator.call("CreateBackup", region, TableName=table, BackupName=name)["BackupDetails"]["BackupArn"]
    backup = follow(
        operator,
        f"backup of {table}",
        lambda report: [one for one in report["backups"] if one["arn"] == arn],
        lambda one: no_wait or one["status"] != "CREATING",
    )
    line = f"backup {name} is {backup['status']}"
    if backup["status"] == "AVAILABLE":
        line += f": {counted(backup['items'], 'item')} as of {local_time(backup['moment_ms'])}"
    print_result(backup, line, as_json)


@app.command("list")
def list_backups(
    table: Annotated[str, typer.Argument(help="Table to filter by (default: all tables).")] = "",
    from_url: FromOption = None,
    config: ConfigOption = None,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """List backups, recovery windows, schedules and jobs. Exit with code 1 if data is damaged or missing.

    Example: trizone backup list
    Example: trizone backup list --from /mnt/archive
    """
    folder = ClusterFolder(data)
    if from_url is None:
        operator = BackupOperator(folder)
        report = operator.fresh_report()
        warnings, is_damaged = archive_warnings(report, operator.settings, folder.cluster_id()), False
    else:
        other = OtherArchive(from_url, folder, config, with_recovery=True)
        report = {"backups": other.backups, "recoveries": other.recoveries}
        warnings, is_damaged = [], bool(other.unreadable)
    known = {table_of(one) for kind in ROW_KINDS for one in report.get(kind, ())}
    report |= {kind: [one for one in report.get(kind, ()) if table in ("", table_of(one))] for kind in ROW_KINDS}
    if as_json:
        typer.echo(json.dumps(report, indent=2))
    elif shown := tables(report):
        for one in shown:
            show(out, one)
            show(out)
        for line in (line for lines in (*problem_lines(report), warnings) for line in lines):
            say(f"warning: {line}")
    elif table and known:
        say(printable(f"no backups of {table}{did_you_mean(table, known)}"))
    else:
        say(f"no backups; create one with `{TRIZONE} backup create TABLE{folder.option}`")
    if (
        is_damaged
        or any(one["damage"] for one in report["backups"])
        or any(one["missing"] for one in report["recoveries"])
    ):
        raise typer.Exit(EXIT_FAILED)


app.command()(restore)


@app.command()
def delete(
    backup: Annotated[str, typer.Argument(help="Backup name, ID or ARN.")],
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Delete a backup permanently.

    Example: trizone backup delete before-sale
    """
    operator = BackupOperator(ClusterFolder(data))
    found = find_backup(operator.fresh_report()["backups"], backup, operator.list_command)
    operator.call("DeleteBackup", region_of(found), BackupArn=found["arn"])
    print_result(found | {"status": "DELETED"}, f"deleted backup {found['name']} of {table_of(found)}", as_json)


@app.command()
def schedule(
    table: TableArgument,
    cron: Annotated[str, typer.Argument(help="Quoted cron expression ('MINUTE HOUR DAY MONTH WEEKDAY'), or off.")],
    keep: Annotated[int | None, typer.Option(min=1, max=KEEP_MAX, help="Number of backups to keep.")] = None,
    name: Annotated[str, typer.Option(help="Schedule name, unique within the table.")] = "scheduled",
    timezone: Annotated[str, typer.Option(help="Time zone of CRON, such as Europe/Berlin.")] = "UTC",
    region: RegionOption = DEFAULT_REGION,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Back up a table on a schedule, and delete the schedule's oldest backups.

    Example: trizone backup schedule Orders "0 3 * * *" --keep 7
    Example: trizone backup schedule Orders off
    """
    is_off = cron == Switch.OFF
    # --keep has no default, because a default below the previous value would delete backups.
    if keep is None and not is_off:
        raise CommandError(
            "missing option --keep", hint="specify how many backups to keep, such as --keep 7", exit_code=EXIT_USAGE
        )
    wanted: Json = {"cron": None} if is_off else {"cron": cron, "keep": keep, "timezone": timezone}
    operator = BackupOperator(ClusterFolder(data))
    check_name("table", table)
    # A schedule outlives its table, and can be removed without it.
    if not (is_off and rows_of_table(operator.report()["schedules"], region, table)):
        operator.require_table(table, region)
    hints = {} if is_off else {"": f"fix the error and try again; see `{TRIZONE} backup schedule --help`"}
    row = operator.post("schedules", {"table": table, "name": name} | wanted, region, hints=hints)
    state = (
        "removed; its backups are kept" if is_off else f"set; next run at {local_time(row['next_ms'])}, keeping {keep}"
    )
    print_result(row, f"schedule {name!r} of {table} {state}", as_json)


@app.command()
def recovery(
    table: TableArgument,
    switch: Annotated[Switch, typer.Argument(metavar="on|off", help="New state. `off` deletes the recovery history.")],
    days: Annotated[int | None, typer.Option(min=1, max=35, help="Retention in days (default 35).")] = None,
    no_wait: NoWaitOption = False,
    region: RegionOption = DEFAULT_REGION,
    data: DataOption = DEFAULT_FOLDER,
    as_json: JsonOption = False,
) -> None:
    """Turn point-in-time recovery on or off for a table. `restore --at` requires it.

    Example: trizone backup recovery Orders on --days 7
    """
    operator = BackupOperator(ClusterFolder(data))
    operator.require_table(table, region)
    wanted = {"PointInTimeRecoveryEnabled": switch is Switch.ON, "RecoveryPeriodInDays": days}
    operator.call("UpdateContinuousBackups", region, TableName=table, PointInTimeRecoverySpecification=wanted)
    if switch is Switch.OFF:
        print_result({"is_on": False}, f"recovery of {table} is off", as_json)
        return
    row = follow(
        operator,
        f"recording of {table}",
        lambda report: rows_of_table(report["recoveries"], region, table),
        lambda one: no_wait or one["done"] >= 1,
    )
    print_result(
        row | {"is_on": True},
        f"recovery of {table} is on with a {row['days']}-day window, starting at {window(row)[0]}",
        as_json,
    )
