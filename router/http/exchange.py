"""One HTTP request and its response. Operations receive it as their `Call`.

Invariant: each request gets exactly one response. A second one is dropped, so that an operation that fails after
responding cannot shift the responses on a pipelined connection.
"""

from typing import TYPE_CHECKING

from access.callers import NOBODY, Caller
from dynamo.errors import DynamoError, internal_server_error
from router import limits
from router.counts import Subject
from router.http import responses
from router.http.authorization import DEFAULT_REGION
from router.operations.call import ClientWrite

if TYPE_CHECKING:
    from router.http.protocol import HttpConnection


class Exchange:
    """A request from its first byte until its response is sent. Implements router.operations.call.Call."""

    __slots__ = (
        "body",
        "caller",
        "catalog_confirmed",
        "client_write",
        "connection",
        "encoded",
        "error_code",
        "expects_continue",
        "has_response",
        "head",
        "keep_alive",
        "metric",
        "parts",
        "parts_bytes",
        "received_at",
        "region",
        "subject",
        "target",
    )

    def __init__(self, connection: HttpConnection) -> None:
        # Always None, because a client's retry over HTTP is a new request.
        self.client_write: ClientWrite | None = None
        self.connection = connection
        # Set by the connection, after it has checked the signature if the router requires one.
        self.caller: Caller = NOBODY
        self.target = b""
        # The raw header lines, each preceded by a line break. Set only if the server has `keeps_heads`.
        self.head = b""
        # The region of the credential scope.
        self.region = DEFAULT_REGION
        self.body = b""
        # The pieces of the body while it is being received. None in the usual case that it arrives in one piece.
        self.parts: list[bytes] | None = None
        self.parts_bytes = 0
        self.expects_continue = False
        self.keep_alive = True
        # The encoded response, which waits for earlier responses on the same connection.
        self.encoded: bytes | None = None
        # Marks a response that is still being compressed or encoded in a thread, while `encoded` is None.
        self.has_response = False
        # For metrics: the operation's index, the error code ("" on success), and when the request was complete.
        self.metric = 0
        self.error_code = ""
        self.received_at = 0.0
        self.subject = Subject()
        # Set once a strong catalog read that started after this request has completed (router.operations.tables).
        self.catalog_confirmed = False

    @property
    def host(self) -> str:
        """The Host header of the connection's latest request."""
        return self.connection.host.decode("latin-1")

    def succeed(self, body: bytes) -> None:
        if self.encoded is not None or self.has_response:
            return
        server = self.connection.server
        if self.keep_alive:
            if len(body) > limits.ENCODED_ON_LOOP_BYTES_MAX and server.encode(self, body):
                self.has_response = True
                return
            self.encoded = server.responses.ok(body)
        else:
            self.encoded = server.responses.any(200, body, keep_alive=False)
        server.send(self)

    def fail(self, error: DynamoError) -> None:
        self.error_code, self.subject.region = error.code, self.region
        self.respond(responses.error_status(error), responses.error_body(error))

    def drop(self) -> None:
        """Close the connection instead of responding."""
        if self.encoded is None and not self.has_response:
            self.connection.abort()
            self.fail(internal_server_error())

    def respond(
        self,
        status: int,
        body: bytes,
        *,
        content_type: bytes = responses.JSON_TYPE,
        head_only: bool = False,
        headers: bytes = b"",
    ) -> None:
        """Respond with any status and body. `headers` are extra lines, each ending in CRLF."""
        if self.encoded is not None or self.has_response:
            return
        server = self.connection.server
        encoded = server.responses.any(
            status, body, keep_alive=self.keep_alive, content_type=content_type, headers=headers
        )
        self.encoded = responses.without_body(encoded) if head_only else encoded
        server.send(self)
