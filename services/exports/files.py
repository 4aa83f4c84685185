"""Splits an export's lines into compressed data files, in short steps.

Invariant: file boundaries depend only on the lines, so every worker writes the same files.
"""

import zlib
from collections.abc import Iterator
from io import BytesIO
from typing import Final, NamedTuple

from services.exports.lines import Line

FILE_TEXT_BYTES_MAX: Final = 32 << 20
STEP_BYTES: Final = 256 << 10
_GZIP_BITS: Final = 16 + zlib.MAX_WBITS
_LEVEL: Final = 3


class Step(NamedTuple):
    """The progress within the current data file. `data` is empty until the file is complete."""

    key: bytes
    items: int
    read_bytes: int
    data: bytes = b""
    is_last: bool = False


def steps_of(lines: Iterator[Line], text_bytes_max: int = FILE_TEXT_BYTES_MAX) -> Iterator[Step]:
    """Compress lines into one or more files, and yield a Step for each finished file.

    Also yields a Step every STEP_BYTES of input, so that the caller can stop: a running thread cannot be cancelled.
    """
    line, key = next(lines, None), b""
    while True:
        packer, packed = zlib.compressobj(_LEVEL, wbits=_GZIP_BITS), BytesIO()
        items = text_bytes = read_bytes = reported_bytes = 0
        while line is not None and (not items or text_bytes + len(line.text) <= text_bytes_max):
            packed.write(packer.compress(line.text))
            key = line.key
            items += bool(line.text)
            text_bytes += len(line.text)
            read_bytes += line.read_bytes
            if read_bytes - reported_bytes >= STEP_BYTES:
                reported_bytes = read_bytes
                yield Step(key, items, read_bytes)
            line = next(lines, None)
        packed.write(packer.flush())
        yield Step(key, items, read_bytes, packed.getvalue(), is_last=line is None)
        if line is None:
            return
