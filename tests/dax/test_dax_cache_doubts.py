"""The keys that are not cached while a write with an unknown outcome may still take effect."""

import pytest

from dax.cache.doubts import DOUBT_S, KEY_BYTES_MAX, KEYS_MAX, Doubts

pytestmark = pytest.mark.unit


def test_key_is_uncacheable_for_a_fixed_time_after_a_write_with_unknown_outcome() -> None:
    doubts = Doubts()
    doubts.add([b"a", b"b"], now_s=100.0)
    doubts.add([b"a"], now_s=110.0)
    assert [doubts.has(key, 99.0 + DOUBT_S) for key in (b"a", b"b", b"c")] == [True, True, False]
    assert not doubts.has(b"b", 100.0 + DOUBT_S)
    assert doubts.listed(100.0 + DOUBT_S) == [b"a"]
    assert doubts.listed(110.0 + DOUBT_S) == []


def test_resolving_one_write_does_not_end_a_cache_wide_suspension() -> None:
    doubts = Doubts()
    doubts.add([b"a"], now_s=100.0)
    doubts.add_all(105.0)
    doubts.add_all(101.0)
    doubts.remove(b"a")
    assert doubts.has(b"a", 104.0)
    assert not doubts.has(b"a", 105.0)


@pytest.mark.parametrize(("count", "key_bytes"), [(KEYS_MAX, 4), (KEY_BYTES_MAX // 2048, 2048)], ids=["keys", "bytes"])
def test_all_keys_become_uncacheable_when_too_many_writes_have_unknown_outcomes(count: int, key_bytes: int) -> None:
    doubts = Doubts()
    keys = [number.to_bytes(key_bytes) for number in range(count)]
    doubts.add(keys, now_s=100.0)
    doubts.add(keys[:10], now_s=100.0)
    assert not doubts.has(b"other", 100.0)
    doubts.add([b"one more"], now_s=100.0)
    assert doubts.listed(100.0) == []
    assert doubts.has(b"other", 99.0 + DOUBT_S)
    assert not doubts.has(b"other", 100.0 + DOUBT_S)
