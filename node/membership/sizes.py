"""Estimates the size of each replica from the store's list of table files, without reading any data. Pure.

Used to limit how much data a joining node receives, and for the progress of moves.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from node.storage import keyspace


class Size(NamedTuple):
    keys: int = 0
    # After compression.
    stored_bytes: int = 0


# The sizes of the given groups.
Sizes = Callable[[Sequence[int]], dict[int, Size]]


def estimate(files: Iterable[tuple[bytes, bytes, int, int]], groups: Sequence[int]) -> dict[int, Size]:
    """Divide each file (first key, last key, keys, bytes) equally among the groups whose keys it may contain."""
    sizes = dict.fromkeys(groups, Size())
    ranges = {group_id: keyspace.group_range(group_id) for group_id in groups}
    for first, last, keys, size_bytes in files:
        sharing = [group_id for group_id, (start, end) in ranges.items() if first < end and last >= start]
        for group_id in sharing:
            size = sizes[group_id]
            sizes[group_id] = Size(size.keys + keys // len(sharing), size.stored_bytes + size_bytes // len(sharing))
    return sizes
