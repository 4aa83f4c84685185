"""The settings that the replicas of a global table share. For each setting, the last writer wins.

`join_settings` is commutative, associative and idempotent, so regions that have exchanged their settings agree.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

import orjson

from dynamo.errors import limit_exceeded
from dynamo.limits import VECTOR_INDEXES_MAX
from dynamo.requests.throughput import PAY_PER_REQUEST
from wire import catalog_pb2 as pb

# The setting with the keys and projection of a global index. Its value is None once the index is deleted.
DEFINITION: Final = "Definition"
# The definition of a vector index. It is shared together with a DEFINITION of None, so a version without vector indexes
# passes it on but builds nothing. Any later DEFINITION of the same name removes it, in every version.
VECTOR_DEFINITION: Final = "VectorDefinition"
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


def _compatible(definitions: Iterable[pb.SharedSetting]) -> dict[str, dict[str, Any]]:
    """Return the definition of each index by name, unless an earlier one has that name or conflicts with it.

    Two indexes conflict if they give an attribute different types or dimensions, because no item could satisfy both.
    """
    types: dict[str, str | int] = {}
    found: dict[str, dict[str, Any]] = {}
    for one in definitions:
        if (definition := orjson.loads(one.value_json)) is not None and one.index_name not in found:
            keys = dict(definition["Partition"] + definition["Sort"])
            if vector := definition.get("Vector"):
                keys |= dict(vector["Schema"]) | {vector["Attribute"]: vector["Dimensions"]}
            if all(types.get(name, letter) == letter for name, letter in keys.items()):
                types |= keys
                found[one.index_name] = definition
    return found


def settings_for(group: pb.GlobalTable, member_id: int, *, only_overrides: bool = False) -> dict[str, dict[str, Any]]:
    """Return a member's effective settings, keyed by global secondary index name, with the table's own under ""."""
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


def vector_definitions(group: pb.GlobalTable) -> dict[str, dict[str, Any]]:
    """Return the definitions of the vector indexes that every replica should have, by name.

    Vector indexes yield to provisioned billing and to global secondary indexes, so that regions agree on those even if
    some run a version without vector indexes. Of two conflicting vector indexes, the later one wins.
    """
    vectors = [one for one in group.settings if one.name == VECTOR_DEFINITION]
    if not vectors or settings_for(group, 0)[""].get("BillingMode") != PAY_PER_REQUEST:
        return {}
    ranked = vectors + [one for one in group.settings if one.name == DEFINITION]
    ranked.sort(key=lambda one: (one.name == DEFINITION, one.changed_at_ms))
    found = [(name, one) for name, one in _compatible(reversed(ranked)).items() if "Vector" in one]
    # If concurrent additions exceed the limit, keep the oldest indexes, which clients may be using.
    return dict(found[::-1][:VECTOR_INDEXES_MAX])
