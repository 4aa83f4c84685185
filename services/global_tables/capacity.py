"""Parses and describes the capacity and auto scaling settings of a global table's replicas. Pure.

The auto scaling settings are the scalable targets of services.auto_scaling, which acts on them.
"""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from dynamo.arns import own_account, scaling_role_arn
from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.requests import throughput
from router.operations.replicas.descriptions import member_status
from router.operations.replicas.rules import quoted
from router.operations.replicas.shared_settings import Key, settings_for, share, vector_definitions
from router.operations.replicas.table_settings import with_shared_settings
from router.operations.table_description import LAST_ON_DEMAND_MS, billing_mode, describe
from router.operations.throughput_changes import SCALING
from runtime.json_type import Json
from services.global_tables.membership import group_of
from topology.catalog.global_tables import replicas_of
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

_READ_SCALING: Final = SCALING["Read"]
_WRITE_SCALING: Final = SCALING["Write"]
# The fields of a scalable target that only Application Auto Scaling sets and returns.
_HIDDEN_FIELDS: Final = ("CreatedMs", "SuspendedState", "Tags")
# Maps a request field, without its GlobalTable or Replica prefix, to the name of the shared setting.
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
_REQUIRED_FIELDS: Final = ("MinimumUnits", "MaximumUnits", "ScalingPolicyUpdate")
TARGET_PERCENT_MIN: Final = 10
TARGET_PERCENT_MAX: Final = 90


class _SettingUpdate(NamedTuple):
    # None: the setting applies to all regions.
    region: str | None
    index_name: str
    name: str
    value: Any


def _setting_updates(part: Json, failed: str, region: str | None = None) -> Iterator[_SettingUpdate]:
    """Yield every setting in a request, descending into its per-region and per-index lists."""
    region = part.get("RegionName", region)
    for member, value in part.items():
        if name := _SETTINGS.get(member.removeprefix("GlobalTable").removeprefix("Replica")):
            yield _SettingUpdate(region, part.get("IndexName", ""), name, value)
        elif isinstance(value, list):
            names = [one.get("RegionName", one.get("IndexName")) for one in value]
            if not all(names) or len(set(names)) < len(names):
                raise validation(f"{failed} because each element of {member} must have a unique name.")
            for one in value:
                yield from _setting_updates(one, failed, region)


def set_capacity(group: pb.GlobalTable, name: str, request: Json, now_ms: int) -> None:
    """Apply an UpdateTableReplicaAutoScaling or UpdateGlobalTableSettings request to `group`. Raises DynamoError."""
    failed = f"Failed to update settings for global table with name: {quoted(name)}"
    shared, replicas = settings_for(group, 0), replicas_of(group)
    mode_before = billing_mode(shared[""])
    mode = request.get("GlobalTableBillingMode", mode_before)
    if mode != throughput.PAY_PER_REQUEST and vector_definitions(group):
        raise invalid_parameter("Vector indexes are only supported for PAY_PER_REQUEST tables")
    values: dict[Key, Any] = {}
    for one in _setting_updates(request, failed):
        if one.region is not None and one.region not in replicas:
            raise _not_found(group, "Replica", f"{failed} because a replica does not exist in regions: [{one.region}].")
        if one.index_name not in shared:
            raise _not_found(group, "Index", f"{failed} because it has no global secondary index {one.index_name}.")
        key = Key(one.index_name, one.name, 0 if one.region is None else replicas[one.region].id)
        values[key] = _validated_value(one, mode, name, failed)
        if one.name in SCALING.values() and not group.is_legacy:
            _check_role(one.value.get("AutoScalingRoleArn", scaling_role_arn()))
    if not values:
        raise validation(f"{failed} because at least one update parameter must be specified.")
    if mode != mode_before and mode == throughput.PAY_PER_REQUEST:
        values[Key("", LAST_ON_DEMAND_MS)] = now_ms
    elif mode != mode_before and Key("", "WriteCapacityUnits") not in values:
        raise invalid_parameter(
            "GlobalTableProvisionedWriteCapacityUnits must be specified when BillingMode is PROVISIONED"
        )
    targets = {key: value for key, value in values.items() if key.name in SCALING.values() and value is not None}
    for key, target in targets.items():
        before = settings_for(group, key.member_id)[key.index_name]
        values |= _target_settings(key, target, before, values, now_ms)
    share(group, values, now_ms)


