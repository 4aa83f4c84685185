"""The `trizone` command: start, watch, look at and stop a cluster of local processes.

Called by the entry point of the distribution (trizone_server.__main__). Invariant: exit code 0 is success, 1 failure, 2
wrong usage; what went wrong is one text with what to do next, never a traceback. Printing never fails: a terminal that
is gone must not keep a cluster from being stopped.
"""

from __future__ import annotations

import importlib.metadata
import json
import os
import pkgutil
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.markup import escape
from typer.core import TyperGroup

from cli import interrupts
from cli.access import console, env
from cli.completion import asked_command
from cli.console import err, fall_silent, out, say, show
from cli.faults import fault
from cli.history import history
from cli.init import init
from cli.options import DataOption, JsonOption, NameArgument
from cli.partitions import partition
from cli.regions.commands import region
from cli.regions.lifecycle import end_region, process_in, start_region
from cli.staleness import index, replica
from cli.status import health, index_lag, status
from cli.streams.commands import stream
from cli.tail import follow_file, tail_file
from cli.transactions import transactions
from cli.up import down, up
from cli.upgrade import upgrade
from local.errors import EXIT_FAILED, EXIT_INTERRUPTED, EXIT_USAGE, CommandError, InterruptedByUser, explain
from local.folder import DEFAULT_FOLDER, ClusterFolder
from local.invocation import TRIZONE
from local.root_key import require_root_key
from local.signals import StopRequests
from local.supervisor import Supervisor
from local.survey import current_settings, operator_for
from runtime.clock import SystemClock
from topology.settings import ClusterSettings

# Imported only when they are used, so that `trizone up` does not wait for a chaos runner to load.
LAZY_COMMANDS = {
    "backup": "cli.backups.commands:app",
    "certs": "cli.certs:app",
    "chaos": "cli.chaos.commands:app",
    "dax": "cli.dax:app",
    "doctor": "cli.inspection.doctor:doctor",
    "encryption": "cli.encryption:app",
    "export": "cli.transfer.export_command:export_table",
    "import": "cli.transfer.import_command:import_files",
    "inspect": "cli.inspection.commands:app",
    "load": "cli.load.commands:app",
    "node": "cli.members.nodes:app",
    "policy": "cli.policy.commands:app",
    "router": "cli.members.routers:app",
    "trigger": "cli.triggers.commands:app",
}


class _RootGroup(TyperGroup):
    """Typer's help shows `<bool>` after every flag, as if it took a value. This removes it from all commands."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        commands: list[Any] = [self]
        while commands:
            command = commands.pop()
            commands += getattr(command, "commands", {}).values()
            for parameter in command.get_params(ctx):
                if getattr(parameter, "is_flag", False):
                    parameter.metavar = ""
        return super().parse_args(ctx, args)


app = typer.Typer(
    name="trizone",
    cls=_RootGroup,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode="rich",
    help="Run, inspect and break a self-hosted DynamoDB that is replicated across three availability zones.",
)
ttl = typer.Typer(no_args_is_help=True, help="Delete items whose time to live (TTL) has expired.")
app.add_typer(ttl, name="ttl")
app.add_typer(index, name="index")
app.add_typer(replica, name="replica")
app.add_typer(stream, name="stream")
app.add_typer(region, name="region")
app.add_typer(fault, name="fault")
app.add_typer(history, name="history")
app.add_typer(partition, name="partition")
app.add_typer(upgrade, name="upgrade")


RebuildOption = Annotated[
    bool,
    typer.Option("--rebuild", help="Move the node's remaining data aside and rebuild it from its peers."),
]


app.command()(up)
app.command()(init)
app.command()(env)
app.command()(console)
app.command()(down)
app.command()(status)
app.command()(health)
app.command()(transactions)


@app.command()
def start(name: NameArgument, data: DataOption = DEFAULT_FOLDER, rebuild: RebuildOption = False) -> None:
    """Start a stopped process, or a region created by `up --regions`, and wait until it responds.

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
        if rebuild:
            _set_data_aside(cluster, folder, settings, name)
            options = ("--rebuild",)
        if not cluster.start_one(name, *options):
            say(f"{title} is already running")
        elif rebuild:
            say(f"{title} is being rebuilt from its peers; `{TRIZONE} status{folder.option}` shows the progress")


def _settings_with(folder: ClusterFolder, name: str) -> ClusterSettings:
    """The folder's settings. If `name` is not among them, it may be a node that has joined from elsewhere since."""
    settings = folder.settings()
    return settings if name in settings.zones else current_settings(folder)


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


@app.command()
def stop(name: NameArgument, data: DataOption = DEFAULT_FOLDER) -> None:
    """Stop a process or a region gracefully.

    A node transfers the leadership of its partitions before it exits.

    Example: trizone stop n1
    """
    _end_one(name, data, signal.SIGTERM)


@app.command()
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


@app.command()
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


@ttl.command("sweep")
def ttl_sweep(data: DataOption = DEFAULT_FOLDER) -> None:
    """Delete all expired items now instead of waiting for the next sweep.

    Example: trizone ttl sweep
    """
    folder = ClusterFolder(data)
    with operator_for(folder) as operator:
        deleted = operator.sweep()
    say(f"{deleted} expired {'item' if deleted == 1 else 'items'} deleted")


index.command("lag")(index_lag)


@app.command()
def version(as_json: JsonOption = False) -> None:
    """Print the version.

    Example: trizone version
    """
    number = importlib.metadata.version("trizone-server")
    typer.echo(json.dumps({"version": number}) if as_json else f"trizone {number}")


def add_commands(asked: str) -> None:
    """Add the lazy command named `asked`, or all of them if `asked` is empty."""
    for name, target in LAZY_COMMANDS.items():
        if asked in ("", name):
            loaded = pkgutil.resolve_name(target)
            if isinstance(loaded, typer.Typer):
                app.add_typer(loaded, name=name)
            else:
                app.command(name)(loaded)


def main() -> None:
    """Run the command; translate every expected failure into a text and an exit code."""
    add_commands(asked_command(sys.argv, os.environ))
    run(app)


def run(command: Callable[[], object]) -> None:
    """Run a command line of this distribution: expected failures become texts, and the exit code tells them apart."""
    interrupts.raise_them()
    try:
        command()
    except CommandError as error:
        sys.exit(_report(error))
    except (InterruptedByUser, KeyboardInterrupt):
        # Stopped as asked, but what the command was to do is not done.
        sys.exit(EXIT_INTERRUPTED)
    except BrokenPipeError:
        # `trizone logs n1 | head`: the reader has seen enough.
        fall_silent(out)
        sys.exit(EXIT_FAILED)
    except OSError as error:
        sys.exit(_report(explain(error)))
    finally:
        interrupts.end_at_once()


def _report(error: CommandError) -> int:
    """Print what went wrong and what to do next; the exit code."""
    for number, line in enumerate(str(error).splitlines()):
        show(err, f"[red]error[/]: {escape(line)}" if number == 0 else escape(line))
    if error.hint:
        show(err, f"[bold]next[/]: {escape(error.hint)}")
    return error.exit_code


if __name__ == "__main__":
    main()
