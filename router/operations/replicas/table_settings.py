"""Converts between a table's own settings and the settings that it shares with its replicas."""

from collections.abc import Mapping
from copy import deepcopy
from typing import Any, Final

import orjson

from dynamo.indexes import IndexDefinition, IndexKind, IndexState
from dynamo.keys import KeyAttribute
from dynamo.requests.indexes import IndexRequest
from dynamo.requests.throughput import PAY_PER_REQUEST, UNITS
from dynamo.vectors import VectorDefinition
from router.operations.index_messages import index_message
from router.operations.replicas.shared_settings import DEFINITION, VECTOR_DEFINITION, Key, share
from router.operations.table_description import (
    LAST_ON_DEMAND_MS,
    LAST_TABLE_CLASS_MS,
    PREVIOUS_TABLE_CLASS_MS,
    billing_mode,
    index_settings,
)
from router.operations.throughput_changes import SCALING, SCALING_ACTIVITIES, Settings, keep_warm_throughput
from topology.catalog.global_tables import own_member
from topology.catalog.tables import TableInfo, definition_of
from wire import catalog_pb2 as pb

_WHOLE: Final = (
    "BillingMode",
    LAST_ON_DEMAND_MS,
    "TableClass",
    LAST_TABLE_CLASS_MS,
    PREVIOUS_TABLE_CLASS_MS,
    "TimeToLive",
)
# These are shared field by field, because a replica can override its read capacity.
_STRUCTURES: Final = {
    "ProvisionedThroughput": UNITS,
    "OnDemandThroughput": ("MaxReadRequestUnits", "MaxWriteRequestUnits"),
    "WarmThroughput": ("ReadUnitsPerSecond", "WriteUnitsPerSecond"),
}
# Replicas adopt these like `_WHOLE`. Code that changes them must share them explicitly, under a `scaling_key`.
_SCALING: Final = (*SCALING.values(), *SCALING_ACTIVITIES.values())


def index_definition(index: IndexDefinition) -> Settings:
    """Return the keys, projection and vector of an index, which must match in every region."""
    return {
        "Partition": [[key.name, key.type] for key in index.partition],
        "Sort": [[key.name, key.type] for key in index.sort],
        "Projection": index_settings(index)["Projection"],
        **({} if index.vector is None else {"Vector": _encode_vector(index.vector)}),
    }


def _encode_vector(vector: VectorDefinition) -> Settings:
    return {
        "Attribute": vector.attribute,
        "Dimensions": vector.dimensions,
        "Distance": vector.distance,
        "Schema": [[key.name, key.type] for key in vector.schema],
        "HashName": vector.hash_name,
    }


def _decode_vector(vector: Settings) -> VectorDefinition:
    schema = tuple(KeyAttribute(*key) for key in vector["Schema"])
    return VectorDefinition(vector["Attribute"], vector["Dimensions"], vector["Distance"], schema, vector["HashName"])


def index_request(kind: IndexKind, name: str, definition: Settings, settings: Settings) -> IndexRequest:
    """Build an IndexRequest from the output of `index_definition`."""
    projection = definition["Projection"]
    return IndexRequest(
        name=name,
        kind=kind,
        partition=tuple(KeyAttribute(*key) for key in definition["Partition"]),
        sort=tuple(KeyAttribute(*key) for key in definition["Sort"]),
        projection=projection["ProjectionType"],
        included=tuple(projection.get("NonKeyAttributes", ())),
        settings={"Projection": projection, **settings},
        vector=_decode_vector(definition["Vector"]) if "Vector" in definition else None,
    )


def shared_index(shared: Mapping[str, Settings], name: str) -> pb.Index:
    """Build the catalog message for the global index `name`. `shared` is the result of `settings_for`."""
    return index_message(
        index_request(IndexKind.GLOBAL, name, shared[name][DEFINITION], with_shared_settings({}, shared, name))
    )


def shared_vector_indexes(definitions: Mapping[str, Settings]) -> list[pb.Index]:
    """Build the catalog messages for the result of `vector_definitions`."""
    return [index_message(index_request(IndexKind.GLOBAL, name, one, {})) for name, one in definitions.items()]


