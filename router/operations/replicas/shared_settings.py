"""The settings that the replicas of a global table share. For each setting, the last writer wins.

`join_settings` is commutative, associative and idempotent, so regions that have exchanged their settings agree.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

import orjson

from dynamo.errors import limit_exceeded
from wire import catalog_pb2 as pb

# The setting with the keys and projection of a global index. Its value is None once the index is deleted.
DEFINITION: Final = "Definition"
# Counts deleted indexes too. They keep a tombstone, or a region that was offline would restore them.
INDEX_NAMES_MAX: Final = 500


class Key(NamedTuple):
    """Identifies a setting, with the same fields as SharedSetting."""

    index_name: str
    name: str
    member_id: int = 0


def join_settings(group: pb.GlobalTable, received: Iterable[pb.SharedSetting]) -> None:
    """Merge settings into `group`, keeping the newest value of each.

    Drops the settings of removed members, and of deleted indexes whose name has been reused.
    """
    by_age = sorted([*group.settings, *received], key=lambda one: (one.changed_at_ms, one.value_json))
    latest = {Key(one.index_name, one.name, one.member_id): one for one in by_age}
    gone = {member.id for member in group.members if member.state == pb.MEMBER_GONE}
    defined_ms = {one.index_name: one.changed_at_ms for one in by_age if one.name == DEFINITION}
    group.ClearField("settings")
    group.settings.extend(
        one
        for key, one in sorted(latest.items())
        if key.member_id not in gone and one.changed_at_ms >= defined_ms.get(key.index_name, 0)
    )


def share(group: pb.GlobalTable, values: Mapping[Key, Any], now_ms: int) -> None:
    """Store `values` as the global table's newest shared settings. Raises LimitExceededException.

    Their timestamp is later than that of every existing setting, even if this machine's clock is behind.
    """
    known = {one.index_name for one in group.settings}
    if len(known) > INDEX_NAMES_MAX and any(key.index_name not in known for key in values):
        raise limit_exceeded(
            f"Subscriber limit exceeded: A global table can have {INDEX_NAMES_MAX} index names, including those of "
            "deleted indexes. Reuse the name of a deleted index"
        )
    at_ms = max([now_ms, *(one.changed_at_ms + 1 for one in group.settings)])
    changed = [
        pb.SharedSetting(**key._asdict(), changed_at_ms=at_ms, value_json=orjson.dumps(value))
        for key, value in values.items()
    ]
    join_settings(group, changed)


def _compatible(definitions: Iterable[pb.SharedSetting]) -> Iterator[str]:
    """Yield the name of each index unless an earlier index gives one of its key attributes a different type.

    No item could satisfy both types.
    """
    types: dict[str, str] = {}
    for one in definitions:
        if (definition := orjson.loads(one.value_json)) is not None:
            keys = dict(definition["Partition"] + definition["Sort"])
            if all(types.get(name, letter) == letter for name, letter in keys.items()):
                types |= keys
                yield one.index_name


def settings_for(group: pb.GlobalTable, member_id: int, *, only_overrides: bool = False) -> dict[str, dict[str, Any]]:
    """Return a member's effective settings, keyed by global index name, with the table's own under ""."""
    # A null override is one that was removed.
    applicable = [one for one in group.settings if one.member_id in (0, member_id)]
    applicable = [one for one in applicable if not one.member_id or one.value_json != b"null"]
    applicable.sort(key=lambda one: (one.changed_at_ms, one.member_id))
    indexes = sorted(_compatible(one for one in reversed(applicable) if one.name == DEFINITION))
    found: dict[str, dict[str, Any]] = {name: {} for name in ("", *indexes)}
    for one in {(one.index_name, one.name): one for one in applicable}.values():
        if one.index_name in found and one.value_json != b"null" and (one.member_id or not only_overrides):
            found[one.index_name][one.name] = orjson.loads(one.value_json)
    return found
