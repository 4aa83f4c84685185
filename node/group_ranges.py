"""Divides a store's keys into ranges of about one group each, so that it can be compacted in short steps.

Invariant: the ranges cover every key. A group that has left the node still has a range, because its children may keep
their rows under its prefix, and its deleted rows stay in the files until they are compacted.
"""

from __future__ import annotations

from itertools import pairwise

from node.storage import keyspace
from replication.ports import StoreReader
from replication.retirement import retired_groups, stored_groups


def group_ranges(store: StoreReader) -> list[tuple[bytes, bytes]]:
    """The ranges, for every column family except META."""
    starts = [keyspace.group_range(group_id)[0] for group_id in sorted(stored_groups(store) | retired_groups(store))]
    return list(pairwise([b"", *starts[1:], b"\xff"]))