def _values(settings: Settings, index_name: str = "") -> dict[Key, Any]:
    values = {name: settings[name] for name in _WHOLE if name in settings}
    for structure in _STRUCTURES:
        values |= settings.get(structure, {})
    return {Key(index_name, name): value for name, value in values.items()}


def _index_values(index: IndexDefinition, settings: Settings | None = None) -> dict[Key, Any]:
    if index.vector is not None:
        return {Key(index.name, DEFINITION): None, Key(index.name, VECTOR_DEFINITION): index_definition(index)}
    return _values(settings or index_settings(index), index.name) | {
        Key(index.name, DEFINITION): index_definition(index)
    }


def values_of(table: TableInfo) -> dict[Key, Any]:
    """Return all shareable settings of a table and its global and vector indexes."""
    values = _values(table.settings)
    for index in (*table.global_indexes, *table.vector_indexes):
        if index.state is not IndexState.DELETING:
            values |= _index_values(index)
    return values


def scaling_key(index_name: str, name: str, member_id: int) -> Key:
    """Return the key of an auto scaling setting. Reads are scaled per replica, and writes for all replicas together."""
    return Key(index_name, name, member_id if name.startswith("Read") else 0)


def scaling_values(table: TableInfo, group: pb.GlobalTable) -> dict[Key, Any]:
    """Return the table's auto scaling settings that are shared with the other regions.

    The write settings apply to all replicas, so they are left out if this replica was copied from another one.
    """
    own = own_member(group)
    resources = {"": table.settings} | {index.name: index_settings(index) for index in table.global_indexes}
    values = {
        scaling_key(index_name, name, own.id): settings[name]
        for index_name, settings in resources.items()
        for name in _SCALING
        if name in settings
    }
    return {key: value for key, value in values.items() if key.member_id or not own.source_id}


def with_shared_change(table: TableInfo, group: pb.GlobalTable, change: pb.ChangeTable, now_ms: int) -> pb.GlobalTable:
    """Return a copy of `group` that records the settings modified by `change`. Raises LimitExceededException."""
    before = values_of(table)
    after = _values(orjson.loads(change.settings_json) if change.settings_json else table.settings)
    changed = {one.index_id: orjson.loads(one.settings_json) for one in change.index_settings}
    added = [definition_of(one, table.key_schema) for one in change.add_indexes]
    for index in (*table.global_indexes, *table.vector_indexes, *added):
        if index.state is not IndexState.DELETING and index.index_id not in change.delete_indexes:
            after |= _index_values(index, changed.get(index.index_id))
    # For a deleted index, only the tombstone of its definition is shared.
    kept = {"", *(key.index_name for key in after)}
    keys = [key for key in before | after if key.index_name in kept or key.name == DEFINITION]
    unchanged = {key for key in before.keys() & after.keys() if before[key] == after[key]}
    result = deepcopy(group)
    share(result, {key: after.get(key) for key in keys if key not in unchanged}, now_ms)
    return result


def with_shared_settings(settings: Settings, shared: Mapping[str, Settings], index_name: str = "") -> Settings:
    """Return the settings of a table or index, overwritten by `shared`, which is the result of `settings_for`."""
    values = shared[index_name]
    if billing_mode(shared[""]) == PAY_PER_REQUEST:
        unused = "ProvisionedThroughput"
    else:
        # An index has no units if one region added it while another switched to provisioned capacity.
        unused, values = "OnDemandThroughput", dict.fromkeys(UNITS, 1) | values
    whole = (*_WHOLE, *_SCALING)
    result = {name: value for name, value in settings.items() if name not in whole and name not in _STRUCTURES}
    result |= {name: values[name] for name in whole if name in values}
    for structure, names in _STRUCTURES.items():
        if structure != unused and (members := {name: values[name] for name in names if name in values}):
            result[structure] = members
    # A new table or index has no settings yet, and so no warm throughput to keep.
    return keep_warm_throughput(settings, result) if settings else result
