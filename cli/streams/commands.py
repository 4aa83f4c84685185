"""`trizone stream`: print a table's changes, list streams, and change their delay, retention and shards for testing.

Invariant: only `tail` imports the SDK, which it uses to follow shards. The other commands work without it.
"""

import json
from dataclasses import asdict
from typing import Annotated

import typer

from cli.console import note, out, say, show
from cli.name_lookup import require_region, require_table
from cli.options import DataOption, JsonOption, SettingOption, run_by_default, value_or_setting
from cli.region_option import RegionOption, region_in
from cli.streams.view import (
    HistoryRow,
    best_replicas,
    human_line,
    json_line,
    open_shards,
    stream_row,
    stream_table,
    usage_line,
)
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser
from local.base.invocation import INSTALL_SDK, TRIZONE
from local.base.processes import wait_for_end
from local.base.signals import StopRequests
from local.clients.stream_api import StreamsApi
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.security.credentials import ca_file_of, credentials_of
from local.status.member_discovery import Surveyor, operator_for
from runtime.clock import SystemClock
from runtime.listening import reachable_host
from topology.base.addresses import join_address
from topology.placement.splits import data_partitions
from topology.settings.cluster import DAY_MS, STREAM_DELAY_MS_MAX, STREAM_RETENTION_MS_MIN
from topology.status.stream_readers import partial_read_warning, unread_partitions
from wire import catalog_pb2 as pb

ROLLOVER_TIMEOUT_S = 30.0
_POLL_INTERVAL_S = 0.05

stream = typer.Typer(help="Read and manage table streams. The default command is `list`.")


@stream.callback(invoke_without_command=True)
def alone(
    context: typer.Context, region: RegionOption = "", data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False
) -> None:
    """List the streams, or pass the options on to the subcommand."""
    run_by_default(context, list_streams, region=region, data=data, as_json=as_json)


