"""Reconstructs a table at a past time from a base (a full copy) and the runs of later changes. Blocking.

Only one archive object of each run is in memory at a time.
"""

from collections.abc import Iterator
from itertools import groupby

from services.archive.chain import Chain
from services.archive.runs import Damaged, Run, Version, key_of, merge_runs
from services.archive.stores import ObjectStore


def fraction_before(key: bytes) -> float:
    """Estimate the fraction of a table that sorts before an item key, from the hash at the start of the key."""
    return int.from_bytes(key[:4].ljust(4, b"\x00"), "big") / 2**32


def rewound(store: ObjectStore, root: str, base: Run, changes: list[Run]) -> Iterator[Version]:
    """Yield the items of `base` as they were before `changes`.

    For each key in `changes`, the first version must be the item as it was before the key's first change.
    """
    for key, versions in groupby(merge_runs(store, root, [*changes, base]), key=key_of):
        if record := next(versions)[2]:
            yield key, 0, record


class Replay:
    """Reads a table as of a closed hybrid time. All methods raise Damaged."""

    def __init__(self, store: ObjectStore, chain: Chain, time: int, since: int | None = None) -> None:
        assert time <= chain.closed_time
        self._store = store
        self._time = time
        self._since = time if since is None else since
        needed = chain.covering(self._since, time)
        if needed is None:
            causes = [run.damage for run in chain.runs if run.damage]
            raise Damaged(causes[0] if causes else "the archive does not reach back to that time")
        self.chain = needed

    def _versions(self, after: bytes) -> Iterator[Version]:
        first, last = self.chain.bases[0].complete_time, self._time
        for version in merge_runs(self._store, self.chain.root, self.chain.runs):
            if (not version[1] or first < version[1] <= last) and version[0] > after:
                yield version

    def items(self, after: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield the key and record of each item after the key `after`, in key order."""
        last_key = last_record = b""
        for key, _, record in self._versions(after):
            if last_record and key != last_key:
                yield last_key, last_record
            last_key, last_record = key, record
        if last_record:
            yield last_key, last_record

    def as_base(self, after: bytes = b"") -> Iterator[Version]:
        """Yield the items after the key `after` as versions with time 0, which is how a base stores them."""
        return ((key, 0, record) for key, record in self.items(after))

    def differences(self, after: bytes = b"") -> Iterator[tuple[bytes, int, bytes, bytes]]:
        """Yield (key, last write time in microseconds, old record, new record) for the items written after `_since`.

        Only the items after the key `after` are included.
        """
        for key, versions in groupby(self._versions(after), key=key_of):
            old, new, time = b"", b"", 0
            for _, time, new in versions:
                if time <= self._since:
                    old = new
            if time > self._since and (old or new):
                yield key, (time >> 16) * 1000, old, new
