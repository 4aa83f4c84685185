"""Several regions in one data folder: `trizone up --regions`, and `start`, `stop` and `kill` of a whole region.

Called by cli.main. Invariants: each region is an ordinary cluster in a subfolder; no settings are written unless those
of all regions fit; when one region does not start, what was started of the others is stopped again.
"""

from __future__ import annotations

import secrets
import signal
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from cli.access import link_lines, show_access
from cli.console import say
from local.dax_choice import remember_dax, with_dax
from local.errors import EXIT_USAGE, CommandError, unknown_name
from local.folder import DEFAULT_CONFIG, ClusterFolder, config_option, settings_to_start
from local.invocation import TRIZONE, Commands
from local.region_layout import connected, for_region, ports_of, region_names
from local.resolve import Resolved
from local.secure_settings import is_secured, with_security
from local.security import last_security
from local.signals import StopRequests
from local.starting import (
    bring_up,
    first_command,
    installed_client,
    resolve_here,
    running_in,
    warn_of_risks,
    with_faults,
)
from local.supervisor import Say, Supervisor
from runtime import compiled
from runtime.spelling import did_you_mean
from topology.settings import ClusterSettings


def say_of(region: str) -> Say:
    """Lines about one region."""
    return lambda line: say(f"{region}: {line}")


def up_regions(
    root: ClusterFolder,
    asked: str | None,
    config: Path,
    http_port: int | None,
    *,
    detach: bool,
    faults: bool,
    secure: bool | None,
    dax: bool | None,
) -> None:
    """`trizone up` for the regions that are `asked`; None: those of the folder."""
    names = _names(root, asked, config)
    is_own = not config.exists() and (config == DEFAULT_CONFIG or config.resolve() == root.settings_path)
    kept = {name: folder for name, folder in root.regions().items() if is_own and folder.exists}
    wanted = {name: kept[name].own_settings() if name in kept else _wanted(name, config) for name in names}
    wanted = {name: with_dax(root, one, dax) for name, one in wanted.items()}
    # The ports of private links are fixed, so only one region can have them.
    wanted |= {name: wanted[name].model_copy(update={"private_links": ()}) for name in names[1:]}
    commands = replace(root.commands, up=_up_command(names, config) + root.option)
    root.path.mkdir(mode=0o700, parents=True, exist_ok=True)
    with root.lock(), StopRequests() as stops, ExitStack() as stopping:
        to_run = {name: with_faults(one) if faults else one for name, one in wanted.items()}
        resolved = _resolve(root, to_run, http_port, commands, secure)
        for name, one in resolved.items():
            root.region(name).create()
            root.region(name).remember(one, faults_for_one_run=faults and not wanted[name].fault_injection.enabled)
        root.remember_regions(names)
        remember_dax(root, dax)
        if not kept:
            root.remember_source(config)
        warn_of_risks(resolved[names[0]].settings, say)
        say(f"execution mode: {compiled.describe()}")
        clusters = []
        for name, one in resolved.items():
            cluster = Supervisor(root.region(name), one.settings, stops, say_of(name), die_with_parent=not detach)
            clusters.append(cluster)
            stopping.callback(cluster.stop_all, but=cluster.running())
            bring_up(cluster, root.region(name), say_of(name))
        stopping.pop_all()
        _show(root, [one.settings for one in resolved.values()])
        if detach:
            say(f"stop them with: {commands.down}")
            return
        for cluster in clusters:
            stopping.callback(cluster.stop_all)
        say("Ctrl-C stops all regions and keeps their data.")
        if not Supervisor.watch_all(clusters, stops):
            raise CommandError("all processes in all regions have exited", hint=f"restart them: {commands.up}")
        say("stopping")


def _up_command(names: list[str], config: Path) -> str:
    return f"{TRIZONE} up --regions {','.join(names)}{config_option(config)}"


def _names(root: ClusterFolder, asked: str | None, config: Path) -> list[str]:
    """The folder's first, so that they keep their ports."""
    known = list(root.regions())
    names = known if asked is None else region_names(asked)
    if root.exists:
        raise CommandError(
            f"{root.path} contains a single cluster, which cannot be split into regions",
            hint=f"use a separate directory for the regions: {_up_command(names, config)} --data world",
            exit_code=EXIT_USAGE,
        )
    if missing := [name for name in known if name not in names]:
        raise CommandError(
            f"--regions omits existing regions of {root.path}: {', '.join(missing)}",
            hint="list all existing regions, or use another directory with --data DIR",
            exit_code=EXIT_USAGE,
        )
    return list(dict.fromkeys(known + names))


