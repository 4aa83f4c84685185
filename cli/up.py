"""`trizone up` and `trizone down`: start and stop a whole cluster of local processes."""

import signal
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Annotated

import typer

from cli.access import link_lines, show_access
from cli.console import out, say, show
from cli.console_link import console_link
from cli.options import DataOption, DaxOption, SecureOption
from cli.start_options import (
    AccountOption,
    ControlPortOption,
    DurabilityOption,
    PartitionsOption,
    ReadErrorRateOption,
    RegionsOption,
    SeedOption,
    SeedParameterOption,
    WriteErrorRateOption,
)
from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE
from local.base.processes import ProcessRecord, send, wait_for_end
from local.base.signals import StopRequests
from local.compiling.background import compiling, stop_compiling
from local.control.access import control_address
from local.control.listening import control_process, listen, watch
from local.data_dir.folder import DEFAULT_FOLDER, ClusterFolder
from local.data_dir.temporary import remove
from local.settings.security import is_secured
from local.start.one_cluster import first_command, in_region, installed_client
from local.start.options import FREE_PORT, StartOptions, joined_regions
from local.start.plans import SINGLE, plan_for
from local.start.running import Running, running
from local.status.text import process_table
from local.supervision.supervisor import Echo, Supervisor
from local.temporary.cluster import temporary_cluster
from runtime import compiled
from topology.settings.cluster import ClusterSettings

# How long `down` waits for a foreground `up` to exit, in addition to the drain time of its processes.
SUPERVISOR_MARGIN_S = 10.0

ConfigOption = Annotated[
    Path | None, typer.Option("--config", help="Settings file (default: cluster.yaml, except with --temporary).")
]
HttpPortOption = Annotated[
    int | None,
    typer.Option(
        "--http-port", min=0, max=65535, help="First of the routers' consecutive HTTP ports; 0 selects free ones."
    ),
]
CompileOption = Annotated[
    bool,
    typer.Option(
        "--compile/--no-compile",
        help="Run `trizone compile` in the background, for the next start. Ignored with --temporary.",
    ),
]


def up(
    context: typer.Context,
    config: ConfigOption = None,
    data: DataOption = DEFAULT_FOLDER,
    http_port: HttpPortOption = None,
    detach: Annotated[
        bool, typer.Option("--detach", help="Run in the background and return once the cluster is ready.")
    ] = False,
    fault_injection: Annotated[
        bool, typer.Option("--fault-injection", help="Enable `trizone fault` and chaos faults for this run only.")
    ] = False,
    read_error_rate: ReadErrorRateOption = None,
    write_error_rate: WriteErrorRateOption = None,
    regions: RegionsOption = None,
    secure: SecureOption = None,
    dax: DaxOption = None,
    seed: SeedOption = None,
    seed_parameter: SeedParameterOption = None,
    temporary: Annotated[
        bool, typer.Option("--temporary", help="Start a cluster for tests, which is deleted when it stops.")
    ] = False,
    partitions: PartitionsOption = None,
    durability: DurabilityOption = None,
    account_id: AccountOption = None,
    control_port: ControlPortOption = FREE_PORT,
    compiles: CompileOption = False,
) -> None:
    """Start a cluster, or its stopped processes, and supervise it until Ctrl-C.

    Example: trizone up                                  uses ./cluster.yaml
    Example: trizone up --data other --http-port 8001    a second cluster
    Example: trizone up --temporary --seed tables.json   for tests
    Example: trizone up --secure                         for a shared network
    Example: trizone up --dax                            with a DAX cache
    Example: trizone up --fault-injection                for failure testing
    Example: trizone up --write-error-rate 0.05          throttles 5 % of writes
    Example: trizone up --regions us-east-1,us-west-1    for global tables
    """
    options = StartOptions(
        config=config,
        http_port=http_port,
        regions=joined_regions(regions),
        read_error_rate=read_error_rate,
        write_error_rate=write_error_rate,
        fault_injection=fault_injection,
        secure=secure,
        dax=dax,
        partitions=partitions,
        durability=durability,
        account_id=account_id,
        seeds=tuple(seed or ()),
        seed_parameters=tuple(seed_parameter or ()),
        detach=detach,
        compiles=compiles and not temporary and compiled.could_be_faster(),
    )
    if control_port and not temporary:
        hint = "only a cluster for tests has a control API"
        raise CommandError("--control-port requires --temporary", hint=hint, exit_code=EXIT_USAGE)
    with (
        _temporary(context, options) if temporary else _persistent(context, ClusterFolder(data), options) as cluster,
        _controlled(cluster.folder, control_port, detach=detach) if temporary else nullcontext(),
        _compiling(cluster.folder, options),
    ):
        _supervise(cluster, detach=detach)


def _controlled(folder: ClusterFolder, port: int, *, detach: bool) -> AbstractContextManager[None]:
    return control_process(folder, listen(folder, port), detach=detach)


def _compiling(folder: ClusterFolder, options: StartOptions) -> AbstractContextManager[None]:
    return compiling(folder.path, say, detach=options.detach) if options.compiles else nullcontext()


def _temporary(context: typer.Context, options: StartOptions) -> AbstractContextManager[Running]:
    source = context.get_parameter_source("data")
    if source is not None and source.name == "COMMANDLINE":
        raise CommandError(
            "--temporary cannot be used with --data, because a temporary cluster has a directory of its own",
            hint="omit --data; TMPDIR selects where that directory is created",
            exit_code=EXIT_USAGE,
        )
    return temporary_cluster(options, say, forks=context.obj)


