"""Reads on behind damage: everything that a store still gives, and where it gives nothing.

Used by cli.inspection.replicas and cli.inspection.agreement on the views of stopped nodes. Invariant: what cannot be
read is said as a Gap, in its place; nothing is ever left out in silence.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from node.storage.errors import StoreError
from replication.ports import Family, StoreReader

# Enough of a key to tell two blocks apart: prefix, table, hash, and for most tables the whole key.
_POSITION_BYTES = 96


@dataclass(frozen=True, slots=True)
class Gap:
    """Keys that cannot be read: those after `after` and before `before`."""

    after: bytes
    # None: nothing behind it can be read either.
    before: bytes | None
    reason: str


class SalvageReader:
    """A store that may be damaged: reads give what there is, and `findings` tells what there is not.

    It passes for a replication.ports.StoreReader, so that the code of a node can read its own records in it.
    """

    def __init__(self, store: StoreReader, findings: Iterable[str], on_damage: Callable[[str], None]) -> None:
        """`findings`: what is known to be wrong; `on_damage` hears of it, and of each later finding, once."""
        self._store = store
        self._on_damage = on_damage
        self.findings: list[str] = []
        for finding in findings:
            self.report_damage(finding)

    def report_damage(self, finding: str) -> None:
        """Something is wrong."""
        if finding not in self.findings:
            self.findings.append(finding)
            self._on_damage(finding)

    def get(self, family: Family, key: bytes) -> bytes | None:
        """The value; None also when it cannot be read."""
        try:
            return self._store.get(family, key)
        except StoreError as error:
            self.report_damage(str(error))
            return None

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """What can be read of the keys in [start, end), in byte order."""
        for one in self.scan_with_gaps(family, start, end):
            if isinstance(one, Gap):
                self.report_damage(one.reason)
            else:
                yield one

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """The same from the last one down."""
        return reversed(list(self.scan(family, start, end)))

    def scan_with_gaps(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes] | Gap]:
        """The same keys, with a Gap wherever some of them are damaged. The caller tells of it."""
        return _scan_with_gaps(self._store, family, start, end)

    def close(self) -> None:
        self._store.close()


def _scan_with_gaps(
    store: StoreReader, family: Family, start: bytes, end: bytes
) -> Iterator[tuple[bytes, bytes] | Gap]:
    at: bytes | None = start
    while at is not None:
        good = at
        try:
            for pair in store.scan(family, at, end):
                yield pair
                good = pair[0]
            return
        except StoreError as error:
            at = _next_readable(store, family, good, end)
            yield Gap(good, at, str(error))


def _next_readable(store: StoreReader, family: Family, damaged: bytes, end: bytes) -> bytes | None:
    """Where reading can go on behind damage, None when nothing follows.

    Of several damaged blocks close to each other what lies between may be passed over: it is within the Gap then.
    """
    low, last = _position(damaged), _position(end) - 1
    # Never `low` itself: of a longer key it is only the begin, and what was read would be read again.
    high, step = low + 1, 2
    # In steps that double, then back by halves: a block is left behind whatever the distance of its keys.
    while not _is_readable_at(store, family, high, end):
        if high >= last:
            return None
        low, high, step = high, min(high + step, last), step * 2
    while high - low > 1:
        middle = (low + high) // 2
        if _is_readable_at(store, family, middle, end):
            high = middle
        else:
            low = middle
    return _key(high) if next(store.scan(family, _key(high), end), None) is not None else None


def _is_readable_at(store: StoreReader, family: Family, position: int, end: bytes) -> bool:
    try:
        found = next(store.scan(family, _key(position), end), None)
    except StoreError:
        return False
    # An encrypted store ignores the partition key in a bound, so a made-up one can lead back to earlier rows.
    return found is None or found[0] >= _key(position)


def _position(key: bytes) -> int:
    return int.from_bytes(key[:_POSITION_BYTES].ljust(_POSITION_BYTES, b"\x00"), "big")


def _key(position: int) -> bytes:
    return position.to_bytes(_POSITION_BYTES, "big")
