"""`trizone up` and `trizone down`: start and stop a whole cluster of local processes."""

from __future__ import annotations

import signal
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from cli.access import link_lines, show_access
from cli.console import out, say, show
from cli.options import DataOption, DaxOption, SecureOption
from cli.regions.lifecycle import say_of, up_regions
from local.dax_choice import remember_dax, with_dax
from local.errors import EXIT_USAGE, CommandError
from local.folder import DEFAULT_CONFIG, DEFAULT_FOLDER, ClusterFolder, config_option, settings_to_start
from local.invocation import TRIZONE
from local.processes import ProcessRecord, send, wait_for_end
from local.secure_settings import is_secured
from local.signals import StopRequests
from local.starting import bring_up, first_command, installed_client, resolve_here, warn_of_risks, with_faults
from local.status_text import process_table
from local.supervisor import Say, Supervisor
from runtime import compiled
from topology.settings import ClusterSettings

# How long `down` waits for a foreground `up` to stop everything, beyond what its processes may take.
SUPERVISOR_MARGIN_S = 10.0


def up(
    config: Annotated[Path, typer.Option("--config", help="Settings file.")] = DEFAULT_CONFIG,
    data: DataOption = DEFAULT_FOLDER,
    http_port: Annotated[
        int | None, typer.Option("--http-port", min=1, max=65535, help="First of the routers' consecutive HTTP ports.")
    ] = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Run in the background and return once the cluster is ready.")
    ] = False,
    fault_injection: Annotated[
        bool, typer.Option("--fault-injection", help="Enable `trizone fault` and chaos faults for this run only.")
    ] = False,
    regions: Annotated[
        str | None, typer.Option("--regions", metavar="A,B", help="Regions to start, each as a connected cluster.")
    ] = None,
    secure: SecureOption = None,
    dax: DaxOption = None,
) -> None:
    """Start a cluster, or its stopped processes, and supervise it until Ctrl-C.

    Example: trizone up                                  uses ./cluster.yaml
    Example: trizone up --data other --http-port 8001    a second cluster
    Example: trizone up --secure                         for a shared network
    Example: trizone up --dax                            with a DAX cache
    Example: trizone up --fault-injection                for failure testing
    Example: trizone up --regions us-east-1,us-west-1    for global tables
    """
    folder = ClusterFolder(data)
    if regions is not None or folder.regions():
        up_regions(folder, regions, config, http_port, detach=detach, faults=fault_injection, secure=secure, dax=dax)
        return
    if root := folder.regions_root:
        # By another file, or on other ports, it would be cut off from the rest.
        raise CommandError(
            f"{folder.path} belongs to a multi-region setup and cannot be configured separately",
            hint=f"{TRIZONE} start {folder.path.name}{root.option}",
            exit_code=EXIT_USAGE,
        )
    # A folder knows its own cluster: `up` works from anywhere once it was made.
    is_own = folder.exists and (
        config.resolve() == folder.settings_path or (config == DEFAULT_CONFIG and not config.exists())
    )
    wanted = with_dax(folder, folder.own_settings() if is_own else settings_to_start(config), dax)
    if not is_own and not config.exists():
        say(f"{config} not found; using built-in settings (`{TRIZONE} init` writes them to a file you can edit)")
    for_one_run = fault_injection and not wanted.fault_injection.enabled
    if for_one_run:
        wanted = with_faults(wanted)
    folder.create()
    with folder.lock(), StopRequests() as stops:
        settings = _resolve(folder, wanted, None if is_own else config, http_port, for_one_run, secure)
        remember_dax(folder, dax)
        warn_of_risks(settings, say)
        cluster = Supervisor(folder, settings, stops, say, die_with_parent=not detach)
        say(f"execution mode: {compiled.describe()}")
        bring_up(cluster, folder, say)
        if detach:
            _show_cluster(cluster, folder)
            say(f"stop it with: {TRIZONE} down{folder.option}")
            return
        try:
            _show_cluster(cluster, folder)
            say("Ctrl-C stops the cluster and keeps its data.")
            cluster.watch()
        finally:
            try:
                say("stopping")
            finally:
                cluster.stop_all()


def _resolve(
    folder: ClusterFolder,
    wanted: ClusterSettings,
    config: Path | None,
    http_port: int | None,
    faults_for_one_run: bool,
    secure: bool | None,
) -> ClusterSettings:
    """The settings to run with, remembered in the folder. `config`: the file they come from; None: the folder's own."""
    commands = folder.commands
    if config is not None:
        commands = replace(commands, up=f"{TRIZONE} up{config_option(config)}{folder.option}")
    resolved = resolve_here(folder, wanted, http_port, commands, secure=secure)
    folder.remember(resolved, faults_for_one_run=faults_for_one_run)
    if config is not None:
        folder.remember_source(config)
    return resolved.settings


def _show_cluster(cluster: Supervisor, folder: ClusterFolder) -> None:
    settings = folder.settings()
    endpoint = settings.endpoint_of(settings.routers[0])
    show(out)
    show(out, process_table(cluster.status()))
    show(out)
    show(out, f"endpoint  [bold]{endpoint}[/]", soft_wrap=True)
    if settings.dax.nodes:
        say(f"DAX       {settings.dax_endpoint_of(settings.dax.nodes[0])}")
    for line in link_lines(settings):
        say(line)
    monitor = settings.console_of(settings.routers[0])
    if is_secured(settings):
        show_access(folder, settings)
        monitor = f"{TRIZONE} console{folder.option}"
    say(f"try       {first_command(settings, installed_client())}")
    say(f"monitor   {monitor} or {TRIZONE} status{folder.option}")


def down(data: DataOption = DEFAULT_FOLDER) -> None:
    """Stop a cluster, or all regions in a data directory.

    The data is kept. The command does nothing if the cluster is already stopped.

    Example: trizone down
    """
    folder = ClusterFolder(data)
    places: list[tuple[ClusterFolder, Say]] = [(one, say_of(name)) for name, one in folder.regions().items()]
    clusters = [(one, one.settings(), tell) for one, tell in places or [(folder, say)] if one.exists]
    if not clusters:
        say(f"nothing is running in {folder.path}: the directory contains no cluster; select another with --data")
        return
    holder = folder.supervisor()
    if holder is not None:
        _stop_supervisor(holder, [settings for _, settings, _ in clusters])
    with folder.lock(), StopRequests() as stops:
        stopped = sum(
            Supervisor(one, settings, stops, tell, die_with_parent=False).stop_all() for one, settings, tell in clusters
        )
    if holder is None and stopped == 0:
        say(f"nothing is running in {folder.path}")


def _stop_supervisor(holder: ProcessRecord, clusters: list[ClusterSettings]) -> None:
    """Let the foreground `up` stop its cluster itself, so that it ends in order too."""
    send(holder, signal.SIGTERM)
    # It stops routers and nodes one after the other, each within their drain time.
    patience_s = sum(2 * settings.timeouts.drain_ms / 1000 + SUPERVISOR_MARGIN_S for settings in clusters)
    if not wait_for_end([holder], patience_s):
        raise CommandError(
            f"`trizone up` (pid {holder.pid}) did not stop within {patience_s:g} s",
            hint=f"run `kill -9 {holder.pid}` to kill it and its processes",
        )
    say(f"trizone up (pid {holder.pid}) stopped its cluster")
