"""Reads a text of any length through a sliding window, and tracks the line and column.

Invariants: little more than one record is held in memory. Undecodable bytes invalidate only their own record.
"""

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Final, NamedTuple

from runtime.texts import codec_name, encoding_of, undecoded_reason
from services.imports.entries import EXCERPT_CHARACTERS_MAX, InputFault, Place

# The largest item, a list of booleans, takes 3 million characters as DynamoDB JSON.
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
# After an unterminated record, reading resumes at its second line. This limit keeps that from taking quadratic time.
_SCANS_PER_CHARACTER_MAX: Final = 32
_UNDECODED_FIRST: Final = 0xDC00
_UNDECODED: Final = re.compile(r"[\udc00-\udcff]")


def _mark_undecoded(error: UnicodeError) -> tuple[str, int]:
    # Like surrogateescape, but also handles bytes below 0x80, which occur in broken UTF-16.
    assert isinstance(error, UnicodeDecodeError)
    return chr(_UNDECODED_FIRST + error.object[error.start]), error.end


codecs.register_error("trizone_mark", _mark_undecoded)


class Unreadable(Exception):
    """The rest of a file cannot be read."""

    def __init__(self, place: Place, reason: str) -> None:
        super().__init__(reason)
        self.fault = InputFault(place, reason, ends_file=True)


class NoRecordEnd(Exception):
    """More than SKIPPED_BYTES_MAX were read since the last record."""

    def __init__(self) -> None:
        limit = f"no record ends within {SKIPPED_BYTES_MAX >> 20} MiB, and the maximum item size is 400 KB"
        super().__init__(f"{limit}; the rest of the file was not read")


class Encoding(NamedTuple):
    """The user's encoding for non-Unicode files (`name`, or ""), and the flag or setting that selects it (`option`)."""

    name: str = ""
    option: str = "s3.import_encoding"


class Text:
    """Decodes a byte stream into text, and leaves its line ends unchanged.

    `head` holds the bytes that the caller has already read from `stream`, at least four.
    """

    def __init__(self, head: bytes, stream: IO[bytes], named: Encoding) -> None:
        self.place = Place()
        detected, mark_bytes = encoding_of(head)
        self._option = named.option
        # The user's encoding may be meant for other files. Use UTF-8 if the first non-ASCII bytes are valid UTF-8.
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
        """Return the next `count` characters without consuming them. Returns fewer only at the end of the text."""
        while len(self._buffer) - self._at < count and not self._has_ended:
            data = self._stream.read(max(_READ_BYTES, count // 4))
            self._has_ended = not data
            self._buffer, self._at = self._buffer[self._at :] + self._decode(data), 0
        return self._buffer[self._at : self._at + count]

    def windows(self) -> Iterator[tuple[str, bool]]:
        """Yield ever longer previews of the unread text, up to the size limit of a record. Raises Unreadable.

        Each preview comes with whether it reaches the end of the text.
        """
        for count in _WINDOWS:
            window = self.peek(count)
            self._scan_budget -= max(0, len(window) - _WINDOWS[0])
            if self._scan_budget < 0:
                raise Unreadable(self.place, "too many quotes or brackets are never closed; the rest was not read")
            yield window, len(window) < count

    def take(self, count: int) -> str:
        taken = self.peek(count + 1)
        # Keep CR and LF together, or they would count as two lines.
        if taken[count - 1 :] != "\r\n":
            taken = taken[:count]
        self._at += len(taken)
        self._scan_budget += _SCANS_PER_CHARACTER_MAX * len(taken)
        self.place = self.place.after(taken)
        return taken

    def skip_to(self, pattern: re.Pattern[str]) -> str:
        """Skip to the next match of `pattern`, or to the end. Return the first characters that were skipped.

        A match must not be longer than _MATCH_CHARACTERS_MAX.
        """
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
        """Skip a malformed record up to the next match of `next_record`, and return a fault for it."""
        passed = self.take(1) + self.skip_to(next_record)
        return InputFault(place, f"{reason}; skipped up to {self.place}", passed)

    def undecoded(self, piece: str) -> tuple[int, str] | None:
        """Return the offset of the first undecodable byte in `piece` and an error message, or None if there is none."""
        if piece.isascii() or not (found := _UNDECODED.search(piece)):
            return None
        reason = undecoded_reason(self._encoding, ord(found[0]) - _UNDECODED_FIRST)
        return found.start(), f"{reason}, or specify its encoding with {self._option} (Excel often uses cp1252)"