def _wanted(name: str, config: Path) -> ClusterSettings:
    settings = settings_to_start(config)
    if settings.regions.own:
        raise CommandError(
            f"{config} configures the single region {settings.regions.own} and cannot be used with --regions",
            hint="remove regions.own and regions.others from the file, or start it without --regions",
            exit_code=EXIT_USAGE,
        )
    return for_region(settings, name)


def _resolve(
    root: ClusterFolder,
    wanted: Mapping[str, ClusterSettings],
    http_port: int | None,
    commands: Commands,
    secure: bool | None,
) -> dict[str, Resolved]:
    before = {name: root.region(name).settings() for name in wanted if root.region(name).exists}
    running = [name for name, one in before.items() if running_in(root.region(name), one)]
    # These follow the first region's, and may pass from one region to another.
    http_ports = {router.http_port for name in before for router in root.region(name).founding_settings().routers}
    # All regions, including new ones, share one access file and one authority.
    security = next((last_security(root.region(name)) for name in before), None)
    wanted = {name: with_security(one, security, root.path, secure=secure) for name, one in wanted.items()}
    resolved: dict[str, Resolved] = {}
    for name, one in wanted.items():
        taken = ports_of(kept for other, kept in before.items() if other != name) - http_ports
        taken |= ports_of(done.settings for done in resolved.values())
        if http_port is not None:
            # The regions that follow will need these for their routers.
            routers_left = sum(len(other.routers) for region, other in wanted.items() if region not in resolved)
            taken |= set(range(http_port + len(one.routers), http_port + routers_left))
        resolved[name] = resolve_here(
            root.region(name), one, http_port, commands, taken=taken, keeps_ports=bool(running), secure=secure
        )
        http_port = max(router.http_port for router in resolved[name].settings.routers) + 1
    tokens = (one.regions.token for one in (*wanted.values(), *before.values()))
    token = next(filter(None, tokens), secrets.token_hex(32))
    joined = connected({name: one.settings for name, one in resolved.items()}, token)
    for name in running:
        if (before[name].regions.others, before[name].regions.token) != (joined[name].regions.others, token):
            raise CommandError(
                f"cannot add a region or change a port or token while {name} is running",
                hint=f"stop all regions with `{commands.down}`, then try again",
                exit_code=EXIT_USAGE,
            )
    return {name: replace(one, settings=joined[name]) for name, one in resolved.items()}


def _show(root: ClusterFolder, regions: list[ClusterSettings]) -> None:
    width = max(len(one.regions.own) for one in regions)
    say("")
    for one in regions:
        name, router = one.regions.own, one.routers[0]
        urls = f"endpoint {one.endpoint_of(router)}  console {one.console_of(router)}"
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


def process_in(root: ClusterFolder, name: str) -> tuple[ClusterFolder, str]:
    """The cluster of a process and its name there: among regions it is `us-east-1/n1`. Raises CommandError."""
    regions = root.regions()
    if not regions:
        return root, name
    region, _, process = name.partition("/")
    if region not in regions and (process or did_you_mean(region, regions)):
        raise unknown_name("region", region, regions)
    if not process:
        raise CommandError(
            f"invalid process name {name!r}; expected REGION/NAME (regions: {', '.join(regions)})",
            hint=f"include the region, for example {region if region in regions else next(iter(regions))}/n1",
            exit_code=EXIT_USAGE,
        )
    return regions[region], process


def start_region(root: ClusterFolder, name: str) -> None:
    """Start what is missing of it, and wait until it serves."""
    folder = root.region(name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, say_of(name), die_with_parent=False)
        bring_up(cluster, folder, say_of(name))


def end_region(root: ClusterFolder, name: str, number: signal.Signals) -> None:
    """Stop its processes in order, or with SIGKILL all at once."""
    folder = root.region(name)
    with StopRequests() as stops:
        cluster = Supervisor(folder, folder.settings(), stops, say_of(name), die_with_parent=False)
        ended = cluster.kill_some(sorted(cluster.running())) if number == signal.SIGKILL else cluster.stop_all()
    if not ended:
        raise CommandError(f"region {name} is not running", hint=f"{TRIZONE} start {name}{root.option}")
