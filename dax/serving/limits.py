"""The limits on a cache node's buffers and timeouts for its clients. The limits of one request are in dax.protocol."""

from dataclasses import dataclass
from typing import Final

# Incomplete requests, requests in progress and unread replies, over all connections.
BUFFERED_BYTES_MAX: Final = 256 * 1024 * 1024
# A connection that is waiting for a reply is not read while it has buffered this much.
READ_AHEAD_BYTES_MAX: Final = 8 * 1024
# A connection whose unread replies reach this size is not served until the client has read them.
WRITE_BUFFER_BYTES_HIGH: Final = 64 * 1024
# Connections beyond limits.connections_max that stay open briefly, so that their clients can read the error.
REFUSED_CONNECTIONS_MAX: Final = 64
# Requests of one connection that are handled in one turn of the event loop.
FRAMES_PER_TURN_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Connection timeouts. There is no idle timeout, because JavaScript clients hang on a closed pooled connection."""

    hello_s: float = 10.0
    # From hello to the first correct signature, on a cluster with an access file.
    authentication_s: float = 60.0
    # From the first to the last byte of a request.
    request_s: float = 60.0
    # For a client to read a large reply.
    reply_s: float = 30.0
    # After a last error reply, input is discarded until it pauses for this long. Closing a socket with unread input
    # resets the connection, and the client would lose the reply.
    linger_s: float = 0.25
    # The limit for closing a connection, regardless of what the client does.
    closing_s: float = 3.0
