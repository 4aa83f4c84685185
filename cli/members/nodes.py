"""`trizone node`: add, drain, remove, replace and list the nodes of a running cluster.

Invariant: the cluster does the work, so a change continues after its command exits.
"""

import json
import os
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from cli.completion import complete_az, complete_node
from cli.console import note, out, say, show
from cli.members.listing import node_list, node_table, notes
from cli.members.waiting import wait_for
from cli.options import DEFAULT_DATA_HELP, DataOption, JsonOption
from local.base.errors import EXIT_USAGE, CommandError, InterruptedByUser
from local.base.invocation import TRIZONE
from local.base.signals import StopRequests
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder, default_folder
from local.scaling import resize
from local.scaling.join_command import join_command
from local.status.member_discovery import Surveyor
from local.supervision.supervisor import Supervisor

app = typer.Typer(no_args_is_help=True, help="Add, drain, remove and list the nodes of a running cluster.")

NodeArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="Node name, such as n1.", autocompletion=complete_node)
]
NoWaitOption = Annotated[bool, typer.Option("--no-wait", help="Return without waiting for the replicas to move.")]
_JOINING = "On another machine"


@app.command()
def add(
    az: Annotated[
        str,
        typer.Option(
            "--az",
            metavar="AZ",
            help="AZ of the node (default: the one that needs a node, or has the fewest).",
            autocompletion=complete_az,
        ),
    ] = "",
    new_az: Annotated[bool, typer.Option("--new-az", help="Allow an AZ that the cluster does not have yet.")] = False,
    no_wait: NoWaitOption = False,
    data: Annotated[
        Path | None,
        typer.Option(
            "--data",
            help=f"Data directory of the cluster (default: {DEFAULT_DATA_HELP}); with --join, of the new node.",
        ),
    ] = None,
    join: Annotated[
        list[str] | None,
        typer.Option(metavar="HOST:PORT", help="gRPC address of any running node.", rich_help_panel=_JOINING),
    ] = None,
    host: Annotated[
        str, typer.Option("--host", metavar="HOST", help="Host that others connect to.", rich_help_panel=_JOINING)
    ] = "",
    listen_host: Annotated[
        str, typer.Option(metavar="HOST", help="Address to listen on, if not --host.", rich_help_panel=_JOINING)
    ] = "",
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="gRPC port (default: 7101).", rich_help_panel=_JOINING)
    ] = None,
    metrics_port: Annotated[
        int | None, typer.Option(min=1, max=65535, help="Metrics port (default: 7201).", rich_help_panel=_JOINING)
    ] = None,
    certificates: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="Certificates directory, if the cluster uses TLS.", rich_help_panel=_JOINING),
    ] = None,
) -> None:
    """Add a node and wait until it has its share of the replicas.

    With --join, run a node in the foreground that joins a cluster on another machine.

    Example: trizone node add
    Example: trizone node add --az az-b --no-wait
    Example: trizone node add --join 10.0.0.5:7101 --az az-b --data node
    """
    given = {"--host": host, "--listen-host": listen_host, "--port": port, "--metrics-port": metrics_port}
    options = {name: str(value) for name, value in (given | {"--certificates": certificates}).items() if value}
    if join:
        if data is None:
            raise CommandError("--join needs --data", hint="add --data DIR for the node's files", exit_code=EXIT_USAGE)
        command = join_command(data, join, az, options, is_new_az=new_az)
        os.execv(command[0], command)
    if options:
        hint = "omit it; a node on this machine gets its address automatically"
        raise CommandError(f"{next(iter(options))} can only be used with --join", hint=hint, exit_code=EXIT_USAGE)
    folder = ClusterFolder(data or default_folder())
    with StopRequests() as stops:
        name = _add(folder, stops, az, is_new_az=new_az)
        if no_wait:
            _say_started(folder, f"node {name} is joining")
        else:
            _await_join(Surveyor(folder), name, stops)


def _supervisor(folder: ClusterFolder, stops: StopRequests) -> Supervisor:
    return Supervisor(folder, folder.settings(), stops, say, die_with_parent=False)


