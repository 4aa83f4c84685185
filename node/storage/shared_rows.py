"""Reads and deletes one partition's share of the rows under a prefix that several partitions use.

The key of such a row is a *head* followed by a ring hash. The head is the prefix plus a table id, or the prefix plus a
token bucket. A share is therefore one key range for each head. An empty `end` stands for the end of the ring.
"""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from node.storage import keyspace
from replication.ports import Family, FrozenScan, Store


class Section(NamedTuple):
    """A key range of one column family in which every key is a head of `head_bytes` followed by a ring hash."""

    family: Family
    start: bytes
    end: bytes
    head_bytes: int


def tables_section(prefix: bytes) -> Section:
    """Return the section that holds items, index entries, collection sizes and item versions."""
    return Section(Family.DATA, prefix + keyspace.item_key(1, b""), keyspace.after(prefix), keyspace.ITEM_HEAD_BYTES)


def tokens_section(prefix: bytes) -> Section:
    start = prefix + keyspace.token_key(0, b"")
    return Section(Family.OUTBOX, start, prefix + keyspace.after(keyspace.TOKENS), len(start))


def span(head: bytes, first_hash: bytes, end: bytes) -> tuple[bytes, bytes]:
    """Return the range of the keys with the prefix `head` whose hashes are in [first_hash, end)."""
    return head + first_hash, head + end if end else keyspace.after(head)


def heads_in(scan: FrozenScan, section: Section) -> Iterator[bytes]:
    """Yield each distinct head (the part of a key before its ring hash) in the section, using one seek per head.

    The rows of all partitions are considered.
    """
    position = section.start
    while (first := next(scan(position, section.end), None)) is not None:
        head = first[0][: section.head_bytes]
        yield head
        position = keyspace.after(head)


def share_of(scan: FrozenScan, section: Section, first_hash: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the section's pairs whose hashes are in [first_hash, end)."""
    for head in heads_in(scan, section):
        yield from scan(*span(head, first_hash, end))


def delete_share(store: Store, prefix: bytes, first_hash: bytes, end: bytes) -> None:
    """Delete the rows with hashes in [first_hash, end). The pending write batch must not contain any of those rows."""
    for section in (tables_section(prefix), tokens_section(prefix)):
        for head in heads_in(partial(store.scan, section.family), section):
            store.delete_range(section.family, *span(head, first_hash, end))
