"""Splits a client's byte stream into its hello and its requests.

Called by dax.serving for every connection. Invariants: the frames do not depend on how the stream was split, and the
work is linear in its length. After a ProtocolError the reader must not be used again.
"""

from typing import Final

from dax.protocol.errors import ProtocolError, UnknownMethodError
from dax.protocol.limits import HELLO_BYTES_MAX, ITEMS_MAX, REQUEST_BYTES_MAX, SESSION_BYTES_MAX
from dax.protocol.methods import SERVICE_ID, SIGNATURES, Method
from dax.protocol.scanner import NEGATIVE, UNSIGNED, Scanner, read_head

# The CBOR text that every connection starts with.
MAGIC: Final = b"\x67J7yne5G"
_HELLO_ARGUMENTS: Final = 4
_SMALL_METHODS: Final = (Method.AUTHORIZE_CONNECTION, Method.DEFINE_KEY_SCHEMA, Method.DEFINE_ATTRIBUTE_LIST)


class Frame:
    """One request. `payload` holds its arguments, which the scanner has accepted but nothing has decoded."""

    __slots__ = ("method", "payload")

    def __init__(self, method: Method, payload: bytes) -> None:
        self.method = method
        self.payload = payload


class RequestReader:
    """The reader of one connection. `bytes_max` limits the payload of a request, and may be changed at any time."""

    __slots__ = ("_buffer", "_is_greeted", "_method", "_scanner", "_start", "bytes_max", "has_backlog")

    def __init__(self, bytes_max: int = REQUEST_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        # Whether the last call of `next_frame` stopped at its step limit rather than for lack of bytes.
        self.has_backlog = False
        # Starts with the current request.
        self._buffer = bytearray()
        self._is_greeted = False
        self._method = Method.HELLO
        self._start = 0
        # None until the method of the current request is known.
        self._scanner: Scanner | None = None

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes that have been fed but not returned in a frame."""
        return len(self._buffer)

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        self._buffer += data

    def next_frame(self, step_items: int = ITEMS_MAX + 1) -> Frame | None:
        """The next frame, or None if it is incomplete. Raises ProtocolError.

        A caller on the event loop passes `limits.SCAN_STEP_ITEMS`. If it gets None and `has_backlog` is set, it lets
        other work run and calls again.
        """
        buffer = self._buffer
        if not buffer:
            return None
        scanner = self._scanner or (self._begin_request() if self._is_greeted else self._begin_hello())
        if scanner is None:
            return None
        items_left = scanner.items_left
        if not scanner.advance(buffer, self._start + self._payload_bytes_max(), step_items):
            self._scanner = scanner
            self.has_backlog = items_left - scanner.items_left >= step_items
            return None
        payload = bytes(buffer[self._start : scanner.end])
        del buffer[: scanner.end]
        self._scanner = None
        self._is_greeted = True
        self.has_backlog = False
        return Frame(self._method, payload)

    def _payload_bytes_max(self) -> int:
        if not self._is_greeted:
            return HELLO_BYTES_MAX
        return min(self.bytes_max, SESSION_BYTES_MAX) if self._method in _SMALL_METHODS else self.bytes_max

    def _begin_hello(self) -> Scanner | None:
        opening = bytes(self._buffer[: len(MAGIC)])
        if not MAGIC.startswith(opening):
            raise ProtocolError("the connection does not start with a DAX hello")
        if opening != MAGIC:
            return None
        self._start = len(MAGIC)
        return Scanner(self._start, _HELLO_ARGUMENTS)

    def _begin_request(self) -> Scanner | None:
        buffer = self._buffer
        major, service_id, end = read_head(buffer, 0)
        if end > len(buffer):
            return None
        if major != UNSIGNED or service_id != SERVICE_ID:
            raise ProtocolError(f"a request must start with the service id {SERVICE_ID}")
        major, argument, end = read_head(buffer, end)
        if end > len(buffer):
            return None
        if major > NEGATIVE:
            raise ProtocolError("the method id must be an integer")
        method_id = argument if major == UNSIGNED else -1 - argument
        signature = SIGNATURES.get(method_id)
        if signature is None:
            raise UnknownMethodError(f"the DAX method {method_id} is not supported")
        self._method, count = signature
        self._start = end
        return Scanner(end, count)
