"""The core control-plane operations, keyed by their DynamoDB names."""

from collections.abc import Callable
from typing import Any, Final

from router.operations.account import describe_endpoints, describe_limits
from router.operations.call import Call, Services
from router.operations.resource_policy import delete_resource_policy, get_resource_policy, put_resource_policy
from router.operations.tags import list_tags_of_resource, tag_resource, untag_resource
from router.operations.time_to_live import describe_time_to_live, update_time_to_live
from router.operations.update_table import update_table

CONTROL_OPERATIONS: Final[dict[str, Callable[[Services, Call, dict[str, Any]], None]]] = {
    "DeleteResourcePolicy": delete_resource_policy,
    "DescribeEndpoints": describe_endpoints,
    "DescribeLimits": describe_limits,
    "DescribeTimeToLive": describe_time_to_live,
    "GetResourcePolicy": get_resource_policy,
    "ListTagsOfResource": list_tags_of_resource,
    "PutResourcePolicy": put_resource_policy,
    "TagResource": tag_resource,
    "UntagResource": untag_resource,
    "UpdateTable": update_table,
    "UpdateTimeToLive": update_time_to_live,
}
