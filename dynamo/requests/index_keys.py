"""Validates the attributes of a written item against the keys and vectors of the table's indexes.

The router checks complete items, and the leader checks the result of an update. A key attribute may be missing, but if
present it must be valid for every index that uses it. As observed on DynamoDB, a wrong type is reported before an empty
or oversized value, and ties go to the index whose name sorts first.
"""

from collections.abc import Collection, Iterable
from typing import Final

from dynamo.errors import DynamoError, invalid_parameter, validation
from dynamo.indexes import IndexDefinition, IndexKind, IndexState, KeyFault
from dynamo.keys import KeyAttribute
from dynamo.limits import ITEM_BYTES_MAX, LOCAL_INDEXES_MAX, PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.values import Item, item_size, value_size

_InvalidKey = tuple[IndexDefinition, KeyAttribute, KeyFault]

_RANK: Final = {KeyFault.TYPE: 0, KeyFault.EMPTY: 1, KeyFault.TOO_LONG: 2}
_EMPTY_NOUN: Final = {"S": "string", "B": "binary", "N": "number"}


def check_index_keys(indexes: Iterable[IndexDefinition], item: Item, size_bytes: int) -> None:
    """Raise ValidationException if a canonical item that is being put does not fit the indexes. Hot path."""
    found = _first_fault(indexes, item)
    if found is not None:
        raise _put_error(found, item)
    if is_too_large_with_entries(indexes, item, size_bytes):
        raise validation("Item size has exceeded the maximum allowed size")


def is_too_large_with_entries(indexes: Iterable[IndexDefinition], item: Item, size_bytes: int) -> bool:
    """Whether an item of this size and its entries in local indexes together exceed the limit on an item."""
    may_be_large = size_bytes * (1 + LOCAL_INDEXES_MAX) > ITEM_BYTES_MAX
    return may_be_large and size_with_entries(indexes, item, size_bytes) > ITEM_BYTES_MAX


def size_with_entries(indexes: Iterable[IndexDefinition], item: Item, size_bytes: int) -> int:
    entries = [index.projected(item) for index in indexes if index.kind is IndexKind.LOCAL and index.holds(item)]
    return size_bytes + sum(size_bytes if entry is item else item_size(entry) for entry in entries)


def check_updated_index_keys(
    indexes: Iterable[IndexDefinition], new: Item, old: Item | None, literal_names: Collection[str] = ()
) -> None:
    """Raise ValidationException if an update from the canonical item `old` to `new` sets an invalid index key.

    Only changed attributes are checked, so an invalid value that predates its index does not block other updates.
    `literal_names` are the attributes whose new type is evident from the request (a value or an arithmetic result).
    Their type and size errors use PutItem's message.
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


def empty_index_key(index: IndexDefinition, attribute: KeyAttribute) -> DynamoError:
    return validation(
        "One or more parameter values are not valid. A value specified for a secondary index key is not supported. "
        f"The AttributeValue for a key attribute cannot contain an empty {_EMPTY_NOUN[attribute.type]} value. "
        f"IndexName: {index.name}, IndexKey: {attribute.name}"
    )


def _put_error(found: _InvalidKey, item: Item) -> DynamoError:
    index, attribute, fault = found
    if fault is KeyFault.EMPTY:
        return empty_index_key(index, attribute)
    if fault is KeyFault.TYPE:
        return _type_error(index, attribute, item)
    return _size_error(index, attribute, item)


def _update_error(found: _InvalidKey, changed: Item, literal_names: Collection[str]) -> DynamoError:
    _, attribute, fault = found
    if fault is KeyFault.EMPTY:
        return validation(
            "One or more parameter values are not valid. The update expression attempted to update a secondary index "
            "key to a value that is not supported. The AttributeValue for a key attribute cannot contain an empty "
            f"{_EMPTY_NOUN[attribute.type]} value."
        )
    if attribute.name in literal_names:
        return _put_error(found, changed)
    if fault is KeyFault.TOO_LONG:
        return invalid_parameter(
            "The update expression attempted to update the secondary index key beyond allowed size limits."
        )
    return validation("The update expression attempted to update the secondary index key to unsupported type")


def _size_error(index: IndexDefinition, attribute: KeyAttribute, item: Item) -> DynamoError:
    bytes_max = PARTITION_KEY_BYTES_MAX if attribute in index.partition else SORT_KEY_BYTES_MAX
    return invalid_parameter(
        f"Size limit exceeded for Index Key {attribute.name} Actual Size: {value_size(item[attribute.name])} bytes "
        f"Max Size: {bytes_max} bytes IndexName: {index.name}"
    )


def _type_error(index: IndexDefinition, attribute: KeyAttribute, item: Item) -> DynamoError:
    (actual,) = item[attribute.name]
    return invalid_parameter(
        f"Type mismatch for Index Key {attribute.name} Expected: {attribute.type} Actual: {actual} "
        f"IndexName: {index.name}"
    )
