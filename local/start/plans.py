"""Works out the settings of each cluster in a data directory, and records them there.

Invariant: no settings are written unless those of all regions are valid.
"""

import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import TRIZONE, Commands
from local.data_dir.folder import ClusterFolder
from local.security.preparation import last_security
from local.security.secrets_directory import publish_bundle, share_secrets, with_secrets_outside
from local.settings.config_file import DEFAULT_CONFIG, config_option, settings_to_start
from local.settings.ports import PortClaims, free_ports
from local.settings.region_layout import connected, for_region, later_http_ports, ports_of, region_names
from local.settings.resolve import Resolved
from local.settings.security import with_security
from local.start.dax_choice import remember_dax, with_dax
from local.start.one_cluster import resolve_here, running_in, with_faults
from local.start.options import FREE_PORT, StartOptions, checked_account
from topology.settings.cluster import ClusterSettings
from topology.settings.secret_values import HIDDEN

# The region key that is used for a directory with a single cluster.
SINGLE = ""


@dataclass(frozen=True, slots=True)
class StartPlan:
    """The clusters to start, before their ports are chosen."""

    # The settings of each region.
    wanted: dict[str, ClusterSettings]
    # The file that the settings come from, or None if they were stored in the data directory.
    source: Path | None
    commands: Commands


def plan_for(root: ClusterFolder, options: StartOptions, template: ClusterSettings | None = None) -> StartPlan:
    """Combine the settings file, or `template`, with the options and the directory's state. Raises CommandError."""
    config = options.config or DEFAULT_CONFIG

    def from_file() -> ClusterSettings:
        return template or settings_to_start(config)

    if options.regions is not None or root.regions():
        plan = _plan_regions(root, options.regions, config, from_file)
    else:
        plan = _plan_single(root, config, from_file)
    wanted = {name: _with_options(with_dax(root, one, options.dax), options) for name, one in plan.wanted.items()}
    wanted = {name: with_account(root, one, options.account_id) for name, one in wanted.items()}
    return replace(plan, wanted=wanted, source=options.config if template else plan.source)


def with_account(root: ClusterFolder, settings: ClusterSettings, requested: str | None = None) -> ClusterSettings:
    """Set the account id from the option, else the settings file, else the data directory. Raises CommandError."""
    account_id = (settings.chosen_account or root.account_id()) if requested is None else checked_account(requested)
    return settings.model_copy(update={"account_id": account_id})


def _with_options(settings: ClusterSettings, options: StartOptions) -> ClusterSettings:
    partitions = settings.partitions.model_copy(update={"count": options.partitions or settings.partitions.count})
    durability = options.durability or settings.durability
    return settings.model_copy(update={"partitions": partitions, "durability": durability})


def _plan_single(folder: ClusterFolder, config: Path, from_file: Callable[[], ClusterSettings]) -> StartPlan:
    if root := folder.regions_root:
        # With other settings or ports, this region would be cut off from the other regions.
        raise CommandError(
            f"{folder.path} belongs to a multi-region setup and cannot be configured separately",
            hint=f"{TRIZONE} start {folder.path.name}{root.option}",
            exit_code=EXIT_USAGE,
        )
    # An existing directory has its own settings, so `up` works from anywhere.
    if folder.exists and (
        config.resolve() == folder.settings_path or (config == DEFAULT_CONFIG and not config.exists())
    ):
        return StartPlan({SINGLE: folder.own_settings()}, None, folder.commands)
    commands = replace(folder.commands, up=f"{TRIZONE} up{config_option(config)}{folder.option}")
    return StartPlan({SINGLE: from_file()}, config, commands)


def _plan_regions(
    root: ClusterFolder, requested: str | None, config: Path, from_file: Callable[[], ClusterSettings]
) -> StartPlan:
    names = _region_names(root, requested, config)
    is_own = not config.exists() and (config == DEFAULT_CONFIG or config.resolve() == root.settings_path)
    kept = {name: folder for name, folder in root.regions().items() if is_own and folder.exists}
    wanted = {
        name: kept[name].own_settings() if name in kept else _in_region(name, from_file(), config) for name in names
    }
    # The ports of private links are fixed, so only one region can have them.
    wanted |= {name: wanted[name].model_copy(update={"private_links": ()}) for name in names[1:]}
    return StartPlan(
        wanted, None if kept else config, replace(root.commands, up=_up_command(names, config) + root.option)
    )


def _up_command(names: list[str], config: Path) -> str:
    return f"{TRIZONE} up --regions {','.join(names)}{config_option(config)}"


def _region_names(root: ClusterFolder, requested: str | None, config: Path) -> list[str]:
    """Return the regions to start. Existing regions come first, so that they keep their ports."""
    known = list(root.regions())
    names = known if requested is None else region_names(requested)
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


