"""Measures the disk space that the same items take with and without encryption."""

import random
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from benchmarks.harness.cluster import CONFIG, Client, temporary_cluster
from benchmarks.load.requests import ITEMS_PER_BATCH, TABLE, key_name, values
from local.base.errors import CommandError
from local.base.signals import StopRequests
from node.storage.rocks import RocksStore
from replication.ports import Family

TEXT_CHARACTERS = 1000


def english_texts(count: int) -> list[str]:
    """Texts of random words from the README, which compress about as well as prose."""
    words, source = re.findall(r"[A-Za-z]+", CONFIG.with_name("README.md").read_text("utf-8")), random.Random(1)
    return [" ".join(source.choices(words, k=TEXT_CHARACTERS // 2))[:TEXT_CHARACTERS] for _ in range(count)]


ITEMS: dict[str, Callable[[int], list[str]]] = {"100 random characters": values, "1 KB of text": english_texts}


def stored_bytes(texts: list[str], parent: Path, stops: StopRequests, *, is_encrypted: bool) -> int:
    """Store the texts in a new cluster, compact it, and return the size of one node's table files of items."""
    with temporary_cluster(parent, "os", stops, lambda _: None, is_encrypted=is_encrypted) as target:
        assert target.folder is not None
        assert target.supervisor is not None
        client = Client(target, stops)
        client.create_table(TABLE)
        items = [{"pk": {"S": key_name(number)}, "value": {"S": text}} for number, text in enumerate(texts)]
        for start in range(0, len(items), ITEMS_PER_BATCH):
            puts = [{"PutRequest": {"Item": item}} for item in items[start : start + ITEMS_PER_BATCH]]
            status, response = client.call("BatchWriteItem", {"RequestItems": {TABLE: puts}})
            if status != 200 or response["UnprocessedItems"]:
                raise CommandError(f"BatchWriteItem failed with status {status}: {str(response)[:200]}")
        target.supervisor.stop_all()
        # A follower may have stopped before it applied the last batch.
        return max(_compacted_bytes(current.parent) for current in target.folder.path.rglob("CURRENT"))


def _compacted_bytes(folder: Path) -> int:
    store = RocksStore(folder)
    try:
        store.compact(Family.DATA, b"", b"\xff", rewrites_all=True)
        return int(store.property_text(Family.DATA, "live-sst-files-size"))
    finally:
        store.close()


def disk_ratios(count: int, parent: Path, stops: StopRequests) -> Iterator[str]:
    """Yield a result line for each kind of item."""
    for name, make_texts in ITEMS.items():
        texts = make_texts(count)
        plain, encrypted = (
            stored_bytes(texts, parent, stops, is_encrypted=encrypts) / count for encrypts in (False, True)
        )
        yield f"disk, {name}: {encrypted / plain:.2f} ({plain:.0f} to {encrypted:.0f} bytes per item and replica)"
