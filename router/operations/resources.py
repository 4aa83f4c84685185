"""Tables and streams identified by ResourceArn, for the operations on tags and resource policies.

Tags and policies are stored in the table's settings. A stream's are stored under STREAM_SETTINGS by its label, so every
stream starts with none and is independent of its table.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from dynamo.arns import account_of, own_account
from dynamo.errors import DynamoError, invalid_parameter, resource_not_found, validation
from router.operations.call import Call, Services
from router.operations.change_table import TableChange, change_table
from router.operations.streams.partitions import find_stream
from router.operations.tables import denied, find_any, one_account
from topology.catalog.tables import TableInfo

STREAM_SETTINGS: Final = "StreamSettings"

_ARN: Final = re.compile(r"arn:aws[a-z-]*:dynamodb:[^:]*:\d*:table/[a-zA-Z0-9_.-]{3,255}(?:/(stream|index)/.+)?")


@dataclass(frozen=True, slots=True)
class Resource:
    """A table, or one of its streams if `label` is not empty."""

    table: TableInfo
    label: str

    def setting(self, name: str) -> Any:
        return self._settings().get(name)

    def _settings(self) -> dict[str, Any]:
        settings = self.table.settings
        own: dict[str, Any] = settings.get(STREAM_SETTINGS, {}).get(self.label, {}) if self.label else settings
        return own

    def change(self, services: Services, name: str, value: Any) -> TableChange | None:
        """Return the change that sets a setting, or removes it if `value` is empty. None if nothing would change."""
        if (value or None) == (self.setting(name) or None):
            return None
        own = {key: kept for key, kept in self._settings().items() if key != name} | ({name: value} if value else {})
        if not self.label:
            return TableChange(settings=own)
        # Drops the settings of streams whose retention has ended. Labels sort by age.
        visible = [one for one in services.copy.streams.values() if not one.consumer]
        labels = [one.label for one in visible if one.table_id == self.table.table_id]
        oldest = min(labels, default="")
        streams = {label: one for label, one in self.table.settings.get(STREAM_SETTINGS, {}).items() if label >= oldest}
        return TableChange(settings=self.table.settings | {STREAM_SETTINGS: streams | {self.label: own}})


def find_resource(services: Services, call: Call, arn: str, not_found: DynamoError | None = None) -> Resource:
    """Look up a validated ARN. Raises ResourceNotFoundException (or `not_found`) or AccessDeniedException."""
    table_arn, label = split_resource_arn(arn)
    table = find_any(services, call, table_arn, not_found)
    if label and find_stream(services, call, arn, not_found).table_id != table.table_id:
        # The stream belongs to a deleted table of the same name.
        raise denied(call, not_found)
    return Resource(table, label)


def change_resource(
    services: Services,
    call: Call,
    arn: str,
    plan: Callable[[Resource], TableChange | None],
    render: Callable[[Resource, Resource], bytes],
    not_found: DynamoError | None = None,
) -> None:
    """Like `change_table`, but for the table or stream that a validated ARN identifies."""
    label = find_resource(services, call, arn, not_found).label
    change_table(
        services,
        call,
        split_resource_arn(arn)[0],
        lambda table: plan(Resource(table, label)),
        lambda before, after: render(Resource(before, label), Resource(after, label)),
        not_found,
    )


def check_tagged_arn(arn: str) -> None:
    """Raise the tag operations' ValidationException unless `arn` identifies a table or stream."""
    if _kind_of(arn) not in ("table", "stream"):
        raise validation(f"Invalid TableArn: Invalid ResourceArn provided as input {arn}")


def tagged_not_found(arn: str) -> DynamoError:
    return resource_not_found(f"Requested resource not found: ResourceArn: {arn} not found")


def check_policy_arn(arn: str) -> None:
    """Raise the policy operations' ValidationException unless `arn` identifies a table or stream of this account."""
    kind = _kind_of(arn)
    if kind == "index":
        raise invalid_parameter(
            f"Invalid resource arn provided, only table or stream is accepted. Provided resource arn: {arn}"
        )
    if arn.split(":")[2:3] != ["dynamodb"]:
        raise invalid_parameter(f"Invalid resource Arn: {arn}")
    if not kind:
        raise invalid_parameter(f"Provided Arn is not a DynamoDB resource arn: {arn}")
    if account_of(arn) not in ("", own_account()):
        raise validation(
            f"This action is only supported by accounts that match the resource owner’s account. {one_account()}"
        )


def _kind_of(arn: str) -> str:
    """Return "table", "stream", "index", or "" for any other ARN. Raises ValidationException if it is not an ARN."""
    if not arn.startswith("arn:"):
        raise invalid_parameter(f"ARNs must start with 'arn:': {arn}")
    parts = _ARN.fullmatch(arn)
    return (parts[1] or "table") if parts else ""


def split_resource_arn(arn: str) -> tuple[str, str]:
    """Return the table's ARN and the stream's label ("" for a table). A table may itself be named `stream`."""
    head, name, *stream = arn.split("/", 3)
    return f"{head}/{name}", stream[1] if stream else ""
