"""The parts of HTTP/1.1's request syntax that the router's parser and Python's own server lack or reject. Pure.

Invariant: a chunked body has only one possible end, so a proxy cannot disagree about where the next request starts.
"""

import re
from typing import Final

# The limit for the chunk sizes, extensions and trailers that follow each other without content between them.
FRAMING_BYTES_MAX: Final = 32 * 1024

_ABSOLUTE_FORM: Final = re.compile(r"https?://(?:[^/?@]*@)?([^/?]*)/?", re.IGNORECASE)
_CHUNK_SIZE: Final = re.compile(rb"([0-9A-Fa-f]++)[ \t]*+(?:;[^\r\0]*+)?\r\n")
_NEXT_CHUNK: Final = re.compile(rb"\r\n([1-9A-Fa-f][0-9A-Fa-f]{0,3})\r\n").match
_TRAILER: Final = re.compile(rb"[!-9;-~]++:[^\r\0]*+\r\n")


class MalformedChunk(ValueError):
    """A chunked body is invalid."""


class FramingTooLong(MalformedChunk):
    """A chunked body exceeds FRAMING_BYTES_MAX."""


def split_target(target: str) -> tuple[str, str]:
    """Return the host that replaces the Host header (RFC 9112, 3.2.2), or "", and the path with its query."""
    found = _ABSOLUTE_FORM.match(target)
    return (found[1], f"/{target[found.end() :]}") if found else ("", target)


def is_chunked(transfer_encoding: bytes) -> bool:
    return transfer_encoding.strip(b", \t").lower() == b"chunked"


class ChunkDecoder:
    """Decodes one chunked body from pieces of any size, and ignores its extensions and trailers."""

    def __init__(self) -> None:
        self.is_complete = False
        self._line = b""
        self._content_left = self._framing_bytes = 0
        self._follows_content = self._reads_trailers = False

    def decode(self, data: bytes) -> tuple[bytes, bytes]:
        """Return the content in `data`, and whatever follows the body. Raises MalformedChunk."""
        content, end = [], 0
        while (start := end) < len(data) and not self.is_complete:
            if self._content_left:
                end = min(start + self._content_left, len(data))
                content.append(data[start:end])
                self._content_left -= end - start
                self._framing_bytes = 0
                continue
            if self._follows_content and not self._line:
                # A client may send a chunk for each byte, so take complete, plain chunks in a tight loop.
                while (found := _NEXT_CHUNK(data, end)) and (stop := found.end() + int(found[1], 16)) <= len(data):
                    content.append(data[found.end() : (end := stop)])
                if end > start:
                    continue
            end = data.find(b"\n", start) + 1 or len(data)
            self._line += data[start:end]
            self._framing_bytes += end - start
            if self._framing_bytes > FRAMING_BYTES_MAX:
                raise FramingTooLong
            if self._line.endswith(b"\n"):
                self._end_line()
        return b"".join(content), data[end:]

    def _end_line(self) -> None:
        line, self._line = self._line, b""
        if self._follows_content or self._reads_trailers:
            if line != b"\r\n" and (self._follows_content or not _TRAILER.fullmatch(line)):
                raise MalformedChunk
            self._follows_content, self.is_complete = False, self._reads_trailers and line == b"\r\n"
        elif found := _CHUNK_SIZE.fullmatch(line):
            self._content_left = size = int(found[1], 16)
            self._follows_content, self._reads_trailers = size > 0, size == 0
        else:
            raise MalformedChunk
