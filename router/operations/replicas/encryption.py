"""What the replicas of a global table tell each other about encryption, as shared settings. Pure.

Invariants: once one member is encrypted, all have to be; each replica has a KMS key of its own region, or none.
"""

from __future__ import annotations

from typing import Any, Final

from router.operations.replicas.shared_settings import Key, settings_for
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

# For all members, and never taken back.
IS_ENCRYPTED: Final = "IsEncrypted"
# For one member: the ARN of the KMS key that it has to use. Empty or absent: the AWS owned key.
KEY_ARN: Final = "KmsKeyArn"
# For one member, and only set by that member: since when the KMS has refused its key.
INACCESSIBLE_SINCE_MS: Final = "InaccessibleSinceMs"


def founding_values(table: TableInfo, group: pb.GlobalTable) -> dict[Key, Any]:
    """What a table shares when it becomes the first member of `group`."""
    values = unshared_values(table, group)
    if table.key is not None and not group.is_legacy:
        values[Key("", KEY_ARN, group.own_id)] = table.key.arn
    return values


def unshared_values(table: TableInfo, group: pb.GlobalTable) -> dict[Key, Any]:
    """What has become true of this replica, and is not in `group` yet."""
    shared = settings_for(group, group.own_id)[""]
    values: dict[Key, Any] = {}
    if table.encryption != pb.NOT_ENCRYPTED and IS_ENCRYPTED not in shared:
        values[Key("", IS_ENCRYPTED)] = True
    since_ms = None if table.key_problem is None else table.key_problem.since_ms
    if since_ms != shared.get(INACCESSIBLE_SINCE_MS):
        values[Key("", INACCESSIBLE_SINCE_MS, group.own_id)] = since_ms
    return values


def is_encrypted(group: pb.GlobalTable) -> bool:
    """Whether every member has to encrypt the table's data."""
    return any(setting.name == IS_ENCRYPTED for setting in group.settings)


def key_arn_for(group: pb.GlobalTable, member_id: int) -> str:
    """The KMS key that a replica has to use; empty for the AWS owned key."""
    return str(settings_for(group, member_id)[""].get(KEY_ARN, ""))


def key_to_adopt(table: TableInfo) -> str | None:
    """The result of `key_arn_for` if this replica has another key and may change it; otherwise None."""
    group = table.global_table
    # The replicas of a legacy global table choose their keys independently.
    if group is None or group.is_legacy or table.key_problem is not None:
        return None
    wanted = key_arn_for(group, group.own_id)
    return None if wanted == ("" if table.key is None else table.key.arn) else wanted
