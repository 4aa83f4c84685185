"""The settings of the container's cluster, before and after it is opened to clients. Pure."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from deploy.single.flags import CONTROL_PORT
from local.base.errors import CommandError
from local.settings.ports import holder_of
from local.settings.region_layout import connected, ports_of
from local.settings.resolve import IsFree
from local.start.options import FREE_PORT, StartOptions
from topology.settings.cluster import ClusterSettings, RouterSettings
from topology.settings.dynamodb_local import DynamoDbLocalSettings

_PORT_MAX: Final = 65535


def like_dynamodb_local(settings: ClusterSettings, *, shared_db: bool) -> ClusterSettings:
    """Add the `dynamodb_local` section. The settings file's values win, unless the flag -sharedDb was passed."""
    given = settings.dynamodb_local.model_dump(exclude_unset=True) | ({"shared_db": True} if shared_db else {})
    return settings.model_copy(update={"dynamodb_local": DynamoDbLocalSettings(**{"reject_ping": True, **given})})


def with_origins(settings: ClusterSettings, origins: tuple[str, ...]) -> ClusterSettings:
    """Replace `security.allowed_origins` with the value of -cors, if it was passed."""
    security = settings.security.model_copy(update={"allowed_origins": origins or settings.security.allowed_origins})
    return settings.model_copy(update={"security": security})


def with_file_values(options: StartOptions, settings: ClusterSettings) -> StartOptions:
    """Fill in any unset partition count, durability and account in `options` from the user's settings file."""
    if options.config is None:
        return options
    count = settings.partitions.count if "count" in settings.partitions.model_fields_set else None
    durability = settings.durability if "durability" in settings.model_fields_set else None
    options = replace(options, account_id=options.account_id or settings.chosen_account)
    return replace(options, partitions=options.partitions or count, durability=options.durability or durability)


def default_control_port(first: RouterSettings, router_count: int, is_unused: bool) -> int:
    """Return CONTROL_PORT, or FREE_PORT if CONTROL_PORT is in use or will be assigned to a router."""
    starts = first.http_port, first.grpc_port, first.metrics_port
    is_needed = any(start <= CONTROL_PORT < start + router_count for start in starts)
    return CONTROL_PORT if is_unused and not is_needed else FREE_PORT


def opened(
    clusters: Mapping[str, ClusterSettings], first: RouterSettings, all_addresses: str, is_free: IsFree
) -> dict[str, ClusterSettings]:
    """Assign consecutive public ports to the routers of all regions, starting at the ports of `first`.

    A router keeps its old gRPC or console port if the new port is in use. Raises CommandError if an HTTP port is in
    use.
    """
    count = sum(len(settings.routers) for settings in clusters.values())
    taken = ports_of(clusters.values()) | set(range(first.http_port, first.http_port + count))
    numbers = iter(range(count))

    def move(router: RouterSettings) -> RouterSettings:
        number, host = next(numbers), router.listen_host or all_addresses
        ports = {"http_port": first.http_port + number}
        if ports["http_port"] > _PORT_MAX or not is_free(host, ports["http_port"]):
            holder = "" if ports["http_port"] > _PORT_MAX else f": it is in use by {holder_of(ports['http_port'])}"
            raise CommandError(
                f"port {ports['http_port']} is not available{holder}", hint="choose another one with -port"
            )
        for key in ("grpc_port", "metrics_port"):
            port = getattr(first, key) + number
            if number < port <= _PORT_MAX and port not in taken and is_free(host, port):
                ports[key] = port
                taken.add(port)
        return router.model_copy(update={"listen_host": host, **ports})

    moved = {name: one.model_copy(update={"routers": tuple(map(move, one.routers))}) for name, one in clusters.items()}
    return connected(moved, next(iter(moved.values())).regions.token) if len(moved) > 1 else moved
