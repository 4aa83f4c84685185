"""`trizone start`, `stop`, `kill` and `logs`: commands for one process or region of a local cluster."""

import signal
from pathlib import Path
from typing import Annotated

import typer

from cli.console import say
from cli.options import DataOption, NameArgument
from cli.regions.lifecycle import end_region, process_in, start_region
from cli.tail import follow_file, tail_file
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.base.processes import ProcessTable
from local.base.signals import StopRequests
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.data_dir.ownership import require_own_ports
from local.security.root_key import require_root_key
from local.status.member_discovery import Surveyor, current_settings, require_recent_version
from local.supervision.supervisor import Supervisor
from runtime.clock import SystemClock
from runtime.pauses import resume
from topology.settings.cluster import ClusterSettings

RebuildOption = Annotated[
    bool,
    typer.Option("--rebuild", help="Move the node's remaining data aside and rebuild it from its peers."),
]


def start(name: NameArgument, data: DataOption = DEFAULT_FOLDER, rebuild: RebuildOption = False) -> None:
    """Start a stopped process, or a region created by `up --regions`, and wait until it responds.

    A process that is paused is resumed.

    Example: trizone start n1
    """
    folder = ClusterFolder(data)
    if name in folder.regions() and not rebuild:
        start_region(folder, name)
        return
    folder, name = process_in(folder, name)
    settings = _settings_with(folder, name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, settings, stops, say, die_with_parent=False)
        title = cluster.title(name)
        cluster.require_member(name)
        options: tuple[str, ...] = ()
        # A node that is started on its data checks this itself.
        if (rebuild or name not in cluster.node_names) and name not in cluster.running():
            require_recent_version(folder, Surveyor(folder).poll().responses)
        if rebuild:
            _set_data_aside(cluster, folder, settings, name)
            options = ("--rebuild",)
        if not cluster.start_one(name, *options):
            for record in ProcessTable(folder.run_path).live([name]):
                resume(record.pid)
            say(f"{title} is already running")
        elif rebuild:
            say(f"{title} is being rebuilt from its peers; `{TRIZONE} status{folder.option}` shows the progress")


def _settings_with(folder: ClusterFolder, name: str) -> ClusterSettings:
    """Return the directory's settings, refreshed if they lack `name`, which may be a newly joined node."""
    settings = folder.settings()
    if name in settings.zones:
        return settings
    require_own_ports(folder)
    return current_settings(folder)


def _set_data_aside(cluster: Supervisor, folder: ClusterFolder, settings: ClusterSettings, name: str) -> None:
    title = cluster.title(name)
    if name not in cluster.node_names:
        raise CommandError(f"{title} has no data to rebuild", hint="specify a node", exit_code=EXIT_USAGE)
    if name in cluster.running():
        raise CommandError(
            f"cannot rebuild {title} while it is running",
            hint=f"stop it first: {TRIZONE} stop {name}{folder.option}",
        )
    if name in folder.unjoined_nodes():
        raise CommandError(
            f"cannot rebuild {title}: {folder.node_home(name)} has no node.json that identifies it as a member",
            hint=f"{TRIZONE} node replace {name}{folder.option}",
        )
    require_root_key(folder, settings, ())
    aside = folder.set_data_aside(settings.node(name).data_folder, SystemClock().wall_ms())
    if aside is not None:
        say(f"{title}: moved its remaining data to {aside}")


def stop(name: NameArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Stop a process or a region gracefully.

    A node transfers the leadership of its partitions before it exits.

    Example: trizone stop n1
    """
    _end_one(name, data, signal.SIGTERM)


def kill(name: NameArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Kill a process or a region with SIGKILL to simulate a crash.

    Example: trizone kill n1
    """
    _end_one(name, data, signal.SIGKILL)


def _end_one(name: str, data: Path, number: signal.Signals) -> None:
    folder = ClusterFolder(data)
    if name in folder.regions():
        end_region(folder, name, number)
        return
    folder, name = process_in(folder, name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, _settings_with(folder, name), stops, say, die_with_parent=False)
        title = cluster.title(name)
        if not cluster.stop_one(name, number):
            cluster.require_member(name)
            raise CommandError(f"{title} is not running", hint=f"{TRIZONE} start {name}{folder.option}")


def logs(
    name: NameArgument,
    data: DataOption = DEFAULT_FOLDER,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=0, max=100_000, help="Number of recent lines to print.")
    ] = 50,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new lines until Ctrl-C.")] = False,
) -> None:
    """Print the log of a process as JSON lines.

    Example: trizone logs n1 --follow
    """
    folder, name = process_in(ClusterFolder(data), name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, _settings_with(folder, name), stops, say, die_with_parent=False)
        title = cluster.title(name)
        path = folder.log_path(name)
        if not path.exists():
            raise CommandError(f"{title} has no log yet", hint=f"{TRIZONE} start {name}{folder.option}")
        position = tail_file(path, lines, _raw)
        if follow:
            follow_file(path, position, _raw, stops)


def _raw(text: str) -> None:
    typer.echo(text, nl=False)
