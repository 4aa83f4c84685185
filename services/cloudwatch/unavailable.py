"""Lists the AWS/DynamoDB metrics that a cluster does not keep, and explains why when one is requested. Pure."""

from typing import Final

from runtime.json_type import Json
from services.cloudwatch.metrics import AWS_NAMESPACE

NOT_KEPT: Final = (
    "AccountMaxReads",
    "AccountMaxTableLevelReads",
    "AccountMaxTableLevelWrites",
    "AccountMaxWrites",
    "AccountProvisionedReadCapacityUtilization",
    "AccountProvisionedWriteCapacityUtilization",
    "AgeOfOldestUnreplicatedRecord",
    "ConsumedChangeDataCaptureUnits",
    "FailedToReplicateRecordCount",
    "FaultInjectionServiceInducedErrors",
    "MaxProvisionedTableReadCapacityUtilization",
    "MaxProvisionedTableWriteCapacityUtilization",
    "OnDemandMaxReadRequestUnits",
    "OnDemandMaxWriteRequestUnits",
    "OnlineIndexConsumedWriteCapacity",
    "OnlineIndexPercentageProgress",
    "OnlineIndexThrottleEvents",
    "PendingReplicationCount",
    "ReplicationLatency",
    "ThrottledPutRecordCount",
    "TimeToLiveDeletedItemCount",
)


def why_unavailable(wanted: Json) -> str:
    """Return why Trizone lacks a metric that AWS has, or "" if Trizone has the metric or AWS lacks it too."""
    if wanted.get("Namespace") != AWS_NAMESPACE:
        return ""
    name = wanted["MetricName"]
    if name in NOT_KEPT:
        return f"Trizone does not keep the metric {name} of {AWS_NAMESPACE}."
    if name == "ConsumedWriteCapacityUnits" and any(one["Name"] == "Source" for one in wanted.get("Dimensions", ())):
        return f"Trizone does not keep the dimension Source of the metric {name}."
    return ""
