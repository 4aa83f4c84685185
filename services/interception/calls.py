"""The wrapper for client calls on a router that logs requests."""

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

from dynamo.errors import DynamoError, internal_server_error
from router.http.exchange import Exchange
from router.operations.call import Call, operation_of

CONNECTION_CLOSED: Final = "connection closed"
CALLING_LINE_CHARACTERS_MAX: Final = 512

_INVOCATION_ID: Final = re.compile(rb"\namz-sdk-invocation-id: *([!-~]{1,128})", re.IGNORECASE)
_ATTEMPT: Final = re.compile(rb"\namz-sdk-request:[^\n]*?attempt=([0-9]{1,6})", re.IGNORECASE)
_CALLER: Final = re.compile(rb"\nx-trizone-caller: *([^\r\n]*)", re.IGNORECASE)

# Called with the call, its outcome, and the response or the error.
Ended = Callable[["LoggedCall", str, bytes, DynamoError | None], None]


class LoggedCall:
    """Wraps a client's call, and reports its first response to `ended`."""

    def __init__(self, inner: Call, ended: Ended) -> None:
        self._inner = inner
        self._ended: Ended | None = ended
        self.body = inner.body
        self.target = inner.target
        self.metric = inner.metric
        self.caller = inner.caller
        self.subject = inner.subject
        self.client_write = inner.client_write
        self.region = inner.region
        self.host = inner.host
        self.catalog_confirmed = inner.catalog_confirmed
        self.operation = operation_of(inner)
        self.invocation_id, self.attempt, self.calling_line = "", 1, ""
        # The kind of fault that was injected.
        self.fault = ""
        # Whether a retried write changed its items, or None if that was not measured.
        self.changed: bool | None = None
        if isinstance(inner, Exchange):
            self._read_head(inner.head)
        elif (write := inner.client_write) is not None:
            self.invocation_id, self.attempt = write.request_id.hex(), 2 if write.is_repeat else 1

    def _read_head(self, head: bytes) -> None:
        if found := _INVOCATION_ID.search(head):
            self.invocation_id = found[1].decode()
        if found := _ATTEMPT.search(head):
            self.attempt = max(1, int(found[1]))
        if found := _CALLER.search(head):
            self.calling_line = unquote(found[1].strip())[:CALLING_LINE_CHARACTERS_MAX]

    def succeed(self, body: bytes) -> None:
        self._inner.metric = self.metric
        self._inner.succeed(body)
        self._end("ok", body, None)

    def fail(self, error: DynamoError) -> None:
        self._inner.metric = self.metric
        self._inner.fail(error)
        self._end(error.code, b"", error)

    def drop(self) -> None:
        """Close the client's HTTP connection instead of responding. At the SDK's port, fail with a server error."""
        if isinstance(self._inner, Exchange):
            self._inner.metric = self.metric
            self._inner.drop()
            self._end(CONNECTION_CLOSED, b"", None)
        else:
            self.fail(internal_server_error())

    def _end(self, outcome: str, response: bytes, error: DynamoError | None) -> None:
        ended, self._ended = self._ended, None
        if ended is not None:
            ended(self, outcome, response, error)