def _add(folder: ClusterFolder, stops: StopRequests, az: str, *, is_new_az: bool = False) -> str:
    try:
        return resize.add_node(folder, _supervisor(folder, stops), az, is_new_az=is_new_az)
    except InterruptedByUser:
        note(f"interrupted while the node was starting; `{TRIZONE} node list{folder.option}` shows whether it joined")
        raise


def _say_started(folder: ClusterFolder, what: str) -> None:
    say(f"{what}; `{TRIZONE} node list{folder.option}` shows the progress")


def _await_join(surveyor: Surveyor, name: str, stops: StopRequests) -> None:
    wait_for(surveyor, name, "joined", stops)
    say(f"node {name} has joined the cluster")


@app.command()
def drain(
    name: NodeArgument,
    cancel: Annotated[bool, typer.Option("--cancel", help="Undo a drain or an unfinished removal.")] = False,
    no_wait: NoWaitOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Move all replicas off a node, and keep it in the cluster.

    Example: trizone node drain n4
    Example: trizone node drain n4 --cancel
    """
    folder = ClusterFolder(data)
    surveyor = Surveyor(folder)
    (resize.resume_node if cancel else resize.drain_node)(surveyor, name)
    if no_wait:
        _say_started(folder, f"node {name} {'accepts replicas again' if cancel else 'is draining'}")
        return
    with StopRequests() as stops:
        wait_for(surveyor, name, "joined" if cancel else "drained", stops)
    say(f"node {name} is {'active' if cancel else 'drained and holds no replicas'}")


@app.command()
def remove(
    name: Annotated[
        str,
        typer.Argument(
            metavar="NAME",
            help="Node name. Optional if --data is the directory of a node that joined with --join.",
            autocompletion=complete_node,
        ),
    ] = "",
    no_wait: NoWaitOption = False,
    data: DataOption = DEFAULT_FOLDER,
) -> None:
    """Drain a node, remove it from the cluster permanently, and stop it.

    If the node is down, its replicas are rebuilt from the remaining copies.

    Example: trizone node remove n4
    """
    folder = ClusterFolder(data)
    own = folder.joined_node()
    if not (name := name or (own.id if own else "")):
        hint = f"name one of the nodes in `{TRIZONE} node list{folder.option}`"
        raise CommandError("missing argument NAME", hint=hint, exit_code=EXIT_USAGE)
    if own is not None and (own.id, own.stage) == (name, "removed"):
        say(f"node {name} was removed from the cluster")
        return
    with StopRequests() as stops:
        _remove(Surveyor(folder), None if own else _supervisor(folder, stops), name, stops, no_wait=no_wait)


def _remove(surveyor: Surveyor, cluster: Supervisor | None, name: str, stops: StopRequests, *, no_wait: bool) -> None:
    if resize.remove_node(surveyor, name, cluster):
        if no_wait:
            _say_started(surveyor.folder, f"node {name} is leaving")
            return
        wait_for(surveyor, name, "removed", stops)
    if cluster is not None:
        cluster.stop_one(name)
    say(f"node {name} was removed from the cluster")


@app.command()
def replace(name: NodeArgument, no_wait: NoWaitOption = False, data: DataOption = DEFAULT_FOLDER) -> None:
    """Add a node on this machine in the same AZ as NAME, and remove NAME.

    Example: trizone node replace n1
    """
    folder = ClusterFolder(data)
    surveyor = Surveyor(folder)
    old = resize.require_node(folder, resize.require_running(surveyor), name)
    with StopRequests() as stops:
        new = _add(folder, stops, old.az)
        _remove(surveyor, _supervisor(folder, stops), name, stops, no_wait=no_wait)
        if not no_wait:
            _await_join(surveyor, new, stops)


@app.command("list")
def list_nodes(data: DataOption = DEFAULT_FOLDER, as_json: JsonOption = False) -> None:
    """List the nodes with their state, and the replicas that are moving.

    Example: trizone node list
    """
    folder = ClusterFolder(data)
    listed = node_list(Surveyor(folder).poll_running())
    if as_json:
        typer.echo(json.dumps(asdict(listed), indent=2))
        return
    show(out, node_table(listed))
    for line in notes(listed, folder.option):
        say(line)
