"""The keys of encrypted tables: keyed ring hashes, and global index entries without partition keys."""

from dataclasses import replace

import pytest

from dynamo.indexes import IndexDefinition, IndexKind
from dynamo.keys import KeyAttribute, KeySchema, partition_hash

pytestmark = pytest.mark.unit

SECRET = bytes(range(16))
SORT = KeyAttribute("s", "S")


@pytest.mark.parametrize(
    ("kind", "text"), [("S", "a"), ("S", "\x00\x01\x00"), ("B", "AAH/AA=="), ("N", "0"), ("N", "-1.5"), ("N", "100")]
)
def test_item_key_converts_between_plain_and_encrypted_table_formats(kind, text):
    public = KeySchema(KeyAttribute("p", kind), SORT)
    keyed = replace(public, hash_key=SECRET)
    item = {"p": {kind: text}, "s": {"S": "\x00\x01"}}
    public_key, keyed_key = public.item_key_of_item(item), keyed.item_key_of_item(item)
    assert partition_hash(public_key) != partition_hash(keyed_key)
    assert (keyed.rehashed(public_key), public.rehashed(keyed_key)) == (keyed_key, public_key)
    assert public.key_of_item_key(keyed_key) == item


@pytest.mark.parametrize("keeps_ring_hash", [False, True])
def test_encrypted_gsi_storage_keys_contain_no_plaintext_partition_keys(keeps_ring_hash):
    table = KeySchema(KeyAttribute("p", "S"), SORT)
    plain = IndexDefinition(2, "i", IndexKind.GLOBAL, table, (KeyAttribute("g", "S"),), (KeyAttribute("h", "S"),), None)
    keyed = replace(plain, hash_key=SECRET, keeps_ring_hash=keeps_ring_hash)
    rows = [(h, p, s) for h in "12" for p in ("secret-a", "secret-b") for s in "xy"]
    items = [{"g": {"S": "secret"}, "h": {"S": h}, "p": {"S": p}, "s": {"S": s}} for h, p, s in rows]
    keys = [keyed.entry_key(item, table.item_key_of_item(item)) for item in items]
    assert len(set(keys)) == len(items)
    assert not any(b"secret" in key for key in keys)
    assert max(keys[:4]) < min(keys[4:])
    public_hash = partition_hash(plain.entry_key(items[0], table.item_key_of_item(items[0])))
    assert (partition_hash(keys[0]) == public_hash) == keeps_ring_hash
