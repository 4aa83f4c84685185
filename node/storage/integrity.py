"""Detects gaps in a store's write-ahead log and manifest that RocksDB overlooks.

Called by node.storage.rocks before it opens a store; nothing is written. A log that only lost its end leaves a state
that the node once had. Three other losses leave an inconsistent state, yet RocksDB opens the store without an error:

- During a flush there are two log files. The older one is lost or cut short, and the newer one is replayed.
- Earlier releases flushed one column family at a time, and the log that the other families need to catch up is lost.
- The manifest ends early, or seems to because a record's length is damaged. RocksDB then ignores the later table files,
  and the logged writes of any column family that the manifest no longer lists.

rocksdict does not expose how far each family is flushed, so this module reads the record headers of RocksDB's manifest
and logs. Checksums are left to RocksDB. The option `track_and_verify_wals_in_manifest` would find the first kind of
loss, but RocksDB 9.8 crashes when such a store is opened read-only without that option, as earlier releases do.
"""

import struct
from collections.abc import Iterator
from pathlib import Path

_BLOCK_BYTES = 32 * 1024
# Checksum, length and type. In a log file that can be recycled, the number of the log follows.
_FRAGMENT = struct.Struct("<IHB")
_LOG_NUMBER_BYTES = 4
_FULL, _FIRST, _LAST = 1, 2, 4
# A write batch begins with its first sequence number and the number of its writes.
_BATCH = struct.Struct("<QI")

# Tags of the fields with which a manifest record begins.
_COMPARATOR, _FLUSHED_BEFORE_LOG, _NEXT_FILE, _LAST_SEQUENCE, _OLDEST_NEEDED_LOG = 1, 2, 3, 4, 10
_LEADING_TAGS = frozenset({_COMPARATOR, _FLUSHED_BEFORE_LOG, _NEXT_FILE, _LAST_SEQUENCE, _OLDEST_NEEDED_LOG, 9, 203})


def find_gap(folder: Path) -> str:
    """A description of the gap in the store in `folder`; empty if there is none or the files cannot be read."""
    try:
        has_gap = _has_gap(folder)
    except OSError, ValueError, IndexError, struct.error:
        return ""  # a new store, or damage that RocksDB reports more precisely
    if not has_gap:
        return ""
    return (
        f"a log file or the manifest in {folder} is missing or incomplete, but later writes exist, so "
        "the store is inconsistent"
    )


def find_lost_families(folder: Path, unlisted: set[str]) -> str:
    """Describe the damage if the store's manifest lacks column families (`unlisted`) and the store has data, or ""."""
    # A crash while the store is being created also leaves families unlisted, but such a store has no data.
    files = (file for pattern in ("[0-9]*.log", "[0-9]*.sst") for file in folder.glob(pattern))
    if not unlisted or not any(file.stat().st_size for file in files):
        return ""
    return f"the manifest in {folder} is incomplete: it lacks the column families {', '.join(sorted(unlisted))}"


def _has_gap(folder: Path) -> bool:
    manifest = folder / (folder / "CURRENT").read_text().strip()
    manifest_number = int(manifest.name.rpartition("-")[2])
    values = _largest_values(manifest)
    # Opening a store flushes its log one family at a time, and writes a record for each into a new manifest. Only the
    # last record raises the next file number above the manifest's own, and it is synced before CURRENT names the
    # manifest. A new store's first manifest has no such record, but a new store has no table files either.
    if values[_NEXT_FILE] <= manifest_number and any(folder.glob("*.sst")):
        return True
    oldest, flushed = values[_OLDEST_NEEDED_LOG], values[_LAST_SEQUENCE]
    # The logs whose writes are flushed for some column families but not for others.
    partly_flushed = range(oldest, values[_FLUSHED_BEFORE_LOG])
    logs = {int(log.stem): log for log in folder.glob("*.log") if log.stem.isdecimal() and int(log.stem) >= oldest}
    # Only a flush sets `oldest` to a real file's number. Opening a store sets it below the new manifest's number.
    if partly_flushed and oldest > manifest_number and oldest not in logs:
        return True
    logged = caught_up = 0
    for number in sorted(logs):
        for batch in _records(logs[number]):
            first, count = _BATCH.unpack_from(batch)
            is_beginning = number == oldest and not logged
            if first > (logged or flushed) + 1 and not is_beginning:
                return True
            logged = first + count - 1
            if number in partly_flushed:
                caught_up = logged
            elif number == max(logs):
                break  # nothing follows the newest log, so only its beginning matters
    return bool(partly_flushed) and caught_up < flushed


def _largest_values(manifest: Path) -> dict[int, int]:
    """Read a RocksDB manifest, and return the largest value of each field in _LEADING_TAGS, keyed by tag."""
    largest = dict.fromkeys(_LEADING_TAGS, 0)
    for record in _records(manifest):
        position = 0
        while position < len(record):
            tag, position = read_varint(record, position)
            if tag not in _LEADING_TAGS:
                break
            value, position = read_varint(record, position)
            largest[tag] = max(largest[tag], value)
            if tag == _COMPARATOR:
                position += value
    return largest


def _records(path: Path) -> Iterator[bytes]:
    """Yield the complete records of a manifest or log. Stop at the leftover data in a recycled file."""
    record, is_recyclable = b"", False
    with path.open("rb") as file:
        while block := file.read(_BLOCK_BYTES):
            position = 0
            # The rest of a block is padding when it is too short for a header.
            while position + _FRAGMENT.size <= len(block) and any(block[position : position + _FRAGMENT.size]):
                _, length, kind = _FRAGMENT.unpack_from(block, position)
                position += _FRAGMENT.size
                if kind > _LAST:
                    number = int.from_bytes(block[position : position + _LOG_NUMBER_BYTES], "little")
                    if number != int(path.stem):
                        return
                    kind, position, is_recyclable = kind - _LAST, position + _LOG_NUMBER_BYTES, True
                elif is_recyclable:
                    return  # old bytes that happen to look like a header
                fragment, position = block[position : position + length], position + length
                if len(fragment) < length:
                    return
                record = fragment if kind in (_FULL, _FIRST) else record + fragment
                if kind in (_FULL, _LAST):
                    yield record


def read_varint(record: bytes, position: int) -> tuple[int, int]:
    """Return the number at `position` in a RocksDB file, and the position after it. Raises IndexError."""
    value = shift = 0
    while True:
        byte = record[position]
        value, shift, position = value | (byte & 0x7F) << shift, shift + 7, position + 1
        if byte < 0x80:
            return value, position
