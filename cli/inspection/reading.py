"""Reads as much as possible from a damaged store, and reports the key ranges that cannot be read.

Invariant: unreadable data is never skipped silently. It is reported as a Gap at the position where it occurs.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from node.storage.errors import StoreError
from replication.ports import Family, StoreReader

# The key bytes needed to tell two blocks apart: prefix, table id, hash and, for most tables, the whole item key.
_POSITION_BYTES = 96


@dataclass(frozen=True, slots=True)
class Gap:
    """A range of unreadable keys, strictly between `after` and `before`."""

    after: bytes
    # None if the rest of the scanned range is unreadable too.
    before: bytes | None
    reason: str


class SalvageReader:
    """Wraps a possibly damaged store. Reads return what is readable, and errors are collected in `findings`.

    It implements replication.ports.StoreReader, so a node's own code can decode records through it.
    """

    def __init__(self, store: StoreReader, findings: Iterable[str], on_damage: Callable[[str], None]) -> None:
        """`findings` lists known damage. `on_damage` is called once for each of these and for each later finding."""
        self._store = store
        self._on_damage = on_damage
        self.findings: list[str] = []
        for finding in findings:
            self.report_damage(finding)

    def report_damage(self, finding: str) -> None:
        """Record a finding and pass it to the callback, unless it was already reported."""
        if finding not in self.findings:
            self.findings.append(finding)
            self._on_damage(finding)

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Return the value, or None if the key is missing or unreadable."""
        try:
            return self._store.get(family, key)
        except StoreError as error:
            self.report_damage(str(error))
            return None

    def scan(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the readable pairs in [start, end) in key order, and report any damage."""
        for one in self.scan_with_gaps(family, start, end):
            if isinstance(one, Gap):
                self.report_damage(one.reason)
            else:
                yield one

    def scan_back(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the readable pairs in [start, end) in reverse key order."""
        return reversed(list(self.scan(family, start, end)))

    def scan_with_gaps(self, family: Family, start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes] | Gap]:
        """Yield the pairs in [start, end), with a Gap for each damaged range. The caller must report the gaps."""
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
    """Return the key at which a scan can resume after `damaged`, or None if nothing readable follows.

    Readable keys between two nearby damaged blocks may be skipped. They are then part of the Gap.
    """
    low, last = _position(damaged), _position(end) - 1
    # Start above `low`, which may be the truncated form of a key that was already read.
    high, step = low + 1, 2
    # Search with doubling steps and then bisect, to get past the block however far apart its keys are.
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
    # An encrypted store ignores the partition key in a bound, so a synthetic bound can return earlier rows.
    return found is None or found[0] >= _key(position)


def _position(key: bytes) -> int:
    return int.from_bytes(key[:_POSITION_BYTES].ljust(_POSITION_BYTES, b"\x00"), "big")


def _key(position: int) -> bytes:
    return position.to_bytes(_POSITION_BYTES, "big")
