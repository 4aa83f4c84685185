"""Decodes users' text files, such as settings, workloads and scenarios, in any Unicode encoding.

Invariants: the encoding is detected from a byte order mark or the zero bytes of UTF-16 and UTF-32, and is otherwise
UTF-8. Anything ambiguous, such as a code page, is rejected with its line number and never guessed.
"""

import codecs
import gzip
import io
import re
from collections.abc import Iterator

# Longer marks come first, because the little-endian mark of UTF-32 starts with that of UTF-16.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
# Without a mark, the zero bytes around the first character, which is ASCII, reveal the encoding (YAML 1.2, 5.2).
_ZERO_BYTE_PATTERNS = (
    (re.compile(rb"[^\0]\0\0\0", re.DOTALL), "utf-32-le"),
    (re.compile(rb"\0\0\0[^\0]", re.DOTALL), "utf-32-be"),
    (re.compile(rb"[^\0]\0", re.DOTALL), "utf-16-le"),
    (re.compile(rb"\0[^\0]", re.DOTALL), "utf-16-be"),
)
_HEAD_BYTES = 4
_NOT_FOR_FILES = frozenset({"idna", "punycode", "unicode-escape", "raw-unicode-escape", "charmap"})
# The `surrogateescape` error handler maps each undecodable byte (0x80 and above) to this code point plus the byte.
_UNDECODED_FIRST = 0xDC00
_UNDECODED = re.compile(r"[\udc80-\udcff]")


class TextDecodeError(ValueError):
    """The data is not valid text in the detected encoding. `line` is the 1-based line of the error."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(f"line {line}: {reason}")
        self.line = line
        self.reason = reason


def decode(data: bytes) -> str:
    """Return the text without its byte order mark. Raises TextDecodeError.

    Line endings are not translated, because YAML and JSON accept all kinds.
    """
    encoding, mark_bytes = encoding_of(data[:_HEAD_BYTES])
    try:
        return data[mark_bytes:].decode(encoding)
    except UnicodeDecodeError as error:
        before = error.object[: error.start].decode(encoding)
        line = len(re.findall(r"\r\n|\r|\n", before)) + 1
        raise TextDecodeError(line, undecoded_reason(encoding, error.object[error.start])) from error


def lines(file: io.BufferedReader | gzip.GzipFile, characters_max: int) -> Iterator[str]:
    r"""Yield the lines of a file that is too large to read at once. The caller closes `file`.

    Each line ends with `\n`, unless it is the last or is longer than `characters_max`. Raises TextDecodeError after
    yielding the lines before the error.
    """
    encoding, mark_bytes = encoding_of(file.peek(_HEAD_BYTES)[:_HEAD_BYTES])
    file.read(mark_bytes)
    # The decoder reads ahead in blocks. Escaping invalid bytes defers the error until their own line is read.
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
    """Return the text with terminal control characters replaced by escape sequences."""
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)


def codec_name(name: str) -> str:
    """Return Python's name for a character encoding such as `Windows-1252`, or "" if there is no such encoding."""
    try:
        codec = codecs.lookup(name).name
        # Raises LookupError for codecs such as base64, which do not decode to text.
        b"a".decode(codec, "ignore")
    except LookupError, ValueError:
        return ""
    return "" if codec in _NOT_FOR_FILES else codec


def undecoded_reason(encoding: str, byte: int) -> str:
    return f"not valid {encoding.upper()}: byte 0x{byte:02x}; save the file as UTF-8"


def encoding_of(head: bytes) -> tuple[str, int]:
    """Return the encoding of a text that starts with `head`, and the length of its byte order mark."""
    for mark, encoding in _BYTE_ORDER_MARKS:
        if head.startswith(mark):
            return encoding, len(mark)
    return next((encoding for pattern, encoding in _ZERO_BYTE_PATTERNS if pattern.match(head)), "utf-8"), 0
