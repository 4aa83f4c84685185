"""The checks of UpdateTable that need only the request: required and conflicting members.

Invariant: messages and their order are DynamoDB's (from the dynalite test suite and public probes of the service).
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from dynamo.errors import DynamoError, invalid_parameter, limit_exceeded, validation
from dynamo.requests import throughput
from dynamo.requests.encryption import requested_key

_ACTIONS: Final = ("Update", "Create", "Delete")

SETTINGS_REPLICATION: Final = "GlobalTableSettingsReplicationMode"

# The members that request a change.
_CHANGES: Final = (
    *("ProvisionedThroughput", "BillingMode", "StreamSpecification", "GlobalSecondaryIndexUpdates"),
    *("SSESpecification", "DeletionProtectionEnabled", "TableClass", "OnDemandThroughput", "WarmThroughput"),
    *("ReplicaUpdates", "DisassociationProtectionEnabled", SETTINGS_REPLICATION, "VectorIndexUpdates"),
)
# Changes that cannot be combined with any other, with their names in the error message.
_EXCLUSIVE_CHANGES: Final = {
    "ReplicaUpdates": "Replica modification",
    "SSESpecification": "Server-Side Encryption modification",
    "TableClass": "TableClass modification",
    "DeletionProtectionEnabled": "DeletionProtection modification",
    "DisassociationProtectionEnabled": "DisassociationProtection modification",
}


def check_update_table(body: Mapping[str, Any]) -> None:
    """Raise ValidationException if the request is invalid regardless of the table's state."""
    # An empty structure or list is treated as absent.
    given = [name for name in _CHANGES if body.get(name) not in (None, {}, [])]
    if not given:
        raise validation(
            "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, GlobalSecondaryIndexUpdates or "
            "SSESpecification or ReplicaUpdates is required"
        )
    if body.get("GlobalSecondaryIndexUpdates") == []:
        raise invalid_parameter("List of GlobalSecondaryIndexUpdates is empty")
    if given != ["ReplicaUpdates"] and ("MultiRegionConsistency" in body or "GlobalTableWitnessUpdates" in body):
        raise invalid_parameter("Requests that modify replicas or witnesses must not also modify other fields")
    provisioned = body.get("ProvisionedThroughput")
    if provisioned is not None:
        if body.get("BillingMode") == throughput.PAY_PER_REQUEST:
            raise invalid_parameter("ProvisionedThroughput cannot be specified when BillingMode is PAY_PER_REQUEST")
        throughput.check_bounds(provisioned)
    _check_index_updates(body.get("GlobalSecondaryIndexUpdates", ()))
    _check_combination(given, online_actions(body))
    stream = body.get("StreamSpecification", {})
    if stream.get("StreamEnabled") and "StreamViewType" not in stream:
        raise invalid_parameter("If stream is being enabled then UpdateViewType is required")
    if not stream.get("StreamEnabled") and "StreamViewType" in stream:
        raise invalid_parameter("If stream is being disabled, then UpdateViewType must not be specified")
    if body.get(SETTINGS_REPLICATION) == "ENABLED_WITH_OVERRIDES":
        raise validation(
            f"Value 'ENABLED_WITH_OVERRIDES' at '{SETTINGS_REPLICATION}' failed to satisfy constraint: "
            "Only ENABLED and DISABLED settings replication are supported for a Regional Table."
        )
    requested_key(body.get("SSESpecification", {}))
    for update in body.get("VectorIndexUpdates", ()):
        if not update:
            raise invalid_parameter("One of VectorIndexUpdate.Create, VectorIndexUpdate.Delete must not be null")
        if len(update) > 1:
            raise invalid_parameter("Only one vector index action is allowed per VectorIndexUpdate object")


def action_of(update: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
    """Return the action (Update, Create or Delete) and the parameters of a validated GlobalSecondaryIndexUpdate."""
    return next((name, update[name]) for name in _ACTIONS if name in update)


def online_actions(body: Mapping[str, Any]) -> int:
    """Return the number of indexes that the request creates or deletes."""
    updates = [*body.get("GlobalSecondaryIndexUpdates", ()), *body.get("VectorIndexUpdates", ())]
    return sum("Create" in update or "Delete" in update for update in updates)


def online_index_limit() -> DynamoError:
    """Return the error for creating or deleting more than one index of a table at a time."""
    return limit_exceeded(
        "Subscriber limit exceeded: Only 1 online index can be created or deleted simultaneously per table"
    )


def _check_index_updates(updates: Sequence[Mapping[str, Any]]) -> None:
    names: set[str] = set()
    for update in updates:
        given = [name for name in _ACTIONS if name in update]
        if not given:
            raise invalid_parameter(
                "One of GlobalSecondaryIndexUpdate.Update, GlobalSecondaryIndexUpdate.Create, "
                "GlobalSecondaryIndexUpdate.Delete must not be null"
            )
        if len(given) > 1:
            raise invalid_parameter(
                "Only one global secondary index action is allowed per GlobalSecondaryIndexUpdate object"
            )
        name = update[given[0]]["IndexName"]
        if name in names:
            raise invalid_parameter(
                f"Only one global secondary index update per index is allowed simultaneously. Index: {name}"
            )
        names.add(name)
        if update.get("Update", {}).get("WarmThroughput") == {}:
            raise invalid_parameter(
                "WarmThroughput must have at least one of ReadUnitsPerSecond or WriteUnitsPerSecond specified for "
                f"index: {name}"
            )


def _check_combination(given: Sequence[str], online: int) -> None:
    for name, noun in _EXCLUSIVE_CHANGES.items():
        if name in given and len(given) > 1:
            raise invalid_parameter(f"{noun} must be the only operation in the request")
    if "WarmThroughput" in given and len(given) > 1:
        if online:
            raise invalid_parameter("Create global secondary index cannot be specified when updating WarmThroughput")
        raise invalid_parameter("WarmThroughput must be the only operation in the request")
    if "OnDemandThroughput" in given and not {*given} <= {"OnDemandThroughput", "BillingMode"}:
        raise invalid_parameter("OnDemandThroughput can only be combined with BillingMode in an UpdateTable request")
    if online and "ProvisionedThroughput" in given:
        raise invalid_parameter("You cannot create or delete index while updating table IOPS")
    if online and "StreamSpecification" in given:
        raise invalid_parameter("You cannot create or delete index while changing stream status")
