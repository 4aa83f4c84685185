"""Text files that people bring, in every encoding in which editors save them.

Called by whoever reads settings, workloads, scenarios, results and histories. Invariants: what a file says of itself (a
byte-order mark, the zero bytes of UTF-16) decides; what is ambiguous, such as a code page, is refused with its line and
never guessed.
"""

from __future__ import annotations

import codecs
import gzip
import io
import re
from collections.abc import Iterator
from pathlib import Path

# The longer marks first: UTF-32's little-endian one begins with UTF-16's.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
# Without a mark: a text of ours begins with an ASCII character, and its zero bytes tell (YAML 1.2, section 5.2).
_ZERO_BYTE_PATTERNS = (
    (re.compile(rb"[^\0]\0\0\0", re.DOTALL), "utf-32-le"),
    (re.compile(rb"\0\0\0[^\0]", re.DOTALL), "utf-32-be"),
    (re.compile(rb"[^\0]\0", re.DOTALL), "utf-16-le"),
    (re.compile(rb"\0[^\0]", re.DOTALL), "utf-16-be"),
)
_HEAD_BYTES = 4
_NOT_FOR_FILES = frozenset({"idna", "punycode", "unicode-escape", "raw-unicode-escape", "charmap"})
# How the error handler `surrogateescape` writes bytes from 0x80 on.
_UNDECODED_FIRST = 0xDC00
_UNDECODED = re.compile(r"[\udc80-\udcff]")


class TextDecodeError(ValueError):
    """Bytes that are no text in an encoding that can be told; `line` is where that shows, from 1."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")
        self.line = line
        self.reason = reason


def decode(data: bytes) -> str:
    """The text, without its mark. Line ends stay as they are: YAML and JSON take all kinds. Raises TextDecodeError."""
    encoding, mark_bytes = encoding_of(data[:_HEAD_BYTES])
    try:
        return data[mark_bytes:].decode(encoding)
    except UnicodeDecodeError as error:
        before = error.object[: error.start].decode(encoding)
        line = len(re.findall(r"\r\n|\r|\n", before)) + 1
        raise TextDecodeError(line, undecoded_reason(encoding, error.object[error.start])) from error


def read(path: Path) -> str:
    """The text of a file. Raises TextDecodeError, or OSError."""
    return decode(path.read_bytes())


def lines(file: io.BufferedReader | gzip.GzipFile, characters_max: int) -> Iterator[str]:
    r"""The lines of a text too long to be read at once, each with `\n` as its end; it is the caller who closes `file`.

    What has no end is the last line, or was longer than `characters_max`. Raises TextDecodeError, after the lines
    before it.
    """
    encoding, mark_bytes = encoding_of(file.peek(_HEAD_BYTES)[:_HEAD_BYTES])
    file.read(mark_bytes)
    # The decoder works in blocks of lines: lone surrogates stand for what it cannot decode until that line has come.
    text = io.TextIOWrapper(file, encoding=encoding, errors="surrogateescape")
    number = 0
    try:
        while line := text.readline(characters_max):
            number += 1
            if not line.isascii() and (undecoded := _UNDECODED.search(line)):
                raise TextDecodeError(number, undecoded_reason(encoding, ord(undecoded[0]) - _UNDECODED_FIRST))
            yield line
    except UnicodeDecodeError as error:
        raise TextDecodeError(number + 1, f"not valid {encoding.upper()}: {error.reason}") from error


def printable(text: str) -> str:
    """The text with escapes in place of the control characters of a terminal."""
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)


def codec_name(name: str) -> str:
    """Python's name of a character encoding such as `Windows-1252`; empty if there is no such encoding."""
    try:
        codec = codecs.lookup(name).name
        # Raises LookupError for codecs such as base64, which do not decode to text.
        b"a".decode(codec, "ignore")
    except (LookupError, ValueError):
        return ""
    return "" if codec in _NOT_FOR_FILES else codec


def undecoded_reason(encoding: str, byte: int) -> str:
    """What people are told of a byte that does not belong to the encoding."""
    return f"not valid {encoding.upper()}: byte 0x{byte:02x}; save the file as UTF-8"


def encoding_of(head: bytes) -> tuple[str, int]:
    """The encoding of a text that begins so, and the length of its mark."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if head.startswith(mark):
            return encoding, len(mark)
    return next((encoding for pattern, encoding in _ZERO_BYTE_PATTERNS if pattern.match(head)), "utf-8"), 0
