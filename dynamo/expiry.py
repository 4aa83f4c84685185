"""Time to live: decides whether an item has expired.

The sweeper calls `may_be_expired` on every row, without decoding it. That check can give false positives but no false
negatives. The leader then calls `is_expired` on the latest item, so an item whose TTL was extended is kept.
"""

from decimal import Decimal, InvalidOperation
from typing import Final

import orjson

from dynamo.values import Item

# "Items with an expired timestamp greater than five years old are not deleted" (API guide, How it works: TTL).
EXPIRED_FOR_S_MAX: Final = 5 * 365 * 24 * 3600
# Canonical numbers are rarely longer than this. An item with a longer one has to be decoded.
_INSPECTED_NUMBER_BYTES_MAX: Final = 64


def is_expired(item: Item, attribute: str, now_s: int) -> bool:
    """Whether the attribute is a Number of epoch seconds that is before `now_s`, by at most five years."""
    value = item.get(attribute)
    text = value.get("N") if value is not None else None
    return text is not None and _is_expired_timestamp(text, now_s)


def _is_expired_timestamp(text: str, now_s: int) -> bool:
    # Most timestamps are whole seconds, so try int first.
    seconds: int | Decimal
    try:
        seconds = int(text)
    except ValueError:
        try:
            seconds = Decimal(text)
        except InvalidOperation:
            return False
    return now_s - EXPIRED_FOR_S_MAX <= seconds < now_s


def expiry_mark(attribute: str) -> bytes:
    """Return the bytes that precede the digits of this Number attribute in an item's JSON."""
    return orjson.dumps(attribute) + b':{"N":"'


def may_be_expired(record: bytes, mark: bytes, now_s: int) -> bool:
    """Return False if the record's item has certainly not expired. `mark` comes from `expiry_mark`.

    A nested map may have a member with the same name, so every occurrence of `mark` is checked.
    """
    begin = record.find(mark)
    while begin >= 0:
        begin += len(mark)
        end = record.find(b'"', begin, begin + _INSPECTED_NUMBER_BYTES_MAX)
        if end < 0 or _is_expired_timestamp(record[begin:end].decode(), now_s):
            return True
        begin = record.find(mark, end)
    return False
