"""Reads the index of a RocksDB table file, to find out where in the file a key lies.

The layout is that of RocksDB's block-based table, format version 6, with one restart point per index entry. The result
only guides node.storage.read_ahead, so checksums are not verified.
"""

import os
import struct
from pathlib import Path
from typing import Final, NamedTuple

import cramjam

from node.storage.integrity import read_varint

CHUNK_BYTES: Final = 32 * 1024
# The footer's fields that matter here: the size of the block that lists the other blocks, and the format version.
_FOOTER: Final = struct.Struct("<13xI24xI8x")
_FORMAT_VERSION: Final = 6
# Each block is followed by its compression type and a checksum.
_TRAILER_BYTES: Final = 5
_UNCOMPRESSED, _SNAPPY, _LZ4 = 0, 1, 4
_INDEX_NAME: Final = b"rocksdb.index"
_INDEX_BYTES_MAX: Final = 256 * 1024 * 1024


class TableIndex(NamedTuple):
    """Divides a file into chunks of about CHUNK_BYTES. Chunk `n` has the bytes from `offsets[n]` to `offsets[n + 1]`.

    Its keys are above `separators[n - 1]`, and at most `separators[n]`. The last chunk has no separator.
    """

    separators: list[bytes]
    offsets: list[int]


def read_index(path: Path) -> TableIndex:
    """Raises OSError, or ValueError if the file is damaged or has another format."""
    try:
        block, index_offset = _index_block(path)
        (count,) = struct.unpack_from("<I", block, len(block) - 4)
        restarts = struct.unpack_from(f"<{count}I", block, len(block) - 4 * (count + 1))
        step = max(1, count * CHUNK_BYTES // max(1, index_offset))
        entries = [_entry(block, at) for at in (*restarts[step - 1 : -1 : step], restarts[-1])]
    except (IndexError, OverflowError, struct.error, cramjam.DecompressionError) as error:
        raise ValueError(f"{path} has no valid index") from error
    index = TableIndex([key for key, _ in entries[:-1]], [0, *(end for _, end in entries)])
    if index != (sorted(index.separators), sorted(index.offsets)) or index.offsets[-1] > index_offset:
        raise ValueError(f"{path} has no valid index")
    return index


def _index_block(path: Path) -> tuple[bytes, int]:
    """Return the uncompressed index block and its offset in the file."""
    with path.open("rb") as file:
        file.seek(-_FOOTER.size, os.SEEK_END)
        names_size, version = _FOOTER.unpack(file.read())
        if version != _FORMAT_VERSION:
            raise ValueError(f"{path} has format version {version}")
        file.seek(-_FOOTER.size - _TRAILER_BYTES - names_size, os.SEEK_END)
        names = file.read(names_size)
        offset, size = _block_handle(names, names.index(_INDEX_NAME) + len(_INDEX_NAME))
        file.seek(offset)
        stored = file.read(min(size, _INDEX_BYTES_MAX) + 1)
    block, compression = stored[:size], stored[size]
    if compression == _UNCOMPRESSED:
        return block, offset
    plain_size, at = read_varint(block, 0)
    if compression not in (_SNAPPY, _LZ4) or plain_size > _INDEX_BYTES_MAX:
        raise ValueError(f"{path} has no valid index")
    if compression == _SNAPPY:
        return bytes(cramjam.snappy.decompress_raw(block)), offset
    return bytes(cramjam.lz4.decompress_block(block[at:], output_len=plain_size)), offset


def _entry(block: bytes, at: int) -> tuple[bytes, int]:
    """Return the key of the index entry at a restart point, and the offset at which its data block ends."""
    # The first byte is the length of the prefix shared with the previous key, which is 0 at a restart point.
    length, at = read_varint(block, at + 1)
    offset, size = _block_handle(block, at + length)
    return block[at : at + length], offset + size + _TRAILER_BYTES


def _block_handle(data: bytes, at: int) -> tuple[int, int]:
    offset, at = read_varint(data, at)
    return offset, read_varint(data, at)[0]
