"""Encodes the HTTP/2 frames that carry messages, and limits how many empty frames a peer may send. Pure.

Source: RFC 9113, sections 4 and 6; gRPC over HTTP2 ("Length-Prefixed-Message").
"""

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
# The RFC's defaults, which apply until the peer's SETTINGS frame changes them.
DEFAULT_WINDOW_BYTES: Final = 65_535
DEFAULT_FRAME_BYTES: Final = 16_384
WINDOW_BYTES_MAX: Final = 2**31 - 1
# Stream ids and window increments have a reserved top bit that receivers must ignore.
LOW_31_BITS: Final = 2**31 - 1

# The frame header: length (24 bits), type, flags and stream id.
_HEAD: Final = Struct(">HBBBI")
# The gRPC message prefix: the compressed flag and the message length.
PREFIX: Final = Struct(">BI")
_HEAD_AND_PREFIX: Final = Struct(">HBBBIBI")
_WINDOW_UPDATE_FRAME: Final = Struct(">HBBBII")

# The limit on frames without a message per keepalive interval, because a flood of them only wastes time. Each frame
# sent to the peer raises the limit, since it may trigger window updates, a bandwidth probe or the next call.
EMPTY_FRAMES_MAX: Final = 4_000
WINDOW_UPDATES_PER_FRAME_MAX: Final = 8
EMPTY_PER_FRAME_MAX: Final = 4


def head(length: int, kind: int, flags: int, stream_id: int) -> bytes:
    return _HEAD.pack(length >> 8, length & 255, kind, flags, stream_id)


def message_frame(stream_id: int, message: bytes) -> bytes:
    """Encode a DATA frame that holds one complete message. Hot path."""
    length = len(message)
    size = length + PREFIX_BYTES
    return _HEAD_AND_PREFIX.pack(size >> 8, size & 255, DATA, 0, stream_id, 0, length) + message


def window_update(stream_id: int, size: int) -> bytes:
    """Encode a WINDOW_UPDATE frame that lets the peer send `size` more bytes. Stream 0 is the connection."""
    return _WINDOW_UPDATE_FRAME.pack(0, 4, WINDOW_UPDATE, 0, stream_id, size)


class EmptyFrameBudget:
    """Counts the frames without a message that a peer has sent in the current keepalive interval."""

    __slots__ = ("_empty", "_window_updates", "sent")

    def __init__(self) -> None:
        # The number of frames with messages or trailers that were sent to the peer.
        self.sent = 0
        self._window_updates = 0
        self._empty = 0

    def reset(self) -> None:
        self.sent = self._window_updates = self._empty = 0

    def allow_window_update(self) -> bool:
        """Count a WINDOW_UPDATE frame. Returns False if the peer has sent too many."""
        self._window_updates += 1
        return self._window_updates <= EMPTY_FRAMES_MAX + WINDOW_UPDATES_PER_FRAME_MAX * self.sent

    def allow_empty(self) -> bool:
        """Count a frame that is neither a message nor a WINDOW_UPDATE. Returns False if the peer has sent too many."""
        self._empty += 1
        return self._empty <= EMPTY_FRAMES_MAX + EMPTY_PER_FRAME_MAX * self.sent
