"""The response to `describe`: how a client reaches the clusters of a data directory."""

from collections.abc import Mapping, Sequence

from local.base.errors import EXIT_USAGE, CommandError
from local.base.invocation import DATA_VARIABLE
from local.control.access import URL_VARIABLE
from local.data_dir.folder import ClusterFolder
from local.security.credentials import client_environment
from local.temporary.environment import REMOVED, redirected
from runtime.json_type import Json
from topology.base.addresses import join_address
from topology.settings.cluster import ClusterSettings

_ALL_ADDRESSES = ("0.0.0.0", "::")


def require(folder: ClusterFolder, needs: Mapping[str, object]) -> None:
    """Raise CommandError unless the running cluster has each setting in `needs`. Empty or false values are ignored."""
    settings = folder.first_cluster().founding_settings()
    actual = {
        "regions": sorted(folder.regions()),
        "partitions": settings.partitions.count,
        "durability": settings.durability,
        "account_id": settings.account_id,
        "dax": bool(settings.dax.nodes),
        "secure": bool(settings.security.access_file),
    }
    for name, needed in needs.items():
        if needed and needed != actual[name]:
            message = f"the tests ask for {name} = {needed}, but the running cluster has {name} = {actual[name]}"
            hint = f"start it with --{name.replace('_', '-')}, or remove the option"
            raise CommandError(message, hint=hint, exit_code=EXIT_USAGE)


def endpoints_of(clusters: Mapping[str, ClusterSettings], host: str, given: Sequence[str]) -> dict[str, list[str]]:
    """Return the routers' URLs by region, for a client that reaches this machine as `host`. Raises CommandError."""
    count = sum(len(settings.routers) for settings in clusters.values())
    if given and len(given) != count:
        message = f"endpoints must have one URL for each router, which is {count}, not {len(given)}"
        raise CommandError(message, hint="list them in the order of the regions", exit_code=EXIT_USAGE)
    remaining = (url.rstrip("/") for url in given)
    return {
        key: [
            next(remaining, None)
            or (
                f"{settings.scheme}://{join_address(host, router.http_port)}"
                if host and router.bind_host in _ALL_ADDRESSES
                else settings.endpoint_of(router)
            )
            for router in settings.routers
        ]
        for key, settings in clusters.items()
    }


def description(folder: ClusterFolder, region: str, endpoints: Mapping[str, list[str]], control_url: str) -> Json:
    """Build the response to `describe`. The first cluster serves `region`. Raises CommandError."""
    first = folder.first_cluster()
    settings = first.settings()
    own = client_environment(settings) | dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), region)
    own |= {"AWS_ENDPOINT_URL": next(iter(endpoints.values()))[0]}
    own |= {DATA_VARIABLE: str(folder.path), URL_VARIABLE: control_url}
    environment = dict.fromkeys(sorted(REMOVED)) | redirected({}, own, host="", keeps_region=False)
    # This variable would also redirect S3 and other services, which a test may mock.
    del environment["AWS_ENDPOINT_URL"]
    return {
        "cluster_id": first.cluster_id(),
        "account_id": settings.account_id,
        "region": region,
        "endpoints": endpoints,
        "zones": {node.id: node.az for node in settings.nodes},
        "checks_signatures": bool(settings.security.access_file),
        "data_directory": str(folder.path),
        "environment": environment,
    }
