"""Capacity and auto scaling of replicas, as the two operations that set them for all regions say it. Pure.

Auto scaling is kept and described: capacity throttles nothing, so there is nothing to scale.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.requests import throughput
from router.operations.replicas.descriptions import member_status
from router.operations.replicas.rules import quoted
from router.operations.replicas.shared_settings import Key, settings_for, share
from router.operations.replicas.table_settings import following
from router.operations.table_description import LAST_ON_DEMAND_MS, billing_mode, describe
from services.global_tables.membership import group_of
from services.jobs.client import Json
from topology.members import replicas_of
from topology.tables import TableInfo
from wire import catalog_pb2 as pb

_READ_SCALING: Final = "ReadAutoScaling"
_WRITE_SCALING: Final = "WriteAutoScaling"
# The shared setting for each member of a request, which may have GlobalTable or Replica before its name.
_SETTINGS: Final = {
    "BillingMode": "BillingMode",
    "TableClass": "TableClass",
    "ProvisionedReadCapacityUnits": "ReadCapacityUnits",
    "ProvisionedWriteCapacityUnits": "WriteCapacityUnits",
    "ProvisionedReadCapacityAutoScalingUpdate": _READ_SCALING,
    "ProvisionedReadCapacityAutoScalingSettingsUpdate": _READ_SCALING,
    "ProvisionedWriteCapacityAutoScalingUpdate": _WRITE_SCALING,
    "ProvisionedWriteCapacityAutoScalingSettingsUpdate": _WRITE_SCALING,
}
_NEEDED: Final = ("MinimumUnits", "MaximumUnits", "ScalingPolicyUpdate")
TARGET_PERCENT_MIN: Final = 10
TARGET_PERCENT_MAX: Final = 90


class _Asked(NamedTuple):
    # None: of all regions.
    region: str | None
    index_name: str
    name: str
    value: Any


def _asked(part: Json, failed: str, region: str | None = None) -> Iterator[_Asked]:
    """Both requests are trees whose lists have an element for a region, or for an index."""
    region = part.get("RegionName", region)
    for member, value in part.items():
        if name := _SETTINGS.get(member.removeprefix("GlobalTable").removeprefix("Replica")):
            yield _Asked(region, part.get("IndexName", ""), name, value)
        elif isinstance(value, list):
            names = [one.get("RegionName", one.get("IndexName")) for one in value]
            if not all(names) or len(set(names)) < len(names):
                raise validation(f"{failed} because each element of {member} must have a unique name.")
            for one in value:
                yield from _asked(one, failed, region)


def set_capacity(group: pb.GlobalTable, name: str, request: Json, now_ms: int) -> None:
    """Put an UpdateTableReplicaAutoScaling or UpdateGlobalTableSettings into `group`. Raises DynamoError."""
    failed = f"Failed to update settings for global table with name: {quoted(name)}"
    shared, replicas = settings_for(group, 0), replicas_of(group)
    mode_before = billing_mode(shared[""])
    mode = request.get("GlobalTableBillingMode", mode_before)
    values: dict[Key, Any] = {}
    for one in _asked(request, failed):
        if one.region is not None and one.region not in replicas:
            raise _not_found(group, "Replica", f"{failed} because a replica does not exist in regions: [{one.region}].")
        if one.index_name not in shared:
            raise _not_found(group, "Index", f"{failed} because it has no global secondary index {one.index_name}.")
        key = Key(one.index_name, one.name, 0 if one.region is None else replicas[one.region].id)
        values[key] = _checked(one, mode, name, failed)
    if not values:
        raise validation(f"{failed} because at least one update parameter must be specified.")
    if mode != mode_before and mode == throughput.PAY_PER_REQUEST:
        values[Key("", LAST_ON_DEMAND_MS)] = now_ms
    elif mode != mode_before and Key("", "WriteCapacityUnits") not in values:
        raise invalid_parameter(
            "GlobalTableProvisionedWriteCapacityUnits must be specified when BillingMode is PROVISIONED"
        )
    share(group, values, now_ms)


def _not_found(group: pb.GlobalTable, what: str, message: str) -> DynamoError:
    return DynamoError(f"{what if group.is_legacy else 'Resource'}NotFoundException", message)


def _checked(asked: _Asked, mode: str, table_name: str, failed: str) -> Any:
    if asked.name in throughput.UNITS:
        throughput.check_table_throughput({asked.name: asked.value}, mode)
    if asked.name not in (_READ_SCALING, _WRITE_SCALING):
        return asked.value
    update = dict(asked.value)
    if update.pop("AutoScalingDisabled", False):
        if update:
            raise validation(
                f"{failed}: Parameters '{', '.join(update)}' must be left blank when disabling auto scaling."
            )
        return None
    if missing := [name for name in _NEEDED if name not in update]:
        raise validation(
            f"{failed}: Parameters '{', '.join(missing)}' are required unless auto scaling is being disabled."
        )
    if mode == throughput.PAY_PER_REQUEST:
        raise validation(
            f"{failed}: BillingMode is PayPerRequest. You must convert table's BillingMode to PROVISIONED to set "
            "auto scaling."
        )
    if update["MaximumUnits"] < update["MinimumUnits"]:
        raise validation(f"{failed}: Maximum capacity cannot be less than minimum capacity.")
    policy = update.pop("ScalingPolicyUpdate")
    target = policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"]
    if not TARGET_PERCENT_MIN <= target <= TARGET_PERCENT_MAX:
        raise validation(f"{failed}: TargetValue must be between {TARGET_PERCENT_MIN} and {TARGET_PERCENT_MAX}.")
    resource = f"table/{table_name}" + (f"/index/{asked.index_name}" if asked.index_name else "")
    default_name = f"DynamoDB{asked.name.removesuffix('AutoScaling')}CapacityUtilization:{resource}"
    return update | {"ScalingPolicies": [{"PolicyName": default_name, **policy}]}


def describe_capacity(table: TableInfo, now_ms: int) -> list[Json]:
    """For each replica its ReplicaAutoScalingDescription, or its ReplicaSettingsDescription in the older API."""
    group = group_of(table)
    indexes = describe(table, now_ms).get("GlobalSecondaryIndexes", ())
    statuses = {one["IndexName"]: one["IndexStatus"] for one in indexes}
    return [_replica(group, member, statuses) for member in replicas_of(group).values()]


def _replica(group: pb.GlobalTable, member: pb.Member, statuses: dict[str, str]) -> Json:
    shared = settings_for(group, member.id)

    def capacity(index_name: str) -> Json:
        units = following({}, shared, index_name).get("ProvisionedThroughput", {})
        shown: Json = {}
        for way, name in (("Read", _READ_SCALING), ("Write", _WRITE_SCALING)):
            scaling = shared[index_name].get(name, {"AutoScalingDisabled": True, "ScalingPolicies": []})
            shown[f"Provisioned{way}CapacityAutoScalingSettings"] = scaling
            if group.is_legacy:
                shown[f"Provisioned{way}CapacityUnits"] = units.get(f"{way}CapacityUnits", 0)
        return shown

    replica: Json = {"RegionName": member.region, "ReplicaStatus": member_status(member)}
    replica |= {f"Replica{name}": value for name, value in capacity("").items()}
    indexes = [
        {"IndexName": name, "IndexStatus": statuses.get(name, "CREATING"), **capacity(name)} for name in shared if name
    ]
    if not group.is_legacy:
        return replica | {"GlobalSecondaryIndexes": indexes}
    return replica | {
        "ReplicaBillingModeSummary": {"BillingMode": billing_mode(shared[""])},
        "ReplicaTableClassSummary": {"TableClass": shared[""].get("TableClass", "STANDARD")},
        "ReplicaGlobalSecondaryIndexSettings": indexes,
    }
