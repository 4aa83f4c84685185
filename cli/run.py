"""`trizone run`: run a command against a temporary cluster."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Annotated

import typer

from cli.background import access_warnings
from cli.console_link import console_link
from cli.start_options import (
    AccountOption,
    AllowHostsOption,
    ControlPortOption,
    DurabilityOption,
    OtherServicesOption,
    PartitionsOption,
    ReadErrorRateOption,
    RegionsOption,
    SeedOption,
    SeedParameterOption,
    TemporaryConfigOption,
    TemporaryDaxOption,
    TemporaryPortOption,
    TemporarySecureOption,
    WriteErrorRateOption,
)
from local.base.errors import EXIT_USAGE, CommandError
from local.control.access import control_variables
from local.control.listening import control_process, listen
from local.start.options import FREE_PORT, StartOptions, joined_regions
from local.start.running import Running
from local.temporary.cluster import temporary_cluster
from local.temporary.command import require_program, run_command
from local.temporary.environment import redirected, with_other_services
from runtime.logs import LossyFile


def run(
    context: typer.Context,
    command: Annotated[list[str], typer.Argument(metavar="COMMAND", help="The command and its arguments.")],
    seed: SeedOption = None,
    seed_parameter: SeedParameterOption = None,
    config: TemporaryConfigOption = None,
    http_port: TemporaryPortOption = FREE_PORT,
    control_port: ControlPortOption = FREE_PORT,
    partitions: PartitionsOption = None,
    durability: DurabilityOption = None,
    account_id: AccountOption = None,
    read_error_rate: ReadErrorRateOption = None,
    write_error_rate: WriteErrorRateOption = None,
    regions: RegionsOption = None,
    secure: TemporarySecureOption = False,
    dax: TemporaryDaxOption = False,
    other_services: OtherServicesOption = None,
    replay: Annotated[
        str | None, typer.Option(metavar="TOKEN", help="Inject the fault of a finding of `trizone explore`.")
    ] = None,
    allow_hosts: AllowHostsOption = None,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Do not print the cluster's addresses.")] = False,
) -> None:
    """Run a command against a temporary cluster, and delete the cluster afterwards.

    The command gets the AWS endpoint, region and credential variables.
    TRIZONE_DATA makes other `trizone` commands use this cluster.
    TRIZONE_CONTROL_URL is the HTTP API that resets and breaks it.
    Signals and the exit status are passed on.
    Processes that the command leaves running are ended.

    Example: trizone run -- npm test
    Example: trizone run --seed template.yaml -- go test ./...
    Example: trizone run --other-services http://localhost:4566 -- npm test
    Example: trizone run -- bash    try things out in a shell
    """
    require_program(command[0])
    options = StartOptions(
        config=config,
        http_port=http_port,
        regions=joined_regions(regions),
        read_error_rate=read_error_rate,
        write_error_rate=write_error_rate,
        secure=secure or None,
        dax=dax or None,
        partitions=partitions,
        durability=durability,
        account_id=account_id,
        seeds=tuple(seed or ()),
        seed_parameters=tuple(seed_parameter or ()),
    )
    run_it: Callable[..., int] = run_command
    if replay is not None:
        # This import is deferred, so that runs without --replay do not pay for it.
        from local.explore.replays import replaying
        from local.explore.running import open_gate

        run_it = replaying(replay, context.with_resource(closing(open_gate(allow_hosts or ()))), _note)
    elif allow_hosts:
        raise CommandError("--allow-hosts requires --replay", hint="remove the option", exit_code=EXIT_USAGE)
    with cluster_for_command(options, context, control_port, other_services) as (cluster, environment):
        if not quiet:
            settings = cluster.folder.first_cluster().settings()
            console = console_link(cluster.folder.first_cluster(), is_terminal=sys.stderr.isatty())
            _note(f"endpoint {settings.endpoint_of(settings.routers[0])}, console {console}")
        status = run_it(command, environment, cluster.folder.path.parent, cluster.stops)
    raise typer.Exit(status)


@contextmanager
def cluster_for_command(
    options: StartOptions, context: typer.Context, control_port: int, other_services: str | None
) -> Iterator[tuple[Running, dict[str, str]]]:
    """Start a temporary cluster with its control API, and yield it with the environment for a command."""
    # Copy the environment first, because libraries may add variables of their own.
    inherited = dict(os.environ)
    with (
        temporary_cluster(options, _only_warnings, context.info_name or "run", context.obj) as cluster,
        control_process(cluster.folder, listen(cluster.folder, control_port)),
    ):
        settings = cluster.folder.first_cluster().settings()
        variables, host = cluster.environment() | control_variables(cluster.folder), settings.routers[0].http_host
        environment = redirected(inherited, variables, host=host, keeps_region=not settings.regions.own)
        yield cluster, with_other_services(environment, inherited, other_services) if other_services else environment
        _report_crashes(cluster)
        _report_policies(cluster)


def _report_crashes(cluster: Running) -> None:
    """Report crashes before the logs are deleted, because a crash may be why the command failed."""
    for supervisor in cluster.clusters.values():
        for line in supervisor.crash_report():
            _note(line)


def _report_policies(cluster: Running) -> None:
    """Print the routers' policy warnings. `trizone status` cannot show them later, as the cluster will be deleted."""
    for folder in cluster.folder.regions().values() or [cluster.folder]:
        settings = folder.settings()
        for line in access_warnings(settings, settings.routers, folder.cluster_id()):
            _note(f"warning: {line}")


def _only_warnings(line: str) -> None:
    if "warning: " in line:
        _note(line)


def _note(line: str) -> None:
    """Print to standard error, because standard output belongs to the command."""
    LossyFile(sys.stderr).write(f"trizone: {line}\n")
