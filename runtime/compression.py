"""Decompression of gzip and deflate data from clients, with limits on the output and on the work. Pure."""

import zlib
from typing import Final

# zlib selects the format by its window bits.
GZIP_FORMAT: Final = 16 + zlib.MAX_WBITS
ZLIB_FORMAT: Final = zlib.MAX_WBITS
_RAW_FORMAT: Final = -zlib.MAX_WBITS
# Empty members cost time without adding to the output.
GZIP_MEMBERS_MAX: Final = 65_536
# zlib copies all input that follows the end of a member, so it is given the input in slices.
_SLICE_BYTES: Final = 16 * 1024


class TooLarge(Exception):
    """The decompressed data exceeds `bytes_max`."""


class Corrupt(Exception):
    """The compressed data is invalid. The message gives the reason."""


def gunzip(data: bytes, bytes_max: int, members_max: int = GZIP_MEMBERS_MAX) -> bytes:
    """Return the concatenated content of all gzip members (RFC 1952, 2.2). Raises Corrupt or TooLarge."""
    output, position = bytearray(), 0
    for _ in range(members_max):
        position = _append_stream(output, data, position, GZIP_FORMAT, bytes_max)
        if position == len(data):
            return bytes(output)
    raise Corrupt(f"it has more than {members_max} members")


def inflate(data: bytes, bytes_max: int) -> bytes:
    """Return the content of one deflate stream. Raises Corrupt or TooLarge."""
    # "deflate" means the zlib format, but some clients leave out its header.
    has_header = len(data) > 1 and data[0] & 15 == zlib.DEFLATED and not (data[0] << 8 | data[1]) % 31
    output = bytearray()
    if _append_stream(output, data, 0, ZLIB_FORMAT if has_header else _RAW_FORMAT, bytes_max) < len(data):
        raise Corrupt("there is data after its end")
    return bytes(output)


def _append_stream(output: bytearray, data: bytes, position: int, window_bits: int, bytes_max: int) -> int:
    """Decompress the stream that starts at `position`, and return where it ends."""
    stream = zlib.decompressobj(window_bits)
    while not stream.eof:
        piece = data[position : position + _SLICE_BYTES]
        if not piece:
            raise Corrupt("it is truncated")
        try:
            output += stream.decompress(piece, bytes_max - len(output) + 1)
        except zlib.error as error:
            raise Corrupt(str(error).rpartition(": ")[2]) from error
        if len(output) > bytes_max:
            raise TooLarge
        position += len(piece)
    return position - len(stream.unused_data)
