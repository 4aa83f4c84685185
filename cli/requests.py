"""`trizone requests`: shows the requests that the routers have logged."""

import json
from contextlib import closing
from typing import Annotated, Final

import typer

from cli.console import clock_time, note, pause_while_read
from cli.options import DataOption
from local.base.errors import CommandError
from local.clients.request_log import RequestLogs
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from runtime.json_type import Json
from runtime.plurals import counted

POLL_MS: Final = 200


def requests(
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new requests until Ctrl-C.")] = False,
    last: Annotated[int, typer.Option(min=0, metavar="N", help="Number of past requests to print.")] = 50,
    table: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="Print only requests for this table. Can be repeated.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print each request as a line of JSON.")] = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Print the requests that clients have sent recently (requires `trizone up --fault-injection`).

    Example: trizone requests --follow
    Example: trizone requests --table Orders --last 10 --json
    """
    folder = ClusterFolder(data)
    with closing(RequestLogs(folder)) as logs:
        page = logs.read(last=last if table is None or not last else None)
        if not page["cursor"]:
            reasons = "; ".join(page["unreachable"].values())
            raise CommandError(f"cannot read the request log: {reasons}", hint=folder.commands.status)
        entries = _of_table(page["requests"], table)
        _print(entries[max(0, len(entries) - last) :], as_json=as_json, names_router=len(page["cursor"]) > 1)
        _warn(page | {"dropped": 0} if len(entries) >= last else page, {})
        if not entries and last and not follow:
            note("no requests to show")
        while follow:
            pause_while_read(POLL_MS)
            previous, page = page, logs.read(page["cursor"])
            _warn(page, previous["unreachable"])
            _print(_of_table(page["requests"], table), as_json=as_json, names_router=len(page["cursor"]) > 1)


def _of_table(entries: list[Json], tables: list[str] | None) -> list[Json]:
    return [entry for entry in entries if tables is None or any(name in entry["tables"] for name in tables)]


def _print(entries: list[Json], *, as_json: bool, names_router: bool) -> None:
    for entry in entries:
        time = clock_time(entry["time_ms"] / 1000)
        place = f" {entry['region']} {entry['router']}" if names_router else ""
        typer.echo(json.dumps(entry) if as_json else f"{time}{place} {entry['text']}")


def _warn(page: Json, was_unreachable: dict[str, str]) -> None:
    for router in sorted(page["unreachable"].keys() - was_unreachable):
        note(f"warning: cannot read the log of {router}: {page['unreachable'][router]}")
    if page["dropped"]:
        note(f"warning: the log is full and has dropped {counted(page['dropped'], 'older request')}")
    if page["hidden"]:
        note(f"warning: {counted(page['hidden'], 'request')} hidden by a policy or an unusable KMS key")
