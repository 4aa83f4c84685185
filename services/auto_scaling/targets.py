"""Scalable targets, as they are stored in the settings of a table or global index. Pure.

A target has the fields of DynamoDB's AutoScalingSettingsDescription, because UpdateTableReplicaAutoScaling also writes
targets. A target may also have CreatedMs, SuspendedState and Tags, and its policy may have CreatedMs.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple
from uuid import NAMESPACE_URL, UUID, uuid5

from dynamo.arns import own_account
from dynamo.indexes import IndexDefinition, IndexState
from router.operations.table_description import index_settings
from router.operations.throughput_changes import SCALING, SCALING_ACTIVITIES
from runtime.json_type import Json
from topology.catalog.capacity import capacity_of
from topology.catalog.tables import DELETING, TableInfo

NAMESPACE: Final = "dynamodb"
CONFIGURATION: Final = "TargetTrackingScalingPolicyConfiguration"
_RESOURCE_ID: Final = re.compile(r"table/([\w.-]+)(?:/index/([\w.-]+))?", re.ASCII)
_DIMENSION: Final = re.compile(r"dynamodb:(table|index):(Read|Write)CapacityUnits")


class Address(NamedTuple):
    """Identifies a target by its parsed ResourceId and ScalableDimension."""

    table_name: str
    # Empty for the table itself.
    index_name: str
    # "Read" or "Write".
    kind: str

    @property
    def resource_id(self) -> str:
        return f"table/{self.table_name}" + (f"/index/{self.index_name}" if self.index_name else "")

    @property
    def dimension(self) -> str:
        return f"dynamodb:{'index' if self.index_name else 'table'}:{self.kind}CapacityUnits"

    @property
    def metric(self) -> str:
        return f"DynamoDB{self.kind}CapacityUtilization"


class Activity(NamedTuple):
    """One change of capacity, or an attempt that failed."""

    at_ms: int
    before: int
    after: int
    cause: str
    # Empty if it succeeded.
    failure: str = ""


@dataclass(frozen=True, slots=True)
class Target:
    """The read or write capacity of a table or global index, whether or not it is registered."""

    table: TableInfo
    index: IndexDefinition | None
    address: Address
    # Empty if the target is not registered. Must not be modified.
    stored: Json
    # Oldest first. Activities are kept after the target is deregistered.
    activities: tuple[Activity, ...]
    # 0 for an on-demand table.
    capacity: int

    @property
    def is_write(self) -> bool:
        return self.address.kind == "Write"

    @property
    def resource_number(self) -> int:
        """The id of the table or index, under which its consumption is counted."""
        return self.table.table_id if self.index is None else self.index.index_id

    @property
    def policy(self) -> Json | None:
        policies: list[Json] = self.stored.get("ScalingPolicies", [])
        return policies[0] if policies else None

    @property
    def created_ms(self) -> int:
        return int(self.stored.get("CreatedMs", self.table.created_at_ms))

    @property
    def arn(self) -> str:
        return target_arn(self.table.region, self.uuid_of(self.created_ms).hex)

    def uuid_of(self, *parts: object) -> UUID:
        return uuid5(NAMESPACE_URL, "/".join(map(str, (self.table.uuid, *self.address, *parts))))

    def within_range(self, units: int) -> int:
        return int(min(max(units, self.stored["MinimumUnits"]), self.stored["MaximumUnits"]))


def target_arn(region: str, target_id: str) -> str:
    return f"arn:aws:application-autoscaling:{region}:{own_account()}:scalable-target/{target_id}"


def parse_address(resource_id: str, dimension: str) -> Address | None:
    """Parse a ResourceId and a ScalableDimension. Returns None if either is malformed or only one names an index."""
    resource, scaled = _RESOURCE_ID.fullmatch(resource_id), _DIMENSION.fullmatch(dimension)
    if resource is None or scaled is None or bool(resource[2]) != (scaled[1] == "index"):
        return None
    return Address(resource[1], resource[2] or "", scaled[2])


def target_of(table: TableInfo, address: Address) -> Target | None:
    """Return the target at `address`, or None if its table or global index is missing or being deleted."""
    index = next((one for one in table.global_indexes if one.name == address.index_name), None)
    if table.state == DELETING or (address.index_name and (index is None or index.state is IndexState.DELETING)):
        return None
    settings, kind = table.settings if index is None else index_settings(index), address.kind
    activities = tuple(Activity(*one) for one in settings.get(SCALING_ACTIVITIES[kind], ()))
    capacity = capacity_of(table, index, is_write=kind == "Write").provisioned
    return Target(table, index, address, settings.get(SCALING[kind], {}), activities, capacity)


def targets_of(table: TableInfo) -> Iterator[Target]:
    """Yield the table's scalable targets that are registered or have scaling activities. Fast if there are none."""
    for name, encoded in (("", table.settings_json), *((one.name, one.settings_json) for one in table.indexes)):
        for kind in SCALING if b"Scaling" in encoded else ():
            target = target_of(table, Address(table.name, name, kind))
            if target is not None and (target.stored or target.activities):
                yield target
