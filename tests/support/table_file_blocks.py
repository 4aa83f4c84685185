"""Reads a RocksDB table file (format version 6) without RocksDB, which hides deleted and overwritten rows."""

from collections.abc import Iterator

_FOOTER_BYTES = 53
_TRAILER_BYTES = 5
_MAGIC = bytes.fromhex("f7cff485b741e288")


class _Cursor:
    def __init__(self, data: bytes) -> None:
        self.data, self.position = data, 0

    def take(self, count: int) -> bytes:
        self.position += count
        return self.data[self.position - count : self.position]

    def number(self, size: int = 1) -> int:
        return int.from_bytes(self.take(size), "little")

    def varint(self) -> int:
        value = shift = 0
        while (byte := self.number()) & 0x80:
            value |= (byte & 0x7F) << shift
            shift += 7
        return value | byte << shift


def _repeat(output: bytearray, distance: int, length: int) -> None:
    pattern = output[-distance : length - distance or None] if length <= distance else output[-distance:]
    output += (pattern * (length // len(pattern) + 1))[:length]


def _snappy(source: _Cursor, size: int) -> bytes:
    output = bytearray()
    while len(output) < size:
        rest, kind = divmod(source.number(), 4)
        if kind == 0:
            output += source.take((rest if rest < 60 else source.number(rest - 59)) + 1)
        elif kind == 1:
            _repeat(output, rest >> 3 << 8 | source.number(), (rest & 7) + 4)
        else:
            _repeat(output, source.number(2 if kind == 2 else 4), rest + 1)
    return bytes(output)


def _lz4(source: _Cursor, size: int) -> bytes:
    def extended(length: int) -> int:
        has_more = length == 15
        while has_more:
            length += (byte := source.number())
            has_more = byte == 255
        return length

    output = bytearray()
    while len(output) < size:
        literals, repeated = divmod(source.number(), 16)
        output += source.take(extended(literals))
        if len(output) < size:
            _repeat(output, source.number(2), extended(repeated) + 4)
    return bytes(output)


def _block(file: bytes, offset: int, size: int) -> bytes:
    source, compression = _Cursor(file[offset : offset + size]), file[offset + size]
    return {1: _snappy, 4: _lz4}[compression](source, source.varint()) if compression else source.data


def _entries(block: bytes, *, is_index: bool = False) -> Iterator[tuple[bytes, bytes]]:
    """Full keys and their values. An index stores no lengths, as each value is the offset and size of a block."""
    source, key = _Cursor(block), b""
    end = len(block) - 4 * (int.from_bytes(block[-4:], "little") + 1)
    while source.position < end:
        shared, own = source.varint(), source.varint()
        value_bytes = 0 if is_index else source.varint()
        key = key[:shared] + source.take(own)
        if is_index:
            start = source.position
            source.varint(), source.varint()
            yield key, block[start : source.position]
        else:
            yield key, source.take(value_bytes)


def _block_at(file: bytes, handle: bytes) -> bytes:
    source = _Cursor(handle)
    return _block(file, source.varint(), source.varint())


def is_complete(file: bytes) -> bool:
    """False for a file that was being written when its process was killed."""
    return file.endswith(_MAGIC)


def keys_and_values(file: bytes) -> Iterator[bytes]:
    """Every key and value in the file, including deletions, deleted ranges and the keys of its index."""
    footer = file[-_FOOTER_BYTES:]
    assert footer[-12] == 6, f"unknown format version {footer[-12]}"
    size = int.from_bytes(footer[13:17], "little")
    named = dict(_entries(_block(file, len(file) - _FOOTER_BYTES - _TRAILER_BYTES - size, size)))
    handles = [named[b"rocksdb.range_del"]] if b"rocksdb.range_del" in named else []
    for key, handle in _entries(_block_at(file, named[b"rocksdb.index"]), is_index=True):
        yield key
        handles.append(handle)
    for handle in handles:
        for pair in _entries(_block_at(file, handle)):
            yield from pair
