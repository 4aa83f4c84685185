"""The checks of UpdateTable's ReplicaUpdates, witnesses and consistency mode that need only the request.

Error messages are DynamoDB's where public probes of the service have recorded them.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from dynamo.errors import DynamoError, validation

# The number of regions that a strongly consistent table needs in addition to its own.
_STRONG_OTHER_REGIONS: Final = 2


@dataclass(frozen=True, slots=True)
class ReplicaUpdates:
    """The replica changes of one request. All have the same `action`: Create, Update, Delete or Disassociate."""

    action: str
    # The parameters of the action, by region.
    replicas: dict[str, dict[str, Any]]
    witnesses: list[str]
    # MultiRegionConsistency, or empty if it was not given.
    consistency: str

    @property
    def key_ids(self) -> dict[str, str]:
        """The KMS keys that the actions name, by region."""
        return {
            region: details["KMSMasterKeyId"]
            for region, details in self.replicas.items()
            if details.get("KMSMasterKeyId")
        }


def strong_consistency_error(what: str) -> DynamoError:
    """Return the error for something that a global table with strong consistency does not allow."""
    return validation(f"{what} for global tables with MultiRegionConsistency set to STRONG.")


def multiple_replica_actions_error() -> DynamoError:
    """Return the error for creating or deleting several replicas at once, which requires strong consistency."""
    return validation("Update table operation with more than one create or delete replica actions not allowed")


def actions_of(updates: Sequence[Mapping[str, Any]]) -> list[tuple[str, dict[str, Any]]]:
    """Flatten a list of updates into (action, parameters) pairs. Raises ValidationException if an update is empty."""
    if not all(updates):
        raise _no_actions()
    return [action for update in updates for action in update.items()]


def parse_replica_updates(body: Mapping[str, Any]) -> ReplicaUpdates:
    """Parse the ReplicaUpdates of an UpdateTable body that has passed model validation. Raises ValidationException."""
    replicas, witnesses = actions_of(body["ReplicaUpdates"]), actions_of(body.get("GlobalTableWitnessUpdates", ()))
    both = replicas + witnesses
    if len({action for action, _ in both}) > 1:
        raise validation("Update table operation with more than one type of replica actions not allowed.")
    if len({details["RegionName"] for _, details in both}) < len(both):
        raise validation("Cannot target multiple regions with the same action")
    action, consistency = both[0][0], body.get("MultiRegionConsistency", "")
    if consistency and action != "Create":
        raise validation("Only Replica Create actions are supported when MultiRegionConsistency parameter is provided.")
    if consistency == "STRONG":
        if len(both) != _STRONG_OTHER_REGIONS:
            raise strong_consistency_error("Unsupported replica count")
    elif action == "Create" and witnesses:
        raise validation(
            "MultiRegionConsistency must be set as STRONG when GlobalTableWitnessUpdates parameter is present."
        )
    elif action == "Create" and len(replicas) > 1:
        raise multiple_replica_actions_error()
    for _, details in replicas:
        _check_action(action, details)
    by_region = {details["RegionName"]: details for _, details in replicas}
    return ReplicaUpdates(action, by_region, [details["RegionName"] for _, details in witnesses], consistency)


def _check_action(action: str, details: Mapping[str, Any]) -> None:
    if action == "Update" and len(details) == 1:
        raise _no_actions()


def _no_actions() -> DynamoError:
    return validation("There are no actions specified in the Replica Update Action of the request.")
