"""The shared settings that coordinate encryption among the replicas of a global table.

Once one member is encrypted, all must be. Each replica uses either a KMS key from its own region or none.
"""

from typing import Any, Final

from router.operations.replicas.shared_settings import Key, settings_for
from topology.catalog.tables import TableInfo
from wire import catalog_pb2 as pb

# Applies to all members, and is never unset.
IS_ENCRYPTED: Final = "IsEncrypted"
# Per member: the ARN of the KMS key that it must use. Empty or absent means the AWS owned key.
KEY_ARN: Final = "KmsKeyArn"
# Per member, and set only by that member: the time at which KMS started to reject its key.
INACCESSIBLE_SINCE_MS: Final = "InaccessibleSinceMs"


def founding_values(table: TableInfo, group: pb.GlobalTable) -> dict[Key, Any]:
    """Return the encryption settings that a table shares when it becomes the first member of `group`."""
    values = unshared_values(table, group)
    if table.key is not None and not group.is_legacy:
        values[Key("", KEY_ARN, group.own_id)] = table.key.arn
    return values


def unshared_values(table: TableInfo, group: pb.GlobalTable) -> dict[Key, Any]:
    """Return the settings for this replica's encryption state that are missing or outdated in `group`."""
    shared = settings_for(group, group.own_id)[""]
    values: dict[Key, Any] = {}
    if table.encryption != pb.NOT_ENCRYPTED and IS_ENCRYPTED not in shared:
        values[Key("", IS_ENCRYPTED)] = True
    since_ms = None if table.key_problem is None else table.key_problem.since_ms
    if since_ms != shared.get(INACCESSIBLE_SINCE_MS):
        values[Key("", INACCESSIBLE_SINCE_MS, group.own_id)] = since_ms
    return values


def is_encrypted(group: pb.GlobalTable) -> bool:
    return any(setting.name == IS_ENCRYPTED for setting in group.settings)


def key_arn_for(group: pb.GlobalTable, member_id: int) -> str:
    """Return the ARN of the KMS key that a replica must use, or "" for the AWS owned key."""
    return str(settings_for(group, member_id)[""].get(KEY_ARN, ""))


def key_to_adopt(table: TableInfo) -> str | None:
    """Return the key ARN that this replica must switch to ("" for the AWS owned key), or None to keep its key."""
    group = table.global_table
    # The replicas of a legacy global table choose their keys independently.
    if group is None or group.is_legacy or table.key_problem is not None:
        return None
    wanted = key_arn_for(group, group.own_id)
    return None if wanted == ("" if table.key is None else table.key.arn) else wanted
