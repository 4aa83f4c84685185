"""Validates ExclusiveStartKey, and computes the range that a Query or Scan still has to read.

Invariant: errors are reported in the order recorded from DynamoDB (dynalite's test/query.js and test/scan.js), which
checks the conditions and the start key together, one attribute at a time.
"""

from binascii import a2b_base64
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from dynamo.errors import DynamoError, validation
from dynamo.indexes import IndexDefinition
from dynamo.keys import empty_key, partition_hash
from dynamo.queries.key_conditions import (
    KeyCondition,
    KeyConditions,
    SortCondition,
    bind_key_conditions,
)
from dynamo.queries.layout import KeyLayout
from dynamo.queries.ranges import KeyRange, range_of, require_key_value, segment_range, start_after
from dynamo.queries.selection import check_all_attributes
from dynamo.requests.index_keys import empty_index_key
from dynamo.values import AttributeValue, Item, canonical_item, compare_values
from dynamo.wording import TwoWordings, newer_text

_INVALID: Final = "The provided starting key is invalid"
_OUTSIDE: Final = "The provided starting key is outside query boundaries based on provided conditions"
_NO_MATCH: Final = "The provided starting key does not match the range key predicate"
# DynamoDB was recorded to use this message even when many rows match the condition.
_ONE_ROW: Final = "The query can return at most one row and cannot be restarted"
_NOTHING_FOLLOWS: Final = "The provided exclusive start key is invalid"

# For each operator, a test of the result (-1, 0 or 1) of comparing a value with the operand.
_ORDER_TESTS: Final[Mapping[str, Callable[[int], bool]]] = {
    "=": lambda order: order == 0,
    "<": lambda order: order < 0,
    "<=": lambda order: order <= 0,
    ">": lambda order: order > 0,
    ">=": lambda order: order >= 0,
}

# DynamoDB detects these errors while it deserialises the key, so their messages lack the "starting key" prefix.
_UNPREFIXED: Final = (
    "One or more parameter values were invalid: An number set",
    "One or more parameter values were invalid: Input collection",
    "Input collection",
    "The parameter cannot be converted",
    "Number overflow",
    "Number underflow",
    "Attempting to store more than",
)


def canonical_start_key(raw: object) -> Item:
    """Validate a request's ExclusiveStartKey and canonicalise it in place. This does not need the table.

    Raises SerializationException for wrong JSON types, and ValidationException for other errors.
    """
    try:
        return canonical_item(raw)
    except DynamoError as error:
        if error.code != "ValidationException" or error.message.startswith(_UNPREFIXED):
            raise
        raise TwoWordings(f"{_INVALID}: {error.message}", newer_text(error)) from error


def query_range(
    conditions: KeyConditions, layout: KeyLayout, start_key: Item | None = None, *, backward: bool = False
) -> KeyRange:
    """Return the range that a Query reads: the entries that match its key conditions and follow the start key.

    The range is within one partition, which the first 16 bytes of its `start` identify. Raises ValidationException for
    invalid conditions or an invalid start key, in DynamoDB's order.
    """
    condition = bind_key_conditions(conditions, layout, start_key)
    if start_key is None:
        return range_of(condition, layout)
    if any(attribute.type not in start_key.get(attribute.name, ()) for attribute in layout.table_key.attributes):
        raise validation(_INVALID)
    _check_not_empty(layout, start_key, None)
    entry_key = entry_key_of(layout, start_key)
    if layout.index is None and not layout.sort:
        # Without a sort key, a Query returns at most one row and never a LastEvaluatedKey, so no start key is valid.
        raise validation(_NOTHING_FOLLOWS)
    _check_within(condition, layout, start_key, backward=backward)
    return start_after(range_of(condition, layout), entry_key, backward=backward)


def scan_range(
    layout: KeyLayout,
    start_key: Item | None = None,
    *,
    segment: int | None = None,
    total_segments: int | None = None,
    select: str | None = None,
    indexes: Sequence[IndexDefinition] = (),
) -> KeyRange:
    """Return the range that a Scan reads across all partitions: its segment of the ring, after any start key.

    Raises ValidationException. `select` is validated here to match DynamoDB's order of errors: the start key's names
    and types come first, then an unsupported ALL_ATTRIBUTES, then the other checks of the start key. `indexes` are
    those of the table.
    """
    if start_key is not None:
        _check_names_and_types(layout, start_key)
    check_all_attributes(layout, select)
    scanned = KeyRange(b"", b"")
    if segment is not None and total_segments is not None:
        scanned = segment_range(segment, total_segments)
    if start_key is None:
        return scanned
    # DynamoDB blames an index whenever the table has one, even for the table's own key.
    _check_not_empty(layout, start_key, layout.index or next(iter(indexes), None))
    entry_key = entry_key_of(layout, start_key)
    ring_hash = partition_hash(entry_key)
    if ring_hash < scanned.start or (scanned.end and ring_hash >= scanned.end):
        raise _invalid(
            "Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct Segment. "
            f"TotalSegments: {total_segments} Segment: {segment}"
        )
    return start_after(scanned, entry_key, backward=False)


