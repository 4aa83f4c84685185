"""The Describe operations, with their filters and pages."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from dynamo.errors import DynamoError, validation
from runtime.json_type import Json
from runtime.pages import page_by_name
from services.auto_scaling.calls import Handler, ScalingCall
from services.auto_scaling.descriptions import describe_activity, describe_policy, describe_target
from services.auto_scaling.targets import Target

PAGE_ENTRIES_MAX: Final = 50
# Times are subtracted from this, so that the newest activity sorts first.
_END_OF_TIME_MS: Final = 10**15


async def describe_scalable_targets(call: ScalingCall) -> Json:
    targets = _matching(call, call.request.get("ResourceIds", []), "resource IDs")
    entries = {_position(one): partial(describe_target, one) for one in targets if one.stored}
    return _page(call.request, "ScalableTargets", entries)


async def describe_scaling_policies(call: ScalingCall) -> Json:
    names = call.request.get("PolicyNames")
    entries = {
        _position(target): partial(describe_policy, target, target.policy)
        for target in _of_resource(call)
        if target.policy is not None and (not names or target.policy["PolicyName"] in names)
    }
    return _page(call.request, "ScalingPolicies", entries)


async def describe_scaling_activities(call: ScalingCall) -> Json:
    entries = {
        f"{_END_OF_TIME_MS - one.at_ms:016} {one.after} {_position(target)}": partial(describe_activity, target, one)
        for target in _of_resource(call)
        for one in target.activities
    }
    return _page(call.request, "ScalingActivities", entries)


async def describe_scheduled_actions(call: ScalingCall) -> Json:
    _of_resource(call)
    return _page(call.request, "ScheduledActions", {})


def _of_resource(call: ScalingCall) -> list[Target]:
    resource_id = call.request.get("ResourceId")
    return _matching(call, [resource_id] if resource_id else [], "a resource ID")


def _matching(call: ScalingCall, resource_ids: list[str], filter_name: str) -> list[Target]:
    """Authorize the call, and return the targets that match its resource ids and dimension."""
    call.require("*")
    dimension = call.request.get("ScalableDimension")
    if dimension and not resource_ids:
        raise validation(f"Scalable dimension cannot be provided without {filter_name}.")
    return [
        target
        for target in call.targets()
        if (not resource_ids or target.address.resource_id in resource_ids)
        and dimension in (None, target.address.dimension)
    ]


def _position(target: Target) -> str:
    return f"{target.address.resource_id} {target.address.kind}"


def _page(request: Json, member: str, entries: Mapping[str, Callable[[], Json]]) -> Json:
    """Return one page. `entries` maps sort keys to callbacks, so that only the entries on the page are built."""
    size = min(request.get("MaxResults", PAGE_ENTRIES_MAX), PAGE_ENTRIES_MAX)
    if size < 1:
        raise validation("MaxResults cannot be less than 1")
    invalid = DynamoError("InvalidNextTokenException", "The NextToken value is not valid")
    page, token = page_by_name(entries, request.get("NextToken"), size, invalid)
    response: Json = {member: [describe() for describe in page]}
    return response | {"NextToken": token} if token else response


HANDLERS: Final[dict[str, Handler]] = {
    "DescribeScalableTargets": describe_scalable_targets,
    "DescribeScalingPolicies": describe_scaling_policies,
    "DescribeScalingActivities": describe_scaling_activities,
    "DescribeScheduledActions": describe_scheduled_actions,
}
