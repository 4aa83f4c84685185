"""Reads one file of any supported compression and format as items and faults. Blocking."""

import gzip
import io
import re
import zlib
from collections.abc import Iterator
from compression import zstd
from typing import IO, Final, NamedTuple, cast

from services.imports.checks import ItemRules, Put
from services.imports.csv_items import CsvOptions, read_csv
from services.imports.entries import BINARY_MARK, Entry, InputFault, Place, excerpt
from services.imports.json_items import read_json
from services.imports.text import SKIPPED_BYTES_MAX, Encoding, NoRecordEnd, Text, Unreadable

DECOMPRESSION_ERRORS: Final = (EOFError, gzip.BadGzipFile, zlib.error, zstd.ZstdError)
# A Zstandard file may start with a skippable frame.
_COMPRESSED: Final = re.compile(rb"(?P<GZIP>\x1f\x8b)|(?P<ZSTD>\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18)")
_UNSUPPORTED_FORMATS: Final = {
    b"PK\x03\x04": "a ZIP archive or an Excel workbook",
    b"\xd0\xcf\x11\xe0": "an Excel workbook",
    b"\xfd7zX": "compressed with xz",
    b"\x1f\x8b": "compressed twice",
    BINARY_MARK: "binary Ion",
}


def unpacked(stored: io.BufferedReader, compression: str) -> IO[bytes]:
    """Return a decompressing stream. If `compression` is empty, it is detected from the file. Raises Unreadable."""
    head = stored.peek(len(BINARY_MARK))
    found = mark.lastgroup if (mark := _COMPRESSED.match(head)) else "NONE"
    if head and compression not in ("", found):
        raise Unreadable(Place(), f"InputCompressionType is {compression}, but the file's compression is {found}")
    if found == "NONE":
        return stored
    return cast("IO[bytes]", gzip.GzipFile(fileobj=stored) if found == "GZIP" else zstd.ZstdFile(stored))


class Metered(io.BufferedIOBase):
    """Counts the bytes read since the last record, so that no parser can skip gigabytes in search of the next one."""

    def __init__(self, content: IO[bytes]) -> None:
        self.bytes_left = SKIPPED_BYTES_MAX
        self._content = content

    def read(self, size: int | None = -1, /) -> bytes:
        if self.bytes_left < 0:
            raise NoRecordEnd
        data = self._content.read(-1 if size is None else size)
        self.bytes_left -= len(data)
        return data


class FileReader(NamedTuple):
    input_format: str
    rules: ItemRules
    csv: CsvOptions | None = None
    encoding: Encoding = Encoding()

    def read(self, content: IO[bytes]) -> Iterator[Put | InputFault]:
        """Yield a Put or a fault for each record. The same bytes always produce the same results."""
        metered = Metered(content)
        for entry in self._entries(cast("IO[bytes]", metered)):
            metered.bytes_left = SKIPPED_BYTES_MAX
            one = self.rules.check(entry) if isinstance(entry, Entry) else entry
            yield one if isinstance(one, Put) else one._replace(reason=excerpt(one.reason), text=excerpt(one.text))

    def _entries(self, content: IO[bytes]) -> Iterator[Entry | InputFault]:
        head = content.read(len(BINARY_MARK))
        try:
            if self.input_format == "ION" and head == BINARY_MARK:
                # Imported lazily, so that only Ion imports pay for loading the library.
                from services.imports.ion_items import read_ion_binary

                yield from read_ion_binary(content)
            elif foreign := next((what for mark, what in _UNSUPPORTED_FORMATS.items() if head.startswith(mark)), None):
                yield InputFault(Place(), f"the file is {foreign}; save it as {self.input_format}", ends_file=True)
            else:
                yield from self._text_entries(Text(head, content, self.encoding))
        except Unreadable as error:
            yield error.fault

    def _text_entries(self, text: Text) -> Iterator[Entry | InputFault]:
        try:
            if self.input_format == "CSV":
                assert self.csv is not None
                yield from read_csv(text, self.csv)
            elif self.input_format == "ION":
                from services.imports.ion_items import read_ion_text

                yield from read_ion_text(text)
            else:
                yield from read_json(text)
        except NoRecordEnd as error:
            yield InputFault(Place(text.place.line), str(error), ends_file=True)
