"""Turns the iterators of node.storage.rocks into generators of pairs."""

from collections.abc import Callable, Iterator
from typing import Any

from node.storage.errors import StoreError

Unreadable = Callable[[Exception], StoreError]


def walk(iterator: Any, end: bytes, unreadable: Unreadable) -> Iterator[tuple[bytes, bytes]]:
    # Bind the methods once, because a Query page calls each of them hundreds of times.
    valid, key_of, value_of, advance = iterator.valid, iterator.key, iterator.value, iterator.next
    try:
        while valid():
            key = key_of()
            if key >= end:
                return
            yield key, value_of()
            advance()
        # valid() is also false after a read error, which must not look like the end of the data.
        iterator.status()
    except Exception as error:
        raise unreadable(error) from error


def walk_back(iterator: Any, start: bytes, end: bytes, unreadable: Unreadable) -> Iterator[tuple[bytes, bytes]]:
    valid, key_of, value_of, retreat = iterator.valid, iterator.key, iterator.value, iterator.prev
    try:
        # seek_for_prev stops at `end` itself if that key exists, but the range excludes it.
        if valid() and key_of() >= end:
            retreat()
        while valid():
            key = key_of()
            if key < start:
                return
            yield key, value_of()
            retreat()
        iterator.status()
    except Exception as error:
        raise unreadable(error) from error
