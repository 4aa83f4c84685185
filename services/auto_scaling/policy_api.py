"""PutScalingPolicy and DeleteScalingPolicy. A target has one metric, and so at most one policy."""

from typing import Final

from dynamo.errors import validation
from router.operations.change_table import TableChange
from runtime.json_type import Json
from services.auto_scaling.calls import Handler, ScalingCall, not_found
from services.auto_scaling.changes import plan_target
from services.auto_scaling.descriptions import POLICY_TYPE, policy_arn
from services.auto_scaling.targets import CONFIGURATION, Address, Target
from services.global_tables.capacity import TARGET_PERCENT_MAX, TARGET_PERCENT_MIN

_OTHER_CONFIGURATIONS: Final = ("StepScalingPolicyConfiguration", "PredictiveScalingPolicyConfiguration")


async def put_scaling_policy(call: ScalingCall) -> Json:
    address, name = call.address(), call.request["PolicyName"]
    target, missing = call.find(address), not_found("No scalable target registered", address)
    call.require_change(address, target)
    configuration = _configuration(call.request, address)
    response: Json = {"Alarms": []}

    def plan(current: Target) -> TableChange | None:
        if not current.stored:
            raise missing
        if current.policy is None and "PolicyType" not in call.request:
            raise validation("PolicyType must be specified when creating a scaling policy")
        now_ms = call.cluster.clock.wall_ms()
        policy = (current.policy or {"PolicyName": name, "CreatedMs": now_ms}) | {CONFIGURATION: configuration}
        if policy["PolicyName"] != name:
            raise validation("Only one TargetTrackingScaling policy for a given metric specification is allowed.")
        response["PolicyARN"] = policy_arn(current, policy)
        return plan_target(current, current.stored | {"ScalingPolicies": [policy]}, now_ms)

    await call.change(target, plan, missing)
    return response


def _configuration(request: Json, address: Address) -> Json:
    """Validate the policy's configuration, and return it without the metric, which the dimension implies."""
    if request.get("PolicyType", POLICY_TYPE) != POLICY_TYPE or any(name in request for name in _OTHER_CONFIGURATIONS):
        raise validation(f"Scalable dimension {address.dimension} only supports the policy type {POLICY_TYPE}")
    if CONFIGURATION not in request:
        raise validation(f"{POLICY_TYPE} policy configuration must be specified")
    configuration: Json = dict(request[CONFIGURATION])
    if "CustomizedMetricSpecification" in configuration:
        raise validation(f"Scalable dimension {address.dimension} does not support CustomizedMetricSpecification.")
    metric = configuration.pop("PredefinedMetricSpecification", {})
    if metric.get("PredefinedMetricType") != address.metric:
        raise validation(
            f"Scalable dimension {address.dimension} only supports the following predefined metric types: "
            f"{address.metric}"
        )
    if "ResourceLabel" in metric:
        raise validation(f"A resource label cannot be specified for predefined metric type {address.metric}")
    if not TARGET_PERCENT_MIN <= configuration["TargetValue"] <= TARGET_PERCENT_MAX:
        raise validation(
            f"For target tracking scaling, target value must be between '{TARGET_PERCENT_MIN:.1f}' and "
            f"'{TARGET_PERCENT_MAX:.1f}' for predefined metric type {address.metric}, but was "
            f"'{float(configuration['TargetValue'])}'."
        )
    for name in ("ScaleOutCooldown", "ScaleInCooldown"):
        if configuration.get(name, 0) < 0:
            raise validation(f"{name} cannot be less than 0")
    return configuration


async def delete_scaling_policy(call: ScalingCall) -> Json:
    address, name = call.address(), call.request["PolicyName"]
    target, missing = call.find(address), not_found("No scaling policy found", address, f", policy name: {name}")
    call.require_change(address, target)

    def plan(current: Target) -> TableChange | None:
        if current.policy is None or current.policy["PolicyName"] != name:
            raise missing
        return plan_target(current, current.stored | {"ScalingPolicies": []}, call.cluster.clock.wall_ms())

    await call.change(target, plan, missing)
    return {}


HANDLERS: Final[dict[str, Handler]] = {
    "PutScalingPolicy": put_scaling_policy,
    "DeleteScalingPolicy": delete_scaling_policy,
}
