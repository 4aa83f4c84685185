"""The operations that describe and update the cache cluster. Its nodes are those of cluster.yaml."""

import re
from dataclasses import replace
from typing import Final

from dax.control.calls import Control, Handler, checked_description, invalid_value, page_of, unsupported
from dax.control.group_api import existing_group
from dax.control.nodes import Replies
from dax.control.parameters import Configuration, change_configuration, read_configuration
from dynamo.arns import cache_arn, own_account
from dynamo.errors import DynamoError
from runtime.json_type import Json
from topology.base.addresses import split_address
from topology.settings.cluster import ClusterSettings
from topology.settings.dax import CacheNodeSettings
from wire.dax_pb2 import DaxStatus

_NODE_TYPE: Final = "dax.trizone"
_TIME_OF_WEEK: Final = "(sun|mon|tue|wed|thu|fri|sat):([01][0-9]|2[0-3]):[0-5][0-9]"
_is_window: Final = re.compile(f"{_TIME_OF_WEEK}-{_TIME_OF_WEEK}").fullmatch


def require_cluster(control: Control, name: str) -> None:
    """Raises DynamoError unless the cache cluster has this name. As on AWS, case is ignored."""
    dax = control.settings.dax
    if not dax.nodes:
        raise DynamoError("ClusterNotFoundFault", f"Cluster {name} not found. To start one, run `trizone up --dax`.")
    if name.lower() != dax.name:
        raise DynamoError("ClusterNotFoundFault", f"Cluster {name} not found. The cluster's name is {dax.name}.")


def _endpoint(settings: ClusterSettings, node: CacheNodeSettings) -> Json:
    host, port = split_address(node.client_address)
    return {"Address": host, "Port": port, "URL": settings.dax_endpoint_of(node)}


def _description(settings: ClusterSettings, region: str, configuration: Configuration, replies: Replies) -> Json:
    dax, ttls = settings.dax, configuration.ttls(settings.dax)
    running = {node_id: reply for node_id, reply in replies.items() if isinstance(reply, DaxStatus)}
    in_sync = {node_id for node_id, one in running.items() if (one.items.ttl_ms, one.queries.ttl_ms) == ttls}
    # Clients discover the other nodes through this endpoint, so prefer a running node.
    discovery = _endpoint(settings, next((node for node in dax.nodes if node.id in running), dax.nodes[0]))
    optional = {
        "Description": configuration.description,
        "PreferredMaintenanceWindow": configuration.maintenance_window,
        "IamRoleArn": dax.role and f"arn:aws:iam::{own_account()}:role/{dax.role}",
    }
    return {
        "ClusterName": dax.name,
        "ClusterArn": cache_arn(region, dax.name),
        "TotalNodes": len(dax.nodes),
        "ActiveNodes": len(running),
        "NodeType": _NODE_TYPE,
        "Status": "available" if running else "unavailable",
        "ClusterDiscoveryEndpoint": discovery,
        "Nodes": [
            {
                "NodeId": node.id,
                "Endpoint": _endpoint(settings, node),
                "AvailabilityZone": node.az,
                "NodeStatus": "available" if node.id in running else "unavailable",
                "ParameterGroupStatus": "in-sync" if node.id in in_sync else "applying",
            }
            for node in dax.nodes
        ],
        "SecurityGroups": [],
        "ParameterGroup": {
            "ParameterGroupName": configuration.group_in_use,
            "ParameterApplyStatus": "in-sync" if len(in_sync) == len(running) else "applying",
            "NodeIdsToReboot": [],
        },
        # Cache nodes write no items to disk.
        "SSEDescription": {"Status": "DISABLED"},
        "ClusterEndpointEncryptionType": "TLS" if settings.security.certificates else "NONE",
        "NetworkType": "ipv6" if ":" in discovery["Address"] else "ipv4",
        **{member: value for member, value in optional.items() if value},
    }


async def describe_clusters(control: Control, region: str, request: Json) -> Json:
    for name in request.get("ClusterNames", ()):
        require_cluster(control, name)
    settings, clusters = control.settings, {}
    if settings.dax.nodes:
        configuration = await read_configuration(control.jobs)
        clusters[settings.dax.name] = _description(settings, region, configuration, await control.status())
    return page_of(request, "Clusters", clusters)


def _check_update(request: Json) -> None:
    if request.get("SecurityGroupIds"):
        raise unsupported("SecurityGroupIds", "there is no VPC. Restrict access with policies or a firewall.")
    if request.get("NotificationTopicArn") or request.get("NotificationTopicStatus", "inactive") != "inactive":
        raise unsupported("A notification topic", "there is no SNS. Alert on the metrics of the cache nodes.")
    if (window := request.get("PreferredMaintenanceWindow")) and not _is_window(window.lower()):
        raise invalid_value("PreferredMaintenanceWindow must have the format ddd:hh24:mi-ddd:hh24:mi.")
    if request.keys() == {"ClusterName"}:
        raise DynamoError("InvalidParameterCombinationException", "No modifications were requested.")


async def update_cluster(control: Control, region: str, request: Json) -> Json:
    require_cluster(control, request["ClusterName"])
    _check_update(request)

    def update(before: Configuration) -> Configuration:
        return replace(
            before,
            group_in_use=existing_group(before, request.get("ParameterGroupName", before.group_in_use)),
            description=checked_description(request.get("Description", before.description)),
            maintenance_window=request.get("PreferredMaintenanceWindow", before.maintenance_window).lower(),
        )

    changed = await change_configuration(control.jobs, update)
    return {"Cluster": _description(control.settings, region, changed, await control.reload())}


HANDLERS: Final[dict[str, Handler]] = {"DescribeClusters": describe_clusters, "UpdateCluster": update_cluster}
