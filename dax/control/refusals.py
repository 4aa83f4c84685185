"""The operations that cannot take effect, because cluster.yaml defines the cache nodes and there is no VPC."""

from functools import partial
from typing import Final

from dax.control.calls import INVALID_VALUE, Control, Handler, page_of, unsupported
from dax.control.cluster_api import require_cluster
from dynamo.errors import DynamoError
from runtime.json_type import Json

_RESIZE: Final = "the settings list the cache nodes. Stop the cluster, edit `dax.nodes` in cluster.yaml, and start it."
# By operation: why it is refused, and what to do instead.
ADVICE: Final = {
    "CreateCluster": "a router does not start processes. Run `trizone up --dax`, or add `dax:` to cluster.yaml.",
    "DeleteCluster": "a router does not stop processes. Run `trizone down`, and then `trizone up --no-dax`.",
    "IncreaseReplicationFactor": _RESIZE,
    "DecreaseReplicationFactor": _RESIZE,
    "RebootNode": "a router does not restart processes. Run `trizone stop NODE`, and then `trizone start NODE`.",
    "CreateSubnetGroup": "there is no VPC. Set the addresses of the cache nodes in `dax.nodes` in cluster.yaml.",
    "DescribeEvents": "cache nodes keep no list of events. Run `trizone logs NODE`, or open the console.",
}


async def _refuse(operation: str, control: Control, _region: str, request: Json) -> Json:
    """Raise the error for an unsupported operation. An invalid cluster or node name gets AWS's error instead."""
    dax = control.settings.dax
    if operation == "CreateCluster":
        if dax.nodes and request["ClusterName"].lower() == dax.name:
            raise DynamoError("ClusterAlreadyExistsFault", f"Cluster {dax.name} already exists.")
        if dax.nodes:
            message = f"Trizone runs one DAX cluster. Use {dax.name}, or rename it with `dax.name` in cluster.yaml."
            raise DynamoError("ClusterQuotaForCustomerExceededFault", message)
    elif "ClusterName" in request:
        require_cluster(control, request["ClusterName"])
    if "NodeId" in request and all(node.id != request["NodeId"] for node in dax.nodes):
        raise DynamoError("NodeNotFoundFault", f"Node {request['NodeId']} not found.")
    code = "SubnetNotAllowedFault" if operation == "CreateSubnetGroup" else INVALID_VALUE
    raise unsupported(operation, ADVICE[operation], code)


def _subnet_group_not_found(name: str) -> DynamoError:
    return DynamoError("SubnetGroupNotFoundFault", f"Subnet group {name} not found. Trizone has no subnet groups.")


async def _describe_subnet_groups(_control: Control, _region: str, request: Json) -> Json:
    if names := request.get("SubnetGroupNames"):
        raise _subnet_group_not_found(names[0])
    return page_of(request, "SubnetGroups", {})


async def _change_subnet_group(_control: Control, _region: str, request: Json) -> Json:
    raise _subnet_group_not_found(request["SubnetGroupName"])


HANDLERS: Final[dict[str, Handler]] = {
    **{operation: partial(_refuse, operation) for operation in ADVICE},
    "DescribeSubnetGroups": _describe_subnet_groups,
    "UpdateSubnetGroup": _change_subnet_group,
    "DeleteSubnetGroup": _change_subnet_group,
}
