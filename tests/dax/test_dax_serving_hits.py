"""The fast path serves exactly the plain getItem requests whose item is cached."""

import random

import pytest

from dax.cache.lru import Caches
from dax.protocol.reader import RequestReader
from dax.protocol.replies import item_reply
from dax.protocol.requests import decode_call, json_request
from dax.serving.hits import HitPath
from router.routing.catalog_copy import CatalogCopy
from testbed.harness import dax_raw as raw

pytestmark = pytest.mark.unit

ITEM = b"\x02\x01"


def path_with(table: str, key: bytes, checks: list[float] | None = None) -> HitPath:
    """One item is cached. Each permission lasts 10 s, and `checks` collects the times of the permission checks."""
    caches = Caches(1 << 20, 1 << 20)
    caches.lease_until_s = 100.0
    caches.items.put(b"i" + key, ITEM, 0.0)

    def permit(name: str, now_s: float) -> tuple[bytes, float] | None:
        if checks is not None:
            checks.append(now_s)
        return (b"i", now_s + 10) if name == table else None

    return HitPath(caches, CatalogCopy(), permit)


@pytest.mark.parametrize("table_length", [3, 23, 24, 255])
@pytest.mark.parametrize("key_length", [1, 23, 24, 255, 256, 3072])
@pytest.mark.parametrize("options", ["f6", "bfff", "bf0300ff", "bf02f40301ff"])
def test_cached_get_item_is_served_for_table_names_and_keys_of_any_length(
    table_length: int, key_length: int, options: str
) -> None:
    table, key = "t" * table_length, b"k" * key_length
    request = raw.get_item(table, key, bytes.fromhex(options))
    assert path_with(table, key).reply_to_bytes(request, 0.0) == item_reply(ITEM)


@pytest.mark.parametrize(
    "data",
    [
        pytest.param(raw.get_item("table", b"key", bytes.fromhex("bf02f5ff")), id="strong read"),
        pytest.param(raw.get_item("table", b"key", raw.items({0: raw.items([1, [[18, "a"]]])})), id="projection"),
        pytest.param(raw.get_item("table", b"other"), id="miss"),
        pytest.param(raw.get_item("other", b"key"), id="no permission"),
        pytest.param(raw.get_item("table", b"key") * 2, id="two requests"),
        pytest.param(raw.request(raw.DELETE_ITEM, b"table", b"key", None), id="another method"),
    ],
)
def test_fast_path_serves_only_a_simple_get_item_that_hits_the_cache(data: bytes) -> None:
    assert path_with("table", b"key").reply_to_bytes(data, 0.0) is None


def test_permissions_are_rechecked_periodically_on_cache_hits() -> None:
    checks: list[float] = []
    path, request = path_with("table", b"key", checks), raw.get_item("table", b"key")
    is_hit = [path.reply_to_bytes(request, now_s) is not None for now_s in (0.0, 9.0, 10.0, 100.0)]
    assert is_hit == [True, True, True, False]
    assert checks == [0.0, 10.0, 100.0]


def test_fast_path_agrees_with_the_full_parser_on_fuzzed_requests() -> None:
    rng, path, served = random.Random(35), path_with("table", b"key"), 0
    valid = raw.get_item("table", b"key", bytes.fromhex("bf02f40300ff"))
    for _ in range(50_000):
        at = rng.randrange(len(valid))
        data = valid[:at] + rng.randbytes(rng.randrange(3)) + valid[at + rng.choice((0, 1, 2, 99)) :]
        if path.reply_to_bytes(data, 0.0) is None or data == valid:
            continue
        reader = RequestReader()
        reader.feed(raw.hello() + data)
        reader.next_frame()
        frame = reader.next_frame()
        assert frame is not None
        assert not reader.buffered_bytes
        request = json_request(decode_call(frame), {"table": (("pk", "S"),)}, {})
        request.pop("ReturnConsumedCapacity", None)
        assert not request.pop("ConsistentRead", False)
        assert request == {"TableName": "table", "Key": {"pk": {"S": "key"}}}
        served += 1
    assert served