def _check_names_and_types(layout: KeyLayout, start_key: Item) -> None:
    """Check the attributes of a Scan's start key. For a table, `entry_key_of` checks their types later."""
    if start_key.keys() != set(layout.key_names):
        raise validation(_INVALID)
    if layout.index is not None and any(
        attribute.type not in start_key[attribute.name]
        for attribute in (*layout.attributes, *layout.table_key.attributes)
    ):
        raise validation(_INVALID)


def _check_not_empty(layout: KeyLayout, start_key: Item, blamed: IndexDefinition | None) -> None:
    for attribute in (*layout.attributes, *layout.table_key.attributes):
        if start_key[attribute.name].get(attribute.type) == "":
            raise empty_key(attribute) if blamed is None else empty_index_key(blamed, attribute)


def check_segments(segment: int | None, total_segments: int | None) -> None:
    """Validate the Segment and TotalSegments of a Scan. Raises ValidationException."""
    if segment is None and total_segments is None:
        return
    if total_segments is None:
        raise validation(
            "The TotalSegments parameter is required but was not present in the request when Segment parameter is "
            "present"
        )
    if segment is None:
        raise validation(
            "The Segment parameter is required but was not present in the request when parameter TotalSegments is "
            "present"
        )
    if segment >= total_segments:
        raise validation("The Segment parameter is zero-based and must be less than parameter TotalSegments")


def entry_key_of(layout: KeyLayout, start_key: Item) -> bytes:
    """Encode a start key as an entry key. The entry need not exist. Index attribute types must already be checked.

    Raises ValidationException if the table's key attributes do not match the schema, or a value is empty or too long.
    """
    table_key = layout.table_key
    try:
        item_key = table_key.item_key_of_key({name: start_key[name] for name in table_key.names if name in start_key})
        if layout.index is None:
            return item_key
        for attributes, partition in ((layout.partition, True), (layout.sort, False)):
            for attribute in attributes:
                require_key_value(attribute, start_key[attribute.name], partition=partition)
    except DynamoError as error:
        raise _invalid(error.message) from error
    entry_key = layout.index.entry_key(start_key, item_key)
    assert entry_key is not None, "every index attribute is there and fit to be a key"
    return entry_key


def _check_within(condition: KeyCondition, layout: KeyLayout, start_key: Item, *, backward: bool) -> None:
    """Check that the start key matches the key conditions and, for a table, is not the last key that could match.

    A page of a table never returns the last possible key as its LastEvaluatedKey (see node.evaluation.range_pages), so
    such a start key cannot come from an earlier page.
    """
    same_partition = all(
        start_key[attribute.name] == value
        for attribute, value in zip(layout.partition, condition.partition, strict=True)
    )
    if condition.sort is None:
        if not same_partition:
            raise validation(_OUTSIDE)
        return
    conditioned = len(condition.sort_equal)
    for attribute, value in zip(layout.sort, condition.sort_equal, strict=False):
        if start_key[attribute.name] != value:
            raise validation(_NO_MATCH)
    sort, value = condition.sort, start_key[layout.sort[conditioned].name]
    is_last = layout.index is None and value == _last_value(sort, backward=backward)
    if not _matches(value, sort) or (is_last and sort.operator in ("<=", ">=", "BETWEEN")):
        raise validation(_NO_MATCH)
    if not same_partition:
        raise validation(_ONE_ROW)
    if is_last:
        raise validation(_NOTHING_FOLLOWS if sort.operator == "=" else _OUTSIDE)


def _last_value(sort: SortCondition, *, backward: bool) -> AttributeValue | None:
    """Return the operand that is the condition's inclusive end in the read direction, or None if there is none."""
    if sort.operator in ("=", "BETWEEN"):
        return sort.values[0 if backward else -1]
    return sort.values[0] if sort.operator in ((">=", "begins_with") if backward else ("<=",)) else None


def _matches(value: AttributeValue, sort: SortCondition) -> bool:
    """Whether a sort key value, whose type has been checked, satisfies the condition."""
    first = sort.values[0]
    if sort.operator == "begins_with":
        if "S" in value:
            return str(value["S"]).startswith(first["S"])
        return a2b_base64(value["B"]).startswith(a2b_base64(first["B"]))
    order = compare_values(value, first)
    assert order is not None, "key values of one type can be compared"
    if sort.operator == "BETWEEN":
        to_last = compare_values(value, sort.values[1])
        return order >= 0 and to_last is not None and to_last <= 0
    return _ORDER_TESTS[sort.operator](order)


def _invalid(detail: str) -> DynamoError:
    return validation(f"{_INVALID}: {detail}")
