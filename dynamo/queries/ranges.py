"""Converts key conditions, scan segments and page positions into the byte ranges that nodes read.

Invariant: a range contains exactly the entries that match the condition, so nodes never inspect key values. Ranges do
not include the table or index id that prefixes stored keys.
"""

from binascii import a2b_base64
from typing import Final, NamedTuple

from dynamo.errors import invalid_parameter
from dynamo.indexes import KeyFault, key_fault
from dynamo.keys import PARTITION_HASH_BYTES, KeyAttribute, KeySchema, delimited, empty_key, escape
from dynamo.limits import PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX
from dynamo.numbers import sort_bytes
from dynamo.queries.key_conditions import KeyCondition, SortCondition
from dynamo.queries.layout import KeyLayout
from dynamo.values import AttributeValue

_RING_SIZE: Final = 1 << (8 * PARTITION_HASH_BYTES)


class KeyRange(NamedTuple):
    """The keys from `start` (inclusive) to `end` (exclusive). An empty `end` means that there is no upper bound."""

    start: bytes
    end: bytes

    @property
    def is_empty(self) -> bool:
        return bool(self.end) and self.start >= self.end


def prefix_end(prefix: bytes) -> bytes:
    """Return the smallest key that is greater than every key with this prefix, or b"" if there is none."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes((kept[-1] + 1,)) if kept else b""


def range_of(condition: KeyCondition, layout: KeyLayout) -> KeyRange:
    """Return the range of entries that match a condition. The first 16 bytes of its `start` identify the partition.

    Raises ValidationException for a key value that is empty or too long.
    """
    prefix = _partition_prefix(condition.partition, layout)
    for attribute, value in zip(layout.sort, condition.sort_equal, strict=False):
        prefix += _delimited_sort(attribute, value)
    sort = condition.sort
    if sort is not None:
        attribute = layout.sort[len(condition.sort_equal)]
        if layout.index is None:
            return _raw_range(prefix, attribute, sort)
        return _delimited_range(prefix, attribute, sort)
    if layout.index is None and not layout.sort:
        return KeyRange(prefix, prefix + b"\x00")
    return KeyRange(prefix, prefix_end(prefix))


def start_after(key_range: KeyRange, entry_key: bytes, *, backward: bool) -> KeyRange:
    """Return the part of a range that remains to be read after `entry_key`, the last entry of the previous page."""
    if backward:
        end = entry_key if not key_range.end or entry_key < key_range.end else key_range.end
        return KeyRange(key_range.start, end)
    return KeyRange(max(key_range.start, entry_key + b"\x00"), key_range.end)


def segment_range(segment: int, total: int) -> KeyRange:
    """Return the range of the hash ring for one segment of a parallel Scan. Segments have no gaps or overlaps."""
    start = -(-_RING_SIZE * segment // total)
    end = -(-_RING_SIZE * (segment + 1) // total)
    return KeyRange(
        start.to_bytes(PARTITION_HASH_BYTES, "big") if segment else b"",
        end.to_bytes(PARTITION_HASH_BYTES, "big") if end < _RING_SIZE else b"",
    )


def require_key_value(attribute: KeyAttribute, value: AttributeValue, *, partition: bool) -> None:
    """Raise ValidationException, with PutItem's messages, if a key value of the right type is empty or too long."""
    fault = key_fault(attribute, value, PARTITION_KEY_BYTES_MAX if partition else SORT_KEY_BYTES_MAX)
    if fault is KeyFault.EMPTY:
        raise empty_key(attribute)
    if fault is KeyFault.TOO_LONG and partition:
        # DynamoDB's message also lacks the space after "of".
        raise invalid_parameter(
            f"Size of hashkey has exceeded the maximum size limit of{PARTITION_KEY_BYTES_MAX} bytes"
        )
    if fault is KeyFault.TOO_LONG:
        raise invalid_parameter(
            f"Aggregated size of all range keys has exceeded the size limit of {SORT_KEY_BYTES_MAX} bytes"
        )


def _partition_prefix(values: tuple[AttributeValue, ...], layout: KeyLayout) -> bytes:
    """Return the key prefix shared by all entries with these partition key values."""
    if layout.index is None or not layout.is_global:
        attribute = layout.table_key.partition
        return KeySchema(attribute, None, layout.table_key.hash_key).item_key_of_key({attribute.name: values[0]})
    encoded = b""
    for attribute, value in zip(layout.partition, values, strict=True):
        require_key_value(attribute, value, partition=True)
        encoded += delimited(attribute.type, value[attribute.type])
    return layout.index.global_prefix(encoded)


def _delimited_sort(attribute: KeyAttribute, value: AttributeValue) -> bytes:
    require_key_value(attribute, value, partition=False)
    return delimited(attribute.type, value[attribute.type])


def _raw(attribute: KeyAttribute, value: AttributeValue) -> bytes:
    text: str = value[attribute.type]
    if attribute.type == "N":
        return sort_bytes(text)
    return text.encode() if attribute.type == "S" else a2b_base64(text)


def _raw_range(prefix: bytes, attribute: KeyAttribute, sort: SortCondition) -> KeyRange:
    """Return the range for a sort condition on a table. Keys end with the sort key, so key + 0x00 is the next key."""
    for value in sort.values:
        require_key_value(attribute, value, partition=False)
    low = prefix + _raw(attribute, sort.values[0])
    if sort.operator == "begins_with":
        return KeyRange(low, prefix_end(low))
    high = prefix + _raw(attribute, sort.values[-1])
    return _comparison_range(prefix, sort.operator, low, low + b"\x00", high + b"\x00")


def _delimited_range(prefix: bytes, attribute: KeyAttribute, sort: SortCondition) -> KeyRange:
    """Return the range for a sort condition on an index, where each sort value is a prefix of its entries' keys."""
    if sort.operator == "begins_with":
        require_key_value(attribute, sort.values[0], partition=False)
        begin = prefix + escape(_raw(attribute, sort.values[0]))
        return KeyRange(begin, prefix_end(begin))
    low = prefix + _delimited_sort(attribute, sort.values[0])
    high = prefix + _delimited_sort(attribute, sort.values[-1])
    return _comparison_range(prefix, sort.operator, low, prefix_end(low), prefix_end(high))


def _comparison_range(prefix: bytes, operator: str, low: bytes, after_low: bytes, after_high: bytes) -> KeyRange:
    """Return the range for a comparison or a BETWEEN.

    Keys whose sort value equals the first operand span [`low`, `after_low`). `after_high` is the corresponding end for
    the last operand.
    """
    if operator == "<":
        return KeyRange(prefix, low)
    if operator == "<=":
        return KeyRange(prefix, after_low)
    if operator == ">":
        return KeyRange(after_low, prefix_end(prefix))
    if operator == ">=":
        return KeyRange(low, prefix_end(prefix))
    return KeyRange(low, after_high)