def _target_settings(key: Key, target: Json, before: Json, values: dict[Key, Any], now_ms: int) -> dict[Key, Any]:
    """Return the settings that register a target. As in RegisterScalableTarget, capacity is clamped to its range."""
    kept = {
        name: value for name, value in before.get(key.name, {"CreatedMs": now_ms}).items() if name in _HIDDEN_FIELDS
    }
    policies = [policy | {"CreatedMs": now_ms} for policy in target["ScalingPolicies"]]
    registered: dict[Key, Any] = {key: target | kept | {"ScalingPolicies": policies}}
    units_key = key._replace(name="ReadCapacityUnits" if key.name == _READ_SCALING else "WriteCapacityUnits")
    units: Any = values.get(units_key, before.get(units_key.name, 1))
    within = min(max(units, target["MinimumUnits"]), target["MaximumUnits"])
    return registered if within == units else registered | {units_key: within}


def _not_found(group: pb.GlobalTable, what: str, message: str) -> DynamoError:
    return DynamoError(f"{what if group.is_legacy else 'Resource'}NotFoundException", message)


def _check_role(arn: str) -> None:
    """Refuse any role but the service-linked one, which is the only role that DynamoDB may pass to auto scaling."""
    if arn.partition(":role/")[2] != scaling_role_arn().partition(":role/")[2]:
        raise validation(
            f"User: arn:aws:sts::{own_account()}:assumed-role/AWSServiceRoleForDynamoDBReplication/DynamoDB is not "
            f"authorized to perform: iam:PassRole on resource: {arn} because no identity-based policy allows the "
            "iam:PassRole action (Service: AWSApplicationAutoScaling; Status Code: 400; "
            "Error Code: AccessDeniedException; Request ID: null; Proxy: null)"
        )


def _validated_value(setting: _SettingUpdate, mode: str, table_name: str, failed: str) -> Any:
    if setting.name in throughput.UNITS:
        throughput.check_table_throughput({setting.name: setting.value}, mode)
    if setting.name not in (_READ_SCALING, _WRITE_SCALING):
        return setting.value
    update = dict(setting.value)
    if update.pop("AutoScalingDisabled", False):
        if update:
            raise validation(
                f"{failed}: Parameters '{', '.join(update)}' must be left blank when disabling auto scaling."
            )
        return None
    if missing := [name for name in _REQUIRED_FIELDS if name not in update]:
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
    throughput.check_bounds({f"{setting.name.removesuffix('AutoScaling')}CapacityUnits": update["MaximumUnits"]})
    policy = update.pop("ScalingPolicyUpdate")
    target = policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"]
    if not TARGET_PERCENT_MIN <= target <= TARGET_PERCENT_MAX:
        raise validation(f"{failed}: TargetValue must be between {TARGET_PERCENT_MIN} and {TARGET_PERCENT_MAX}.")
    resource = f"table/{table_name}" + (f"/index/{setting.index_name}" if setting.index_name else "")
    default_name = f"DynamoDB{setting.name.removesuffix('AutoScaling')}CapacityUtilization:{resource}"
    return update | {"ScalingPolicies": [{"PolicyName": default_name, **policy}]}


def describe_capacity(table: TableInfo, now_ms: int) -> list[Json]:
    """Return each replica's ReplicaAutoScalingDescription (ReplicaSettingsDescription for a legacy table)."""
    group = group_of(table)
    indexes = describe(table, now_ms).get("GlobalSecondaryIndexes", ())
    statuses = {one["IndexName"]: one["IndexStatus"] for one in indexes}
    return [_replica(group, member, statuses) for member in replicas_of(group).values()]


def _visible_fields(stored: Json) -> Json:
    return {name: value for name, value in stored.items() if name not in _HIDDEN_FIELDS}


def _replica(group: pb.GlobalTable, member: pb.Member, statuses: dict[str, str]) -> Json:
    shared = settings_for(group, member.id)

    def capacity(index_name: str) -> Json:
        units = with_shared_settings({}, shared, index_name).get("ProvisionedThroughput", {})
        shown: Json = {}
        for kind, name in SCALING.items():
            scaling = shared[index_name].get(name, {"AutoScalingDisabled": True, "ScalingPolicies": []})
            policies = {"ScalingPolicies": [_visible_fields(policy) for policy in scaling["ScalingPolicies"]]}
            role = {"AutoScalingRoleArn": scaling_role_arn()} if name in shared[index_name] else {}
            shown[f"Provisioned{kind}CapacityAutoScalingSettings"] = role | _visible_fields(scaling) | policies
            if group.is_legacy:
                shown[f"Provisioned{kind}CapacityUnits"] = units.get(f"{kind}CapacityUnits", 0)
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