def _persistent(
    context: typer.Context, folder: ClusterFolder, options: StartOptions
) -> AbstractContextManager[Running]:
    if options.partitions or options.durability:
        raise CommandError(
            "--partitions and --durability require --temporary",
            hint=f"set partitions.count or durability in cluster.yaml (`{TRIZONE} init` creates it)",
            exit_code=EXIT_USAGE,
        )
    plan = plan_for(folder, options)
    if plan.source is not None and not plan.source.exists():
        say(f"{plan.source} not found; using built-in settings (`{TRIZONE} init` writes them to a file you can edit)")
    return running(folder, plan, options, say, context.obj)


def _supervise(cluster: Running, *, detach: bool) -> None:
    folder, single = cluster.folder, cluster.clusters.get(SINGLE)
    if single is not None:
        _show_cluster(single, folder)
    else:
        _show_regions(folder)
    if address := control_address(folder):
        say(f"control   {address} (resets and breaks the cluster)")
    if detach:
        say(f"stop {'it' if single else 'them'} with: {folder.commands.down}")
        return
    effect = "deletes" if folder.is_temporary else "keeps"
    say(
        f"Ctrl-C stops the cluster and {effect} its data."
        if single
        else f"Ctrl-C stops all regions and {effect} their data."
    )
    try:
        if not watch(cluster):
            again = f"{TRIZONE} up --temporary" if folder.is_temporary else folder.commands.up
            raise CommandError(
                f"all processes {'of the cluster' if single else 'in all regions'} have exited",
                hint=f"restart {'it' if single else 'them'} with `{again}`",
            )
    finally:
        say("stopping")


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
    console = console_link(folder, is_terminal=sys.stdout.isatty())
    if is_secured(settings):
        show_access(folder, settings)
        console = f"{TRIZONE} console{folder.option} prints a link that signs you in"
    say(f"console   {console}")
    say(f"try       {first_command(settings, installed_client())}")
    say(f"monitor   {TRIZONE} status{folder.option}")


def _show_regions(root: ClusterFolder) -> None:
    regions = [folder.settings() for folder in root.regions().values()]
    width = max(len(one.regions.own) for one in regions)
    say("")
    for folder, one in zip(root.regions().values(), regions, strict=True):
        name, router = one.regions.own, one.routers[0]
        urls = f"endpoint {one.endpoint_of(router)}  console {console_link(folder, is_terminal=sys.stdout.isatty())}"
        say(f"{name:{width}}  {urls}  SDK {router.grpc_address}")
        if one.dax.nodes:
            say(f"{name:{width}}  DAX {one.dax_endpoint_of(one.dax.nodes[0])}")
        for line in link_lines(one):
            say(f"{name:{width}}  {line}")
    last = f"{regions[-1].regions.own}{root.option}"
    say("")
    if is_secured(regions[0]):
        show_access(root, regions[0])
        say(f"console   {TRIZONE} console{root.option} prints a link that signs you in")
    say(f"try       {first_command(regions[0], installed_client())}")
    say(f"monitor   {TRIZONE} status{root.option}")
    say(f"outage    simulate with {TRIZONE} kill {last}, recover with {TRIZONE} start {last}")


def down(data: DataOption = DEFAULT_FOLDER) -> None:
    """Stop a cluster, or all regions in a data directory.

    The data is kept, unless the cluster is temporary. The command does nothing if the cluster is already stopped.

    Example: trizone down
    """
    folder = ClusterFolder(data)
    places: list[tuple[ClusterFolder, Echo]] = [(one, in_region(name, say)) for name, one in folder.regions().items()]
    clusters = [(one, one.settings(), log) for one, log in places or [(folder, say)] if one.exists]
    if not clusters:
        say(f"nothing is running in {folder.path}: the directory contains no cluster; select another with --data")
        return
    holder, temporary = folder.supervisor(), folder.temporary_directory
    if holder is not None:
        _stop_supervisor(holder, [settings for _, settings, _ in clusters])
    if folder.path.parent == temporary:
        remove(folder.path.parent)
        say("the temporary cluster was deleted")
        return
    with folder.lock(), StopRequests() as stops:
        stop_compiling(folder.path)
        stopped = sum(
            Supervisor(one, settings, stops, log, die_with_parent=False).stop_all() for one, settings, log in clusters
        )
    if holder is None and stopped == 0:
        say(f"nothing is running in {folder.path}")


def _stop_supervisor(holder: ProcessRecord, clusters: list[ClusterSettings]) -> None:
    """Stop a foreground `trizone up` and wait for it. It stops its cluster itself, so that it also exits cleanly."""
    send(holder, signal.SIGTERM)
    # `up` stops the routers and then the nodes, and each step can take the full drain time.
    timeout_s = sum(2 * settings.timeouts.drain_ms / 1000 + SUPERVISOR_MARGIN_S for settings in clusters)
    if not wait_for_end([holder], timeout_s):
        raise CommandError(
            f"`trizone up` (pid {holder.pid}) did not stop within {timeout_s:g} s",
            hint=f"run `kill -9 {holder.pid}` to kill it and its processes",
        )
    say(f"trizone up (pid {holder.pid}) stopped its cluster")
