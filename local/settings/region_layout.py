"""Derives the settings of several regions on one machine from a single cluster.yaml.

Invariant: regions share no port, node data directory or archive.
"""

from collections.abc import Iterable, Mapping
from pathlib import PurePath
from typing import Final

from local.base.errors import EXIT_USAGE, CommandError
from local.settings.resolve import CACHE_NODE_PORTS, NODE_PORTS, ROUTER_PORTS, link_ports
from local.settings.security import SECURITY_DIRECTORY
from topology.settings.cluster import ClusterSettings
from topology.settings.regions import REGION_NAME, REGION_NAME_RULE, OtherRegion

# Each region runs at least four processes.
REGIONS_MAX: Final = 8
_FILES: Final = ("lock", "settings-file", SECURITY_DIRECTORY)
EXAMPLE: Final = "--regions us-east-1,us-west-1"


def region_names(text: str) -> list[str]:
    """Parse and validate the value of `--regions`. Raises CommandError."""
    names = [name.strip() for name in text.split(",")]
    problems = [
        *(f"{name!r} must be {REGION_NAME_RULE}" for name in names if not REGION_NAME.fullmatch(name)),
        *(f"{name!r} must not begin with -" for name in names if name.startswith("-")),
        *(f"{name!r} is reserved for a file in the data directory" for name in names if name in _FILES),
        *(f"{name} is listed twice" for name in names if names.count(name) > 1),
    ]
    if not 2 <= len(names) <= REGIONS_MAX:
        problems.append(f"expected 2 to {REGIONS_MAX} regions, got {len(names)}")
    if problems:
        raise CommandError(f"--regions: {problems[0]}", hint=f"for example {EXAMPLE}", exit_code=EXIT_USAGE)
    return names


def for_region(settings: ClusterSettings, name: str) -> ClusterSettings:
    """Return `settings` with the region's name appended to absolute node data paths and to the archive URL."""
    nodes = tuple(
        node.model_copy(update={"data": f"{node.data}/{name}"}) if PurePath(node.data).is_absolute() else node
        for node in settings.nodes
    )
    archive = settings.archive
    if archive.url:
        archive = archive.model_copy(update={"url": f"{archive.url.rstrip('/')}/{name}"})
    return settings.model_copy(update={"nodes": nodes, "archive": archive})


def ports_of(clusters: Iterable[ClusterSettings]) -> set[int]:
    ports: set[int] = set()
    for settings in clusters:
        ports |= {getattr(node, key) for node in settings.nodes for key in NODE_PORTS}
        ports |= {getattr(router, key) for router in settings.routers for key in ROUTER_PORTS}
        ports |= {getattr(node, key) for node in settings.dax.nodes for key in CACHE_NODE_PORTS}
        ports |= link_ports(settings)
    return ports


def later_http_ports(region: ClusterSettings, http_port: int | None = None) -> range:
    """Return the HTTP ports that regions added after this one may need. `http_port` overrides the region's own."""
    first = http_port or max(router.http_port for router in region.routers)
    return range(first, first + REGIONS_MAX * len(region.routers))


def connected(resolved: Mapping[str, ClusterSettings], token: str) -> dict[str, ClusterSettings]:
    """Return each region's settings with a `regions` section that lists all the other regions."""
    entries = [
        OtherRegion(
            name=name,
            routers=tuple(router.grpc_address for router in settings.routers),
            endpoint=settings.endpoint_of(settings.routers[0]),
            console=settings.console_of(settings.routers[0]),
        )
        for name, settings in resolved.items()
    ]

    def one(name: str, settings: ClusterSettings) -> ClusterSettings:
        others = tuple(entry for entry in entries if entry.name != name)
        regions = settings.regions.model_copy(update={"own": name, "token": token, "others": others})
        return settings.model_copy(update={"regions": regions})

    return {name: one(name, settings) for name, settings in resolved.items()}
