"""Tracks the reads and writes in progress on the leader, to decide which results may be cached. Pure.

Invariant: a ticket is clean for a key only if no other write of that key, and no flush, overlapped it. The table then
still has the value that the ticket's holder read or wrote, unless a write bypassed the cache.
"""

from collections.abc import Container, Iterable
from dataclasses import dataclass
from typing import Final

_OVERLAPPED: Final = -1


@dataclass(slots=True)
class _Key:
    tickets: int = 0
    writes: int = 0
    writes_begun: int = 0


@dataclass(frozen=True, slots=True)
class Ticket:
    is_write: bool
    # By key: how many writes of it had begun when the ticket was issued.
    writes_begun: dict[bytes, int]
    flushes: int


class Tickets:
    def __init__(self) -> None:
        self._keys: dict[bytes, _Key] = {}
        self._flushes = 0

    def issue(self, keys: Iterable[bytes], *, is_write: bool, doubted: Container[bytes] = ()) -> Ticket:
        """Issue a ticket for a read or a write of `keys`.

        An earlier write may still change the `doubted` keys, so the ticket never allows their values to be cached.
        """
        writes_begun = {}
        for key in dict.fromkeys(keys):
            state = self._keys.setdefault(key, _Key())
            state.writes_begun += is_write
            writes_begun[key] = _OVERLAPPED if state.writes or key in doubted else state.writes_begun
            state.writes += is_write
            state.tickets += 1
        return Ticket(is_write, writes_begun, self._flushes)

    def close(self, ticket: Ticket) -> set[bytes]:
        """Close a ticket. Return those of its keys that no other write and no flush touched while it was open."""
        clean = set()
        for key, writes_begun in ticket.writes_begun.items():
            state = self._keys[key]
            if state.writes_begun == writes_begun and ticket.flushes == self._flushes:
                clean.add(key)
            state.writes -= ticket.is_write
            state.tickets -= 1
            if not state.tickets:
                del self._keys[key]
        return clean

    def flush(self) -> None:
        self._flushes += 1

    def is_being_written(self, key: bytes) -> bool:
        return key in self._keys and self._keys[key].writes > 0

    def keys_being_written(self) -> list[bytes]:
        return [key for key, state in self._keys.items() if state.writes]
