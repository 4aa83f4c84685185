"""RegisterScalableTarget, DeregisterScalableTarget and the three operations on tags."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from dynamo.errors import DynamoError, validation
from dynamo.limits import CAPACITY_UNITS_MAX
from router.operations.change_table import TableChange
from runtime.json_type import Json
from services.auto_scaling.calls import Handler, ScalingCall, not_found
from services.auto_scaling.changes import plan_target
from services.auto_scaling.targets import Target
from services.auto_scaling.tracking import Decision

TAGS_MAX: Final = 50
_STORED_NAMES: Final = {"MinCapacity": "MinimumUnits", "MaxCapacity": "MaximumUnits", "RoleARN": "AutoScalingRoleArn"}


async def register_scalable_target(call: ScalingCall) -> Json:
    """Create or update a target, and move the capacity into its range."""
    address, request = call.address(), call.request
    target = call.find(address)
    call.require_change(address, target)
    table = call.cluster.copy.tables.find(call.region, address.table_name)
    if table is not None and table.index(address.index_name) in table.vector_indexes:
        raise validation("Validation failed for scalable target. Reason: A vector index is not scalable.")
    for member, name in (("MinCapacity", "Minimum"), ("MaxCapacity", "Maximum")):
        if request.get(member, 1) < 1:
            raise validation(f"{name} capacity cannot be less than 1")
        if request.get(member, 1) > CAPACITY_UNITS_MAX:
            raise validation(f"{name} capacity cannot be greater than {CAPACITY_UNITS_MAX}")
    response: Json = {}

    def plan(current: Target) -> TableChange | None:
        now_ms = call.cluster.clock.wall_ms()
        registered = replace(current, stored=_registered(current, request, now_ms))
        response["ScalableTargetARN"] = registered.arn
        units, decision = registered.within_range(current.capacity), None
        if units != current.capacity:
            bound = "minimum" if units > current.capacity else "maximum"
            decision = Decision(units, f"{bound} capacity was set to {units}")
        return plan_target(current, registered.stored, now_ms, decision)

    kind = "index" if address.index_name else "table"
    await call.change(target, plan, validation(f"DynamoDB {kind} does not exist: {address.resource_id}"))
    return response


def _registered(target: Target, request: Json, now_ms: int) -> Json:
    """Return the target's stored form after a RegisterScalableTarget request. Omitted fields are unchanged."""
    if not target.capacity:
        raise validation("Validation failed for scalable target. Reason: PAY_PER_REQUEST table mode is not scalable.")
    stored: Json = dict(target.stored or {"CreatedMs": now_ms, "ScalingPolicies": []})
    stored |= {name: request[member] for member, name in _STORED_NAMES.items() if member in request}
    if "MinimumUnits" not in stored or "MaximumUnits" not in stored:
        raise validation("Minimum and maximum capacity must be specified when registering a new scalable target")
    if stored["MaximumUnits"] < stored["MinimumUnits"]:
        raise validation("Maximum capacity cannot be less than minimum capacity")
    if "SuspendedState" in request:
        stored["SuspendedState"] = stored.get("SuspendedState", {}) | request["SuspendedState"]
    if not request.get("Tags"):
        return stored
    # Allow tags on a global table's existing write target, which another region may have just registered.
    if target.stored and not (target.is_write and target.table.global_table is not None):
        raise validation(
            "The scalable target that you tried to tag already exists. To update tags on an existing scalable target, "
            "use the TagResource API."
        )
    return stored | {"Tags": _with_tags(stored.get("Tags", {}), request["Tags"])}


async def deregister_scalable_target(call: ScalingCall) -> Json:
    address = call.address()
    target, missing = call.find(address), not_found("No scalable target found", address)
    call.require_change(address, target)

    def plan(current: Target) -> TableChange | None:
        if not current.stored:
            raise missing
        return plan_target(current, {}, call.cluster.clock.wall_ms())

    await call.change(target, plan, missing)
    return {}


async def list_tags_for_resource(call: ScalingCall) -> Json:
    return {"Tags": _by_arn(call).stored.get("Tags", {})}


async def tag_resource(call: ScalingCall) -> Json:
    return await _change_tags(call, lambda tags: _with_tags(tags, call.request["Tags"]))


async def untag_resource(call: ScalingCall) -> Json:
    def without(tags: Json) -> Json:
        _check_keys(call.request["TagKeys"])
        return {key: value for key, value in tags.items() if key not in call.request["TagKeys"]}

    return await _change_tags(call, without)


def _with_tags(tags: Json, added: Json) -> Json:
    _check_keys(added)
    if len(tags | added) > TAGS_MAX:
        raise validation(f"The resultant tag set must not have more than {TAGS_MAX} user tags.")
    return tags | added


def _check_keys(keys: Iterable[str]) -> None:
    if any(key.lower().startswith("aws:") for key in keys):
        raise validation("Caller is an end user and not allowed to mutate system tags")


def _unknown_arn(call: ScalingCall) -> DynamoError:
    return DynamoError("ResourceNotFoundException", f"No scalable target found for {call.request['ResourceARN']}")


def _by_arn(call: ScalingCall) -> Target:
    arn = call.request["ResourceARN"]
    target = next((one for one in call.targets() if one.stored and one.arn == arn), None)
    call.require(arn, target)
    if target is None:
        raise _unknown_arn(call)
    return target


async def _change_tags(call: ScalingCall, edit: Callable[[Json], Json]) -> Json:
    target, missing = _by_arn(call), _unknown_arn(call)

    def plan(current: Target) -> TableChange | None:
        if not current.stored or current.arn != target.arn:
            raise missing
        stored = current.stored | {"Tags": edit(current.stored.get("Tags", {}))}
        return plan_target(current, stored, call.cluster.clock.wall_ms())

    await call.change(target, plan, missing)
    return {}


HANDLERS: Final[dict[str, Handler]] = {
    "RegisterScalableTarget": register_scalable_target,
    "DeregisterScalableTarget": deregister_scalable_target,
    "ListTagsForResource": list_tags_for_resource,
    "TagResource": tag_resource,
    "UntagResource": untag_resource,
}
