"""plaintext_search finds a secret in every encoding and compression format."""

import gzip
from base64 import b64encode
from compression import zstd
from pathlib import Path

import pytest
from plaintext_search import search

from node.storage.rocks import RocksStore
from replication.ports import Family

pytestmark = pytest.mark.integration

# Compression replaces the second half with a reference to the first.
SECRET = b"0123456789ab" * 2


def test_secret_is_found_in_encoded_and_compressed_files(tmp_path: Path) -> None:
    padded = SECRET + b" " * 500
    files = {f"base64-{shift}": b64encode(b"x" * shift + padded) for shift in range(3)}
    files |= {"hex": padded.hex().encode(), "gzip": gzip.compress(padded), "zstd": b"head" + zstd.compress(padded)}
    for name, data in (files | {"other": SECRET[:-1]}).items():
        assert SECRET not in data
        (tmp_path / name).write_bytes(data)
    assert search(tmp_path, {SECRET: "secret"}) == {"secret": set(map(Path, files))}


@pytest.mark.parametrize("family", [Family.DATA, Family.HISTORY], ids=["snappy", "lz4"])
def test_search_finds_plaintext_values_and_deleted_keys_in_compressed_sst_files(tmp_path: Path, family: Family) -> None:
    value, key = SECRET.upper(), SECRET
    store = RocksStore(tmp_path)
    for number in range(500):
        store.put(family, b"%04d" % number, b"-" * 300 + (value if number == 250 else b""))
    store.write_batch()
    store.compact(family, b"", b"z", rewrites_all=True)
    store.delete(family, b"0250" + key)
    store.write_batch()
    store.close()
    assert not any(value in path.read_bytes() for path in tmp_path.glob("*.sst"))
    found = search(tmp_path, {value: "value", key: "key"})
    assert all(".sst" in {path.suffix for path in found[label]} for label in ("value", "key"))
