"""A text of any length, read through a window that knows its line and column.

Invariants: little more than one record is held, whatever the text; bytes that cannot be decoded spoil only their
record.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Final, NamedTuple

from runtime.texts import codec_name, encoding_of, undecoded_reason
from services.imports.entries import EXCERPT_CHARACTERS_MAX, InputFault, Place

# The largest item takes 3 million as DynamoDB JSON, as a list of booleans.
RECORD_CHARACTERS_MAX: Final = 1 << 22
TOO_LONG: Final = f"the record does not end within {RECORD_CHARACTERS_MAX} characters; the maximum item size is 400 KB"
# Reading continues after a record that is too long, but only if it ends within this many bytes.
SKIPPED_BYTES_MAX: Final = 32 << 20
LINE_END: Final = re.compile(r"[\r\n]")
_WINDOWS: Final = (1 << 11, 1 << 14, 1 << 17, 1 << 20, RECORD_CHARACTERS_MAX)
_READ_BYTES: Final = 1 << 16
_MATCH_CHARACTERS_MAX: Final = 256
# These decoders fail without a byte-order mark. Windows writes little-endian.
_WITHOUT_MARK: Final = {"utf-16": "utf-16-le", "utf-32": "utf-32-le"}
# Behind a record without end, reading goes on in its second line. A file of nothing else would take quadratic time.
_SCANS_PER_CHARACTER_MAX: Final = 32
_UNDECODED_FIRST: Final = 0xDC00
_UNDECODED: Final = re.compile(r"[\udc00-\udcff]")


def _mark_undecoded(error: UnicodeError) -> tuple[str, int]:
    # As surrogateescape, which gives up on the bytes below 0x80 that broken UTF-16 has.
    assert isinstance(error, UnicodeDecodeError)
    return chr(_UNDECODED_FIRST + error.object[error.start]), error.end


codecs.register_error("trizone_mark", _mark_undecoded)


class Unreadable(Exception):
    """Nothing more can be had of a file."""

    def __init__(self, place: Place, reason: str) -> None:
        super().__init__(reason)
        self.fault = InputFault(place, reason, ends_file=True)


class NoRecordEnd(Exception):
    """More than SKIPPED_BYTES_MAX were read since the last record."""

    def __init__(self) -> None:
        limit = f"no record ends within {SKIPPED_BYTES_MAX >> 20} MiB, and the maximum item size is 400 KB"
        super().__init__(f"{limit}; the rest of the file was not read")


class Encoding(NamedTuple):
    """The encoding of files that are not Unicode, if the user named one, and the option or setting that names it."""

    name: str = ""
    option: str = "s3.import_encoding"


class Text:
    """`head` is what has been read of `stream` already, four bytes at least. Line ends stay as they are."""

    def __init__(self, head: bytes, stream: IO[bytes], named: Encoding) -> None:
        self.place = Place()
        detected, mark_bytes = encoding_of(head)
        self._option = named.option
        # A UTF-8 file must not be garbled because an encoding was named for other files. Its first accents decide.
        self._may_be_utf8 = bool(named.name) and (detected, mark_bytes) == ("utf-8", 0)
        self._use(codec_name(named.name) if self._may_be_utf8 else detected)
        self._stream = stream
        self._has_ended = False
        self._buffer = self._decode(head[mark_bytes:])
        self._at = 0
        self._scan_budget = _SCANS_PER_CHARACTER_MAX * RECORD_CHARACTERS_MAX

    def _use(self, encoding: str) -> None:
        self._encoding = _WITHOUT_MARK.get(encoding, encoding)
        self._decoder = codecs.getincrementaldecoder(self._encoding)("trizone_mark")

    def _decode(self, data: bytes) -> str:
        if self._may_be_utf8 and not data.isascii():
            self._may_be_utf8 = False
            more = self._stream.read(_READ_BYTES)
            data += more
            with suppress(UnicodeDecodeError):
                codecs.getincrementaldecoder("utf-8")().decode(data, final=len(more) < _READ_BYTES)
                self._use("utf-8")
        return self._decoder.decode(data, self._has_ended)

    def peek(self, count: int) -> str:
        """The next characters; fewer only at the end."""
        while len(self._buffer) - self._at < count and not self._has_ended:
            data = self._stream.read(max(_READ_BYTES, count // 4))
            self._has_ended = not data
            self._buffer, self._at = self._buffer[self._at :] + self._decode(data), 0
        return self._buffer[self._at : self._at + count]

    def windows(self) -> Iterator[tuple[str, bool]]:
        """Ever more of what comes next, up to a record's limit, and whether that is all. Raises Unreadable."""
        for count in _WINDOWS:
            window = self.peek(count)
            self._scan_budget -= max(0, len(window) - _WINDOWS[0])
            if self._scan_budget < 0:
                raise Unreadable(self.place, "too many quotes or brackets are never closed; the rest was not read")
            yield window, len(window) < count

    def take(self, count: int) -> str:
        """Pass characters."""
        taken = self.peek(count + 1)
        # Taken apart, CR and LF would count as two lines.
        if taken[count - 1 :] != "\r\n":
            taken = taken[:count]
        self._at += len(taken)
        self._scan_budget += _SCANS_PER_CHARACTER_MAX * len(taken)
        self.place = self.place.after(taken)
        return taken

    def skip_to(self, pattern: re.Pattern[str]) -> str:
        """Pass all before the next match, which is a short one, or to the end; the beginning of what was passed."""
        passed = ""
        while self.peek(2 * _MATCH_CHARACTERS_MAX):
            found = pattern.search(self._buffer, self._at)
            safe_end = len(self._buffer) - (0 if self._has_ended else _MATCH_CHARACTERS_MAX)
            end = min(found.start(), safe_end) if found else safe_end
            if end > self._at:
                passed += self.take(end - self._at)[: EXCERPT_CHARACTERS_MAX + 1 - len(passed)]
            if end < safe_end:
                break
        return passed

    def skip_broken(self, place: Place, reason: str, next_record: re.Pattern[str]) -> InputFault:
        """Pass a record whose end is not known."""
        passed = self.take(1) + self.skip_to(next_record)
        return InputFault(place, f"{reason}; skipped up to {self.place}", passed)

    def undecoded(self, piece: str) -> tuple[int, str] | None:
        """Where a piece of this text has a byte of another encoding, and the words for it."""
        if piece.isascii() or not (found := _UNDECODED.search(piece)):
            return None
        reason = undecoded_reason(self._encoding, ord(found[0]) - _UNDECODED_FIRST)
        return found.start(), f"{reason}, or specify its encoding with {self._option} (Excel often uses cp1252)"
