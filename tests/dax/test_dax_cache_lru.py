"""The item cache and the query cache: TTLs, LRU eviction and the byte limit."""

import random

import pytest

from dax.cache.lru import ENTRY_OVERHEAD_BYTES, FOREVER, SHARD_BYTES, Caches, Lru

pytestmark = pytest.mark.unit


def cache_for(entries: int) -> Lru:
    """Holds this many entries with short keys and values."""
    return Lru(entries * (ENTRY_OVERHEAD_BYTES + 20), FOREVER)


def leased_caches() -> Caches:
    caches = Caches(10_000, 10_000)
    caches.set_ttls(item_ttl_ms=60_000, query_ttl_ms=60_000)
    caches.lease_until_s = FOREVER
    for key in (b"item", b"query"):
        caches.of(key).put(key, b"value", 0.0)
    return caches


def test_an_entry_expires_after_its_ttl_even_if_it_is_read() -> None:
    cache = Lru(bytes_max=10_000, ttl_s=5.0)
    cache.put(b"a", b"value", 100.0)
    assert cache.get(b"a", 104.9) == b"value"
    assert cache.stored_at_s(b"a") == 100.0
    assert cache.get(b"a", 105.0) is None
    assert (len(cache), cache.size_bytes, cache.evictions) == (0, 0, 0)


def test_empty_value_is_cached() -> None:
    cache = cache_for(1)
    cache.put(b"a", b"", 0.0)
    assert cache.get(b"a", 0.0) == b""


def test_the_least_recently_used_entry_is_evicted() -> None:
    cache = cache_for(2)
    cache.put(b"a", b"1", 0.0)
    cache.put(b"b", b"2", 0.0)
    cache.get(b"a", 0.0)
    cache.put(b"c", b"3", 0.0)
    assert [cache.get(key, 0.0) for key in (b"a", b"b", b"c")] == [b"1", None, b"3"]
    assert cache.evictions == 1


def test_oversized_value_drops_the_old_value_of_its_key_and_evicts_nothing_else() -> None:
    cache = cache_for(2)
    cache.put(b"a", b"1", 0.0)
    cache.put(b"b", b"2", 0.0)
    cache.put(b"a", bytes(cache.bytes_max), 0.0)
    assert [cache.get(key, 0.0) for key in (b"a", b"b")] == [None, b"2"]


def test_cache_size_stays_within_its_limit_and_is_zero_once_emptied() -> None:
    rng, cache = random.Random(1), Lru(bytes_max=4096, ttl_s=50.0)
    keys = [b"key %d" % number for number in range(30)]
    for now_s in range(2000):
        cache.put(rng.choice(keys), bytes(rng.randrange(1000)), now_s)
        cache.get(rng.choice(keys), now_s)
        assert 0 < cache.size_bytes <= cache.bytes_max
    for key in keys:
        cache.drop(key)
    assert (len(cache), cache.size_bytes) == (0, 0)


@pytest.mark.parametrize("size", [470, 471, 472, 950, 951, 400_000])
def test_value_stored_in_chunks_is_returned_intact(size: int) -> None:
    cache, value = Lru(bytes_max=1_000_000, ttl_s=5.0), random.Random(size).randbytes(size)
    cache.put(b"a", value, 100.0)
    assert (cache.get(b"a", 101.0), cache.stored_at_s(b"a")) == (value, 100.0)
    assert cache.get(b"a", 105.0) is None


def test_clear_empties_a_large_cache_immediately_and_frees_memory_incrementally() -> None:
    cache = Lru(4 * SHARD_BYTES, FOREVER)
    for number in range(1000):
        cache.put(b"%d" % number, b"", 0.0)
    assert (len(cache), cache.get(b"1", 0.0)) == (1000, b"")
    cache.clear()
    assert (len(cache), cache.size_bytes, cache.get(b"1", 0.0)) == (0, 0, None)
    assert cache.free_some()
    assert not all(cache.free_some() for _ in range(100))


def test_cache_stops_serving_hits_when_its_lease_expires() -> None:
    caches = leased_caches()
    caches.lease_until_s = 10.0
    assert caches.hit(b"item", 9.9) == b"value"
    assert caches.hit(b"item", 10.0) is None
    assert (caches.items.hits, caches.queries.hits) == (1, 0)


def test_new_ttls_apply_to_existing_entries_of_each_cache() -> None:
    caches = leased_caches()
    caches.set_ttls(item_ttl_ms=1000, query_ttl_ms=3000)
    assert [caches.hit(key, 2.0) for key in (b"item", b"query")] == [None, b"value"]


def test_a_ttl_of_zero_keeps_items_forever_and_turns_the_query_cache_off() -> None:
    caches = leased_caches()
    caches.set_ttls(item_ttl_ms=0, query_ttl_ms=0)
    caches.queries.put(b"query 2", b"value", 0.0)
    assert caches.hit(b"item", 1e9) == b"value"
    assert len(caches.queries) == 0