@stream.command()
def tail(
    table: Annotated[str, typer.Argument(metavar="TABLE", help="Table name or stream ARN.")],
    from_start: Annotated[
        bool, typer.Option("--from-start", help="Start at the oldest record, not the latest.")
    ] = False,
    no_follow: Annotated[bool, typer.Option("--no-follow", help="Print the existing records and exit.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one GetRecords record per line as JSON.")] = False,
    region: RegionOption = "",
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Print a table's changes as they happen, until Ctrl-C or the end of the stream.

    Example: trizone stream tail Orders
    Example: trizone stream tail Orders --from-start --no-follow --json
    """
    folder = ClusterFolder(data)
    addresses, region = _sdk_addresses(folder), region_in(folder, region)
    try:
        from trizone import Client, Credentials, errors
    except ImportError as error:
        raise CommandError(f"the Trizone SDK is not installed ({error})", hint=INSTALL_SDK) from error
    line = json_line if as_json else human_line
    settings = folder.settings()
    key, ca_file = credentials_of(settings), ca_file_of(settings)
    credentials = Credentials(key.access_key, key.secret, key.token)
    try:
        with Client(addresses, region=region, credentials=credentials, tls=bool(ca_file), ca_file=ca_file) as db:
            # With --no-follow, start at the oldest record. Starting at the latest one would print nothing.
            changes = db.changes(table, start="oldest" if from_start or no_follow else "latest", follow=not no_follow)
            changes.open()
            if not no_follow:
                note(f"following {table}; press Ctrl-C to stop")
            for batch in filter(None, changes.batches()):
                typer.echo("\n".join([line(change.record) for change in batch]))
    except errors.ResourceNotFoundException as error:
        if table.startswith("arn:"):
            raise _no_stream(f"stream {table!r} not found in {region}", folder) from error
        require_table(folder, region, table)
        raise _no_stream(f"{table!r} has no stream in {region}", folder) from error
    except errors.ValidationException as error:
        raise CommandError(error.message, hint=f"{TRIZONE} stream tail --help", exit_code=EXIT_USAGE) from error
    except errors.TrimmedDataAccessException as error:
        hint = "retry with --from-start to start at the oldest remaining record"
        raise CommandError("records were trimmed before they were read", hint=hint) from error
    except errors.TrizoneError as error:
        raise CommandError(f"cannot read the stream: {error}", hint=folder.commands.status) from error
    if not no_follow:
        note("the stream is disabled and has no more records")


def _sdk_addresses(folder: ClusterFolder) -> list[str]:
    routers = [router for router in folder.settings().routers if router.grpc_port]
    if not routers:
        raise CommandError("no router has an SDK port", hint="set grpc_port for a router in cluster.yaml")
    return [join_address(reachable_host(router.http_host), router.grpc_port) for router in routers]


def _no_stream(message: str, folder: ClusterFolder) -> CommandError:
    hint = f"run `{TRIZONE} stream list{folder.option}`, or enable a stream with UpdateTable (StreamSpecification)"
    return CommandError(message, hint=hint)


@stream.command("list")
def list_streams(region: RegionOption = "", data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List all streams with their size, shard count and number of unread shards.

    Example: trizone stream list
    """
    folder = ClusterFolder(data)
    settings, region = folder.settings(), region_in(folder, region)
    survey = Surveyor(folder).poll()
    nodes = list(survey.statuses.values())
    replicas = best_replicas(nodes)
    # The layout is empty if no node responds.
    partitions = len(data_partitions(survey.layout)) or settings.partitions.count
    api = StreamsApi(settings, region, folder.commands)
    rows = [
        stream_row(described, replicas, partitions, unread_partitions(described["StreamArn"], nodes))
        for described in api.streams()
    ]
    if not rows:
        try:
            require_region(folder, region)
        except CommandError as error:
            note(str(error))
    usage = [HistoryRow(one.partition, one.history_bytes, one.history_bytes_max) for one in replicas]
    if as_json:
        found = {"streams": [asdict(row) for row in rows], "partitions": [asdict(row) for row in usage]}
        typer.echo(json.dumps(found, indent=2))
    else:
        show(out, stream_table(rows) if rows else f"no streams in {region}")
        say(usage_line(usage))
        for row in rows:
            if warning := partial_read_warning(row.table, len(row.unread_shards), row.open_shards):
                say(f"warning: {warning}")


@stream.command()
def delay(
    delay_ms: Annotated[
        int | None,
        typer.Argument(metavar="MS", min=0, max=STREAM_DELAY_MS_MAX, help="Delay in milliseconds; 0 disables it."),
    ] = None,
    setting: SettingOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Delay stream records, to test how applications handle a lagging stream.

    Example: trizone stream delay 2000
    Example: trizone stream delay --setting
    """
    value, folder = value_or_setting(delay_ms, is_setting=setting), ClusterFolder(data)
    effective_ms = _tune(folder, pb.STREAM_DELAY_MS, value, folder.settings().streams.delay_ms)
    say(f"stream records lag behind writes by at least {effective_ms} ms" if effective_ms else "no delay")


@stream.command()
def retention(
    retention_ms: Annotated[
        int | None,
        typer.Argument(
            metavar="MS", min=STREAM_RETENTION_MS_MIN, max=DAY_MS, help="Retention in milliseconds (at most 24 hours)."
        ),
    ] = None,
    setting: SettingOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Set the retention period of all streams. Older records are deleted permanently.

    Example: trizone stream retention 60000
    Example: trizone stream retention --setting
    """
    value, folder = (
        value_or_setting(retention_ms, is_setting=setting, example="60000 for one minute"),
        ClusterFolder(data),
    )
    effective_ms = _tune(folder, pb.STREAM_RETENTION_MS, value, folder.settings().streams.retention_ms)
    say(f"records are kept for {effective_ms} ms")


def _tune(folder: ClusterFolder, tunable: pb.Tunable, value: int | None, setting: int) -> int:
    """Set a tunable, or revert it to `setting` if `value` is None. Returns the value that is now in effect."""
    with operator_for(folder) as operator:
        operator.tune(tunable, value)
    return setting if value is None else value


@stream.command()
def rollover(
    table: Annotated[str, typer.Argument(metavar="TABLE", help="Name of a table that has a stream.")],
    region: RegionOption = "",
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Close the shards of a table's stream and wait until each has a child shard.

    Example: trizone stream rollover Orders
    """
    folder = ClusterFolder(data)
    settings, region = folder.settings(), region_in(folder, region)
    api = StreamsApi(settings, region, folder.commands)
    described = next((one for one in api.streams(table) if one["StreamStatus"] == "ENABLED"), None)
    if described is None:
        require_table(folder, region, table)
        raise _no_stream(f"{table!r} has no enabled stream in {region}", folder)
    parents = open_shards(described)
    with operator_for(folder) as operator:
        operator.roll_over(region, described["TableName"])
    _wait_closed(api, described["StreamArn"], parents, folder)
    say(f"{len(parents)} {'shard' if len(parents) == 1 else 'shards'} of {table} rolled over")


def _wait_closed(api: StreamsApi, arn: str, parents: set[str], folder: ClusterFolder) -> None:
    """Wait until the `parents` are closed. In an enabled stream, the entry that closes a shard also opens its child."""
    until_s = SystemClock.monotonic() + ROLLOVER_TIMEOUT_S
    with StopRequests() as stops:
        while (described := api.describe(arn)) is not None and described["StreamStatus"] == "ENABLED":
            left = parents & open_shards(described)
            if not left:
                return
            if SystemClock.monotonic() > until_s:
                raise CommandError(
                    f"{len(left)} of {len(parents)} shards have no child after {ROLLOVER_TIMEOUT_S:g} s",
                    hint=f"if the stream has very many shards, wait until some are trimmed;"
                    f" otherwise run {folder.commands.status}",
                )
            wait_for_end([], _POLL_INTERVAL_S, stops.wake)
            if stops.take():
                raise InterruptedByUser
    raise _no_stream("the stream was disabled during the rollover", folder)
