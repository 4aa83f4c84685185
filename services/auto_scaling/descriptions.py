"""Formats targets, policies and activities for Application Auto Scaling responses. Pure."""

from typing import Final

from dynamo.arns import own_account, scaling_role_arn
from runtime.json_type import Json
from services.auto_scaling.targets import CONFIGURATION, NAMESPACE, Activity, Target

POLICY_TYPE: Final = "TargetTrackingScaling"
_SUSPENSIONS: Final = ("DynamicScalingInSuspended", "DynamicScalingOutSuspended", "ScheduledScalingSuspended")


def _identity(target: Target) -> Json:
    address = target.address
    return {"ServiceNamespace": NAMESPACE, "ResourceId": address.resource_id, "ScalableDimension": address.dimension}


def describe_target(target: Target) -> Json:
    return _identity(target) | {
        "MinCapacity": target.stored["MinimumUnits"],
        "MaxCapacity": target.stored["MaximumUnits"],
        "RoleARN": target.stored.get("AutoScalingRoleArn", scaling_role_arn()),
        "CreationTime": target.created_ms / 1000,
        "SuspendedState": dict.fromkeys(_SUSPENSIONS, False) | target.stored.get("SuspendedState", {}),
        "ScalableTargetARN": target.arn,
    }


def policy_arn(target: Target, policy: Json) -> str:
    return (
        f"arn:aws:autoscaling:{target.table.region}:{own_account()}:scalingPolicy:{target.uuid_of(target.created_ms)}:"
        f"resource/{NAMESPACE}/{target.address.resource_id}:policyName/{policy['PolicyName']}"
    )


def describe_policy(target: Target, policy: Json) -> Json:
    metric = {"PredefinedMetricSpecification": {"PredefinedMetricType": target.address.metric}}
    return _identity(target) | {
        "PolicyARN": policy_arn(target, policy),
        "PolicyName": policy["PolicyName"],
        "PolicyType": POLICY_TYPE,
        CONFIGURATION: policy[CONFIGURATION] | metric,
        "Alarms": [],
        "CreationTime": policy.get("CreatedMs", target.created_ms) / 1000,
    }


def describe_activity(target: Target, activity: Activity) -> Json:
    change = f"{target.address.kind.lower()} capacity units to {activity.after}."
    success = f"Successfully set {change} Change successfully fulfilled by dynamodb."
    return _identity(target) | {
        "ActivityId": str(target.uuid_of(*activity)),
        "Description": f"Setting {change}",
        "Cause": activity.cause,
        "StartTime": activity.at_ms / 1000,
        "EndTime": activity.at_ms / 1000,
        "StatusCode": "Failed" if activity.failure else "Successful",
        "StatusMessage": f"Failed to set {change} Reason: {activity.failure}" if activity.failure else success,
    }
