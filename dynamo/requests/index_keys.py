"""Validates the attributes of a written item against the keys and vectors of the table's indexes.

The router checks complete items, and the leader checks the result of an update. A key attribute may be missing, but if
present it must be valid for every index that uses it. As observed on DynamoDB, a wrong type is reported before an empty
or oversized value, and ties go to the index whose name sorts first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.indexes import IndexDefinition, IndexState, KeyFault
from dynamo.keys import KeyAttribute
from dynamo.limits import PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.values import Item

_InvalidKey = tuple[IndexDefinition, KeyAttribute, KeyFault]

_RANK: Final = {KeyFault.TYPE: 0, KeyFault.EMPTY: 1, KeyFault.TOO_LONG: 2}
_EMPTY_NOUN: Final = {"S": "string", "B": "binary", "N": "number"}


def check_index_keys(indexes: Iterable[IndexDefinition], item: Item) -> None:
    """Raise ValidationException if a canonical item that is being put has an invalid index key. Hot path."""
    found = _first_fault(indexes, item)
    if found is not None:
        raise _put_error(found, item)


def check_updated_index_keys(
    indexes: Iterable[IndexDefinition], new: Item, old: Item | None, literal_names: Collection[str] = ()
) -> None:
    """Raise ValidationException if an update from the canonical item `old` to `new` sets an invalid index key.

    Only changed attributes are checked, so an invalid value that predates its index does not block other updates.
    `literal_names` are the attributes whose new type is evident from the request (a value or an arithmetic result).
    Their type errors use PutItem's message.
    """
    changed = new if not old else {name: value for name, value in new.items() if old.get(name) != value}
    found = _first_fault(indexes, changed)
    if found is not None:
        raise _update_error(found, changed, literal_names)


def _first_fault(indexes: Iterable[IndexDefinition], item: Item) -> _InvalidKey | None:
    """Return the invalid key to report. Raises ValidationException at once for a value that a vector index rejects."""
    found: list[_InvalidKey] = []
    for index in indexes:
        if index.state is IndexState.DELETING:
            continue
        if index.vector is not None and (problem := index.vector.problem_in(item)):
            raise validation(f"One or more parameter values were invalid. {problem} IndexName: {index.name}")
        fault = index.fault_in(item)
        if fault is not None:
            found.append((index, *fault))
    return min(found, key=lambda each: (_RANK[each[2]], each[0].name)) if found else None


def _put_error(found: _InvalidKey, item: Item) -> DynamoError:
    index, attribute, fault = found
    if fault is KeyFault.EMPTY:
        return validation(
            "One or more parameter values are not valid. A value specified for a secondary index key is not supported. "
            f"The AttributeValue for a key attribute cannot contain an empty {_EMPTY_NOUN[attribute.type]} value. "
            f"IndexName: {index.name}, IndexKey: {attribute.name}"
        )
    if fault is KeyFault.TYPE:
        return _type_error(index, attribute, item)
    if attribute in index.partition:
        # DynamoDB's message also lacks the space after "of".
        return invalid_parameter(
            f"Size of hashkey has exceeded the maximum size limit of{PARTITION_KEY_BYTES_MAX} bytes"
        )
    return invalid_parameter(
        f"Aggregated size of all range keys has exceeded the size limit of {SORT_KEY_BYTES_MAX} bytes"
    )


def _update_error(found: _InvalidKey, changed: Item, literal_names: Collection[str]) -> DynamoError:
    index, attribute, fault = found
    if fault is KeyFault.EMPTY:
        return validation(
            "One or more parameter values are not valid. The update expression attempted to update a secondary index "
            "key to a value that is not supported. The AttributeValue for a key attribute cannot contain an empty "
            f"{_EMPTY_NOUN[attribute.type]} value."
        )
    if fault is KeyFault.TOO_LONG:
        return invalid_parameter(
            "The update expression attempted to update the secondary index key beyond allowed size limits."
        )
    if attribute.name in literal_names:
        return _type_error(index, attribute, changed)
    return validation("The update expression attempted to update the secondary index key to unsupported type")


def _type_error(index: IndexDefinition, attribute: KeyAttribute, item: Item) -> DynamoError:
    (actual,) = item[attribute.name]
    return invalid_parameter(
        f"Type mismatch for Index Key {attribute.name} Expected: {attribute.type} Actual: {actual} "
        f"IndexName: {index.name}"
    )
