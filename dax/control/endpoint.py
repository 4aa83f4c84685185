"""Parses, authorizes and dispatches the requests of the management API."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from access.callers import Caller, Need
from dax.control import cluster_api, group_api, refusals, tag_api
from dax.control.calls import Control, Handler, invalid_value
from dax.control.nodes import CacheNodes
from dynamo.arns import cache_arn
from runtime.json_type import Json
from runtime.threads import Threads
from services.jobs.cluster import Cluster
from services.jobs.json_endpoint import JsonService, parse_call

HANDLERS: Final[dict[str, Handler]] = {
    **cluster_api.HANDLERS,
    **group_api.HANDLERS,
    **tag_api.HANDLERS,
    **refusals.HANDLERS,
}
# A limit is needed because each name is authorized on the event loop.
_CLUSTER_NAMES_MAX: Final = 100

# Raises AccessDeniedException unless the caller has these permissions in this region.
Require = Callable[[Caller, Iterable[Need], str], None]


def _resources_of(region: str, operation: str, request: Json) -> list[str]:
    if operation == "DescribeClusters":
        names = request.get("ClusterNames") or ["*"]
    elif "ResourceName" in request:
        names = [tag_api.cluster_name_in(region, request["ResourceName"])]
    elif "ClusterName" in request:
        names = [request["ClusterName"]]
    else:
        return ["*"]
    return [cache_arn(region, name.lower()) for name in names]


async def run_operation(
    control: Control, require: Require, caller: Caller, region: str, operation: str, body: bytes
) -> Json:
    """Parse, authorize and run one operation, and return its response. Raises DynamoError."""
    request = await parse_call("dax", "DAX", HANDLERS, operation, body)
    if len(request.get("ClusterNames", ())) > _CLUSTER_NAMES_MAX:
        raise invalid_value(f"ClusterNames can have at most {_CLUSTER_NAMES_MAX} names.")
    require(caller, [Need(f"dax:{operation}", arn) for arn in _resources_of(region, operation, request)], region)
    return await HANDLERS[operation](control, region, request)


def control_of(cluster: Cluster, nodes: CacheNodes) -> Control:
    """Build the Control. Calls to cache nodes get their own threads, so a hung node cannot delay other work."""
    threads = Threads()
    return Control(
        cluster.settings, cluster.jobs, partial(threads.run, nodes.status), partial(threads.run, nodes.reload)
    )


def dax_service(cluster: Cluster) -> JsonService:
    control = control_of(cluster, CacheNodes(cluster.settings.dax, cluster.cluster_id, cluster.certificates))
    return JsonService(
        name="DAX",
        target_prefix=b"AmazonDAXV3.",
        internal_error_code="InternalFailure",
        run=partial(run_operation, control, cluster.authorizer.require),
    )