def _in_region(name: str, settings: ClusterSettings, config: Path) -> ClusterSettings:
    if settings.regions.own:
        raise CommandError(
            f"{config} configures the single region {settings.regions.own} and cannot be used with --regions",
            hint="remove regions.own and regions.others from the file, or start it without --regions",
            exit_code=EXIT_USAGE,
        )
    return for_region(settings, name)


def record_plan(
    root: ClusterFolder, plan: StartPlan, options: StartOptions, claims: PortClaims, echo: Callable[[str], None]
) -> dict[str, ClusterSettings]:
    """Choose the ports and write the resolved settings. The caller must hold the lock. Raises CommandError."""
    wanted = {name: with_faults(root.region(name), one, options) for name, one in plan.wanted.items()}
    # All regions, including new ones, share one access file and one authority.
    security = next(filter(None, (last_security(root.region(name)) for name in wanted)), None)
    wanted = {name: with_security(one, security, root.path, secure=options.secure) for name, one in wanted.items()}
    is_running = any(running_in(root.region(name), one) for name, one in wanted.items())
    wanted = with_secrets_outside(root, wanted, echo, is_stopped=not is_running)
    http_port = _first_http_port(root, wanted, options.http_port, claims)
    if SINGLE in wanted:
        one = resolve_here(root, wanted[SINGLE], http_port, plan.commands, secure=options.secure, claim=claims.claim)
        resolved = {SINGLE: one}
    else:
        resolved = resolve_regions(root, wanted, http_port, plan.commands, options.secure, claims)
    publish_bundle(root)
    for name, one in resolved.items():
        root.region(name).create()
        share_secrets(root, root.region(name))
        root.region(name).remember(one, own_faults=plan.wanted[name].fault_injection)
    if SINGLE not in resolved:
        root.remember_regions(list(resolved))
    remember_dax(root, options.dax)
    if plan.source is not None:
        root.remember_source(plan.source)
    return {name: one.settings for name, one in resolved.items()}


def _first_http_port(
    root: ClusterFolder, wanted: Mapping[str, ClusterSettings], requested: int | None, claims: PortClaims
) -> int | None:
    if requested != FREE_PORT:
        return requested
    if any(running_in(root.region(name), one) for name, one in wanted.items()):
        # Keep the current ports, because clients are using them.
        return None
    routers = [router for one in wanted.values() for router in one.routers]
    taken = ports_of(root.region(name).settings() for name in wanted if root.region(name).exists)
    return free_ports(root.path, routers[0].bind_host, len(routers), taken | ports_of(wanted.values()), claims.claim)


def resolve_regions(
    root: ClusterFolder,
    wanted: Mapping[str, ClusterSettings],
    http_port: int | None,
    commands: Commands,
    secure: bool | None,
    claims: PortClaims,
) -> dict[str, Resolved]:
    """Resolve the settings of all regions, with distinct ports and links to each other. Raises CommandError."""
    before = {name: root.region(name).settings() for name in wanted if root.region(name).exists}
    running = [name for name, one in before.items() if running_in(root.region(name), one)]
    # HTTP ports are numbered consecutively from the first region's, so a port may move to another region.
    http_ports = {router.http_port for name in before for router in root.region(name).founding_settings().routers}
    resolved: dict[str, Resolved] = {}
    for name, one in wanted.items():
        taken = ports_of(kept for other, kept in before.items() if other != name) - http_ports
        taken |= ports_of(done.settings for done in resolved.values())
        if http_port is not None:
            # Reserve the next HTTP ports for the routers of the remaining regions.
            routers_left = sum(len(other.routers) for region, other in wanted.items() if region not in resolved)
            taken |= set(range(http_port + len(one.routers), http_port + routers_left))
        resolved[name] = resolve_here(
            root.region(name),
            one,
            http_port,
            commands,
            taken=taken,
            avoided=later_http_ports(one, http_port),
            keeps_ports=bool(running),
            secure=secure,
            claim=claims.claim,
        )
        http_port = max(router.http_port for router in resolved[name].settings.routers) + 1
    tokens = (one.regions.token for one in (*wanted.values(), *before.values()))
    token = next((one for one in tokens if one not in ("", HIDDEN)), secrets.token_hex(32))
    joined = connected({name: one.settings for name, one in resolved.items()}, token)
    for name in running:
        if (before[name].regions.others, before[name].regions.token) != (joined[name].regions.others, token):
            raise CommandError(
                f"cannot add a region or change a port or token while {name} is running",
                hint=f"stop all regions with `{commands.down}`, then try again",
                exit_code=EXIT_USAGE,
            )
    return {name: replace(one, settings=joined[name]) for name, one in resolved.items()}
