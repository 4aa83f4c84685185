"""The frames of HTTP/2 that carry messages: their bytes, and how many that carry nothing a peer may send. Pure.

Source: RFC 9113, sections 4 and 6; gRPC over HTTP2 ("Length-Prefixed-Message").
"""

from __future__ import annotations

from struct import Struct
from typing import Final

DATA: Final = 0
HEADERS: Final = 1
GOAWAY: Final = 7
WINDOW_UPDATE: Final = 8
CONTINUATION: Final = 9
END_STREAM: Final = 1
END_HEADERS: Final = 4
PADDED: Final = 8

HEAD_BYTES: Final = 9
PREFIX_BYTES: Final = 5
PREFACE_BYTES: Final = 24
# As the RFC has it until the peer says otherwise.
DEFAULT_WINDOW_BYTES: Final = 65_535
DEFAULT_FRAME_BYTES: Final = 16_384
WINDOW_BYTES_MAX: Final = 2**31 - 1
# Stream ids and window increments have a reserved top bit that receivers must ignore.
LOW_31_BITS: Final = 2**31 - 1

# Length in 24 bits, type, flags, stream.
_HEAD: Final = Struct(">HBBBI")
# Whether the message is compressed, and its length.
PREFIX: Final = Struct(">BI")
_HEAD_AND_PREFIX: Final = Struct(">HBBBIBI")
_WINDOW_UPDATE_FRAME: Final = Struct(">HBBBII")

# Frames in one interval of keepalive that bring no message: a peer that sends more only costs time. Each frame sent
# to it allows some more: it may cause credit, a ping that measures bandwidth, or the next call.
EMPTY_FRAMES_MAX: Final = 4_000
WINDOW_UPDATES_PER_FRAME_MAX: Final = 8
EMPTY_PER_FRAME_MAX: Final = 4


def head(length: int, kind: int, flags: int, stream_id: int) -> bytes:
    """The head of a frame."""
    return _HEAD.pack(length >> 8, length & 255, kind, flags, stream_id)


def message_frame(stream_id: int, message: bytes) -> bytes:
    """The DATA frame of a message that fits into one. Hot path."""
    length = len(message)
    size = length + PREFIX_BYTES
    return _HEAD_AND_PREFIX.pack(size >> 8, size & 255, DATA, 0, stream_id, 0, length) + message


def window_update(stream_id: int, size: int) -> bytes:
    """The WINDOW_UPDATE that lets the peer send `size` bytes more; stream 0 is the connection."""
    return _WINDOW_UPDATE_FRAME.pack(0, 4, WINDOW_UPDATE, 0, stream_id, size)


class EmptyFrameBudget:
    """Frames without a message that a peer has sent lately."""

    __slots__ = ("_empty", "_window_updates", "sent")

    def __init__(self) -> None:
        # Frames with messages or trailers that were sent to it.
        self.sent = 0
        self._window_updates = 0
        self._empty = 0

    def reset(self) -> None:
        """An interval begins."""
        self.sent = self._window_updates = self._empty = 0

    def allow_window_update(self) -> bool:
        """One more WINDOW_UPDATE; false: too many."""
        self._window_updates += 1
        return self._window_updates <= EMPTY_FRAMES_MAX + WINDOW_UPDATES_PER_FRAME_MAX * self.sent

    def allow_empty(self) -> bool:
        """One more of any other kind; false: too many."""
        self._empty += 1
        return self._empty <= EMPTY_FRAMES_MAX + EMPTY_PER_FRAME_MAX * self.sent
