"""Shard iterators are valid for 15 minutes, and only if unmodified."""

import pytest
from refusals import refused

from dynamo.streams.iterators import ShardIterator, decode_iterator, encode_iterator

pytestmark = pytest.mark.unit

ITERATOR = ShardIterator(
    "arn:table/T/stream/1", partition=3, shard_ms=1000, position=1000 << 16, place=7, skips_trimmed=True
)
TEXT = encode_iterator(ITERATOR, now_ms=0)


def test_an_iterator_expires_after_fifteen_minutes() -> None:
    assert decode_iterator(TEXT, now_ms=900_000) == ITERATOR
    with refused("ExpiredIteratorException"):
        decode_iterator(TEXT, now_ms=900_001)


@pytest.mark.parametrize("text", ["x", "||", "a|1|é", TEXT[1:], TEXT[:-8], TEXT + "|", TEXT.replace("|1|A", "|1|B")])
def test_malformed_or_modified_iterator_is_invalid(text: str) -> None:
    with refused("ValidationException", "Invalid ShardIterator"):
        decode_iterator(text, now_ms=0)
