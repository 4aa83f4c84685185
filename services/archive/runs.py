"""Runs: item versions, sorted by item key and then in log order, stored in objects of bounded size. Blocking.

An object is `TZR1` followed by one zstd frame with a checksum. The frame holds the object's own name, a zero byte, and
for each version: key length(2) | record length(4) | hybrid time(8) | key | record. An empty record is a deletion.
Invariant: each name is written by only one lease holder, so a deposed worker cannot change an object that is in use.
"""

import heapq
import struct
from collections.abc import Iterable, Iterator, Sequence
from compression import zstd
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final

from services.archive.stores import ObjectMissing, ObjectStore
from wire.changes import decode_changes

# The size before compression. A merge holds one object per run. Not Final, because the simulation reduces it.
OBJECT_BYTES = 2 * 1024 * 1024
_MAGIC: Final = b"TZR1"
_HEAD: Final = struct.Struct(">HIQ")
_OPTIONS: Final[dict[int, int]] = {
    zstd.CompressionParameter.compression_level: 1,
    zstd.CompressionParameter.checksum_flag: 1,
}

# One version of an item: (item key, hybrid time, record).
Version = tuple[bytes, int, bytes]
key_of: Final = itemgetter(0)


class Damaged(Exception):
    """An object in the archive is missing or corrupt. The message is shown to users."""


@dataclass(slots=True)
class Run:
    # Maps each segment (the name prefix of one writer) to its number of objects, in the order of writing.
    segments: dict[str, int] = field(default_factory=dict)
    versions: int = 0
    stored_bytes: int = 0
    oldest_time: int = 0
    newest_time: int = 0
    # The number of times that the run's versions have been merged.
    level: int = 0
    # The damage that the last check found, or "".
    damage: str = ""

    def names(self, root: str) -> Iterator[str]:
        for segment, count in self.segments.items():
            for number in range(count):
                yield _name(root, segment, number)

    def next_name(self, root: str, segment: str) -> str:
        return _name(root, segment, self.segments.get(segment, 0))

    def count(self, segment: str, versions: Sequence[Version], stored_bytes: int) -> None:
        times = [time for _, time, _ in versions] + ([self.oldest_time, self.newest_time] if self.versions else [])
        self.oldest_time, self.newest_time = min(times), max(times)
        self.segments[segment] = self.segments.get(segment, 0) + 1
        self.versions += len(versions)
        self.stored_bytes += stored_bytes


def _name(root: str, segment: str, number: int) -> str:
    return f"{root}{segment}.{number:06}.run"


def segment_of(root: str, name: str) -> str:
    return name.removeprefix(root).partition(".")[0]


def versions_in(row: bytes) -> list[Version]:
    """Decode the changes in one row of a recording's stream."""
    return [(key, int.from_bytes(time, "big"), item) for _, key, item, time in decode_changes(row)]


def take_object(versions: Iterator[Version]) -> list[Version]:
    """Take enough versions to fill one object. Returns an empty list when `versions` is exhausted."""
    taken: list[Version] = []
    size_bytes = 0
    for version in versions:
        taken.append(version)
        size_bytes += len(version[0]) + len(version[2])
        if size_bytes >= OBJECT_BYTES:
            break
    return taken


def write_object(store: ObjectStore, name: str, versions: Iterable[Version]) -> int:
    """Write versions as one object, and return its compressed size."""
    pieces, pack = [name.encode(), b"\x00"], _HEAD.pack
    for key, time, record in versions:
        pieces += (pack(len(key), len(record), time), key, record)
    data = _MAGIC + zstd.compress(b"".join(pieces), options=_OPTIONS)
    store.put(name, data)
    return len(data)


def stored_object(store: ObjectStore, name: str) -> bytes:
    """Return the stored bytes of an object that must exist. Raises Damaged if it is missing."""
    try:
        return store.get(name)
    except ObjectMissing:
        raise Damaged(f"{name} is missing") from None


def decode_object(name: str, data: bytes) -> bytes:
    """Decompress and verify an object, and return its encoded versions. Raises Damaged."""
    try:
        frame = zstd.ZstdDecompressor()
        plain = frame.decompress(data[len(_MAGIC) :], 4 * OBJECT_BYTES)
    except zstd.ZstdError:
        raise Damaged(f"{name} is damaged") from None
    own_name, _, versions = plain.partition(b"\x00")
    if not (data.startswith(_MAGIC) and frame.eof and not frame.unused_data and own_name == name.encode()):
        raise Damaged(f"{name} is damaged")
    return versions


def read_object(store: ObjectStore, name: str) -> bytes:
    """Read an object, and return its encoded versions. Raises Damaged."""
    return decode_object(name, stored_object(store, name))


def read_run(store: ObjectStore, root: str, run: Run) -> Iterator[Version]:
    """Yield the versions of a run in order. Raises Damaged."""
    unpack, head_bytes = _HEAD.unpack_from, _HEAD.size
    for name in run.names(root):
        plain, end = read_object(store, name), 0
        while end < len(plain):
            key_bytes, record_bytes, time = unpack(plain, end)
            record_at = end + head_bytes + key_bytes
            end = record_at + record_bytes
            yield plain[record_at - key_bytes : record_at], time, plain[record_at:end]


def merge_runs(store: ObjectStore, root: str, runs: Iterable[Run]) -> Iterator[Version]:
    """Merge runs that are given in shipping order. The merge is stable, so each item's versions stay in log order."""
    return iter(heapq.merge(*[read_run(store, root, run) for run in runs], key=key_of))
